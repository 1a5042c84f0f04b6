package transport

// requests holds the requests of a connection that wait for answers. The low bits of a request's id select its slot.
// Ids are given out in sequence, so the slot of the next id is nearly always free.
type requests struct {
	slots         []pendingRequest // the length is a power of two; at most half are taken
	taken         int
	subscriptions int    // how many of the taken slots hold one
	last          uint32 // the id that was given out last
}

type pendingRequest struct {
	request uint32
	bytes   int
	waiter  Waiter // nil if the slot is free
}

const leastSlots = 16

// nextID returns a new request id whose slot is free. Only one goroutine may call it, and must call put before it calls
// nextID again, unless nobody waits for the answer.
func (r *requests) nextID() uint32 {
	if 2*r.taken >= len(r.slots) {
		r.grow()
	}
	for r.last++; r.last == 0 || r.slot(r.last).waiter != nil; r.last++ {
	}
	return r.last
}

// grow doubles the slots. Ids that had different slots before have different slots afterwards.
func (r *requests) grow() {
	before := r.slots
	r.slots = make([]pendingRequest, max(leastSlots, 2*len(before)))
	for _, u := range before {
		if u.waiter != nil {
			*r.slot(u.request) = u
		}
	}
}

func (r *requests) slot(request uint32) *pendingRequest {
	return &r.slots[int(request)&(len(r.slots)-1)]
}

// put notes the waiter for the answer to a request.
func (r *requests) put(request uint32, w Waiter, bytes int) {
	*r.slot(request) = pendingRequest{request, bytes, w}
	r.taken++
	if w.Subscribed() {
		r.subscriptions++
	}
}

// find returns the slot of a request, or nil if nobody waits for its answer.
func (r *requests) find(request uint32) *pendingRequest {
	if r.taken == 0 {
		return nil
	}
	if u := r.slot(request); u.waiter != nil && u.request == request {
		return u
	}
	return nil
}

func (r *requests) remove(u *pendingRequest) {
	if u.waiter.Subscribed() {
		r.subscriptions--
	}
	*u = pendingRequest{}
	r.taken--
}

// waiters returns the waiters of all requests.
func (r *requests) waiters() []Waiter {
	waiting := make([]Waiter, 0, r.taken)
	for i := range r.slots {
		if w := r.slots[i].waiter; w != nil {
			waiting = append(waiting, w)
		}
	}
	return waiting
}
