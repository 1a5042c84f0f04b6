package raftlog

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// flow sends one leader's AppendEntries to one follower, one after the other, without waiting for answers. Raft gets
// the answers in the order of the requests. The first answer that is not a success ends the flow. Raft then sends one
// request at a time, finds out what the follower has, and starts another flow. The pipeline of hashicorp/raft does not
// end then, and the follower gets no more entries (hashicorp/raft#612).
type flow struct {
	transport *transport
	id        raft.ServerID
	target    raft.ServerAddress

	room     room // taken by requests without an answer
	sent     chan *inFlight
	answered chan raft.AppendFuture
	pacer    pacer

	told     told // by the last request
	repeated int  // how many requests in a row were not sent

	ending sync.Once
	over   chan struct{} // closed at the first failure, or when Raft has no more use for the flow
	left   chan struct{} // closed when take has returned
}

// inFlight is one request. Raft looks at it when it comes out of Consumer; by then its fields no longer change.
type inFlight struct {
	*sent
	start time.Time
	room  int
	req   raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	err   error
}

var (
	_ raft.AppendPipeline = (*flow)(nil)
	_ raft.AppendFuture   = (*inFlight)(nil)
)

func (f *inFlight) Error() error                          { return f.err }
func (f *inFlight) Start() time.Time                      { return f.start }
func (f *inFlight) Request() *raft.AppendEntriesRequest   { return &f.req }
func (f *inFlight) Response() *raft.AppendEntriesResponse { return f.resp }

func newFlow(t *transport, id raft.ServerID, target raft.ServerAddress) *flow {
	f := &flow{
		transport: t, id: id, target: target, pacer: pacer{transport: t},
		room: make(room, roomForAppends), sent: make(chan *inFlight, roomForAppends),
		answered: make(chan raft.AppendFuture), over: make(chan struct{}), left: make(chan struct{}),
	}
	go f.take()
	return f
}

// AppendEntries sends the entries of args and all that follow them in the log. Raft calls it once for everything that
// has come since its last call, though args holds only what one request may carry. AppendEntries waits while too much
// is under way, and for the pacer. When it returns, args holds the entries that were sent last, and Raft goes on after
// those.
func (f *flow) AppendEntries(args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if f.repeats(args) {
		f.doze()
		return &inFlight{req: *args, resp: resp}, nil // never answered: Raft waits for no request of a pipeline
	}
	f.repeated = 0
	last := f.transport.logs.lastIndex()
	a, err := f.send(*args, resp)
	for sentBytes := 0; err == nil; {
		sentBytes += bytesOf(a.req.Entries)
		more, ok := f.transport.logs.behind(&a.req, last)
		if !ok {
			if args.Entries = a.req.Entries; len(args.Entries) > 0 {
				f.pacer.pause(args.Entries[len(args.Entries)-1].Index, sentBytes)
			}
			return a, nil
		}
		a, err = f.send(more, new(raft.AppendEntriesResponse))
	}
	return nil, err
}

// send sends one request. All of them go over the bulk connection, even those without entries: a follower refuses a
// request that overtakes the entries before it.
func (f *flow) send(req raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (*inFlight, error) {
	if err := bound(&req); err != nil {
		return nil, err
	}
	a := &inFlight{start: time.Now(), room: roomFor(bytesOf(req.Entries)), req: req, resp: resp}
	if err := f.room.take(a.room, f.over, f.transport.stop); err != nil {
		return nil, err
	}
	var err error
	if a.sent, err = f.transport.beginAppend(f.id, f.target, channelBulk, &a.req); err != nil {
		return nil, err
	}
	f.sent <- a // does not block: every request in the channel has taken room
	return a, nil
}

// Consumer returns the channel on which Raft gets the answers.
func (f *flow) Consumer() <-chan raft.AppendFuture { return f.answered }

// take waits for the answers and passes them on until the flow is over.
func (f *flow) take() {
	defer close(f.left)
	for {
		var a *inFlight
		select {
		case a = <-f.sent:
		case <-f.over:
			return
		}
		if a.err = appended(a.sent, f.id, f.over, a.resp); a.err != nil {
			// Raft learns of the failure from its next AppendEntries. Any answer, even an empty one, would make it
			// believe that the follower lives.
			f.end()
			return
		}
		if n := len(a.req.Entries); n > 0 {
			f.pacer.answered(a.req.Entries[n-1].Index)
		}
		select {
		case f.answered <- a:
		case <-f.over:
			return
		}
		if !a.resp.Success {
			f.end()
			return
		}
		f.room.give(a.room)
	}
}

func (f *flow) end() { f.ending.Do(func() { close(f.over) }) }

// Close ends the flow. Raft calls it once, after its last AppendEntries.
func (f *flow) Close() error {
	f.end()
	<-f.left
	for {
		select {
		case a := <-f.sent:
			a.forget()
		default:
			return nil
		}
	}
}

// room bounds the requests that wait for a disk, by number and size. One goroutine takes room; any number may give it
// back.
type room chan struct{}

const (
	// roomForAppends is the room for one group's AppendEntries on their way to one follower: that many requests of up
	// to appendRoomBytes, or one of the largest.
	roomForAppends  = 8
	appendRoomBytes = maxAppendBytes / roomForAppends
)

// roomFor returns how much room a request of that size takes.
func roomFor(sizeBytes int) int { return min(1+sizeBytes/appendRoomBytes, roomForAppends) }

func bytesOf(entries []*raft.Log) (n int) {
	for _, e := range entries {
		n += len(e.Data)
	}
	return n
}

// take waits for room. It gives up when over or stop is closed.
func (r room) take(n int, over, stop <-chan struct{}) error {
	for range n {
		select {
		case <-over:
			return errClosed
		default:
		}
		select {
		case r <- struct{}{}:
		case <-over:
			return errClosed
		case <-stop:
			return errStopped
		}
	}
	return nil
}

func (r room) give(n int) {
	for range n {
		<-r
	}
}
