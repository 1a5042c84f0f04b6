package server

import (
	"sync"

	"github.com/sealmq/sealmq/wire"
)

// sessionWindow remembers which session headers were sent to a client on its connection: the last few, in the order in
// which they were sent. The client keeps the same window, so each header is sent only once.
//
// The window knows a session by the first half of its id, so that 16 Ki sessions take half a megabyte. If two sessions
// have the same half, the second one's header is not sent, and the client has to ask for it.
type sessionWindow struct {
	mu    sync.Mutex
	most  int
	known map[[8]byte]bool
	order [][8]byte // a ring once it is full
	next  int
}

// sessionHalf returns the first half of a session id.
func sessionHalf(session [16]byte) [8]byte { return [8]byte(session[:]) }

// setCapacity sets how many sessions the client remembers. Before that, every header is sent.
func (w *sessionWindow) setCapacity(most int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.most = most
}

// hasHeader reports whether the client has the header of a session.
func (w *sessionWindow) hasHeader(session [16]byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.known[sessionHalf(session)]
}

// recordDelivery notes the session headers in a delivery that is about to be sent, or was sent.
func (w *sessionWindow) recordDelivery(m *wire.Deliver) {
	for i := range m.Sessions {
		if len(m.Sessions[i].Init) > 0 {
			w.recordHeader(m.Sessions[i].ID)
		}
	}
}

// recordHeader notes that the client gets the header of a session.
func (w *sessionWindow) recordHeader(session [16]byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := sessionHalf(session)
	if w.known[id] || w.most == 0 {
		return
	}
	if len(w.order) < w.most {
		w.order = append(w.order, id)
	} else {
		delete(w.known, w.order[w.next])
		w.order[w.next] = id
		w.next = (w.next + 1) % len(w.order)
	}
	if w.known == nil {
		w.known = map[[8]byte]bool{}
	}
	w.known[id] = true
}

// clear makes the node send every header again, because the client says that one is missing.
func (w *sessionWindow) clear() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.known, w.order, w.next = nil, nil, 0
}
