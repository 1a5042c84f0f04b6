package raftlog

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// appendPipeline sends one leader's AppendEntries to one follower, one after the other, without waiting for answers.
// Raft gets the answers in the order of the requests. The first answer that is not a success ends the flow. Raft then
// sends one request at a time, finds out what the follower has, and starts another flow. The pipeline of hashicorp/raft
// does not end then, and the follower gets no more entries (hashicorp/raft#612).
type appendPipeline struct {
	transport *transport
	id        raft.ServerID
	target    raft.ServerAddress

	window   semaphore // taken by requests without an answer
	sent     chan *inFlightAppend
	answered chan raft.AppendFuture
	pacer    pacer

	lastNotice commitNotice // by the last request
	repeated   int          // how many requests in a row were not sent

	ending        sync.Once
	ended         chan struct{} // closed at the first failure, or when Raft has no more use for the flow
	forwarderDone chan struct{} // closed when take has returned
}

// inFlightAppend is one request. Raft looks at it when it comes out of Consumer; by then its fields no longer change.
type inFlightAppend struct {
	*pendingCall
	start time.Time
	slots int
	req   raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	err   error
}

var (
	_ raft.AppendPipeline = (*appendPipeline)(nil)
	_ raft.AppendFuture   = (*inFlightAppend)(nil)
)

func (f *inFlightAppend) Error() error                          { return f.err }
func (f *inFlightAppend) Start() time.Time                      { return f.start }
func (f *inFlightAppend) Request() *raft.AppendEntriesRequest   { return &f.req }
func (f *inFlightAppend) Response() *raft.AppendEntriesResponse { return f.resp }

func newAppendPipeline(t *transport, id raft.ServerID, target raft.ServerAddress) *appendPipeline {
	f := &appendPipeline{
		transport: t, id: id, target: target, pacer: pacer{transport: t},
		window: make(semaphore, appendSlots), sent: make(chan *inFlightAppend, appendSlots),
		answered: make(chan raft.AppendFuture), ended: make(chan struct{}), forwarderDone: make(chan struct{}),
	}
	go f.forwardReplies()
	return f
}

// AppendEntries sends the entries of args and all that follow them in the log. Raft calls it once for everything that
// has come since its last call, though args holds only what one request may carry. AppendEntries waits while too much
// is under way, and for the pacer. When it returns, args holds the entries that were sent last, and Raft goes on after
// those.
func (f *appendPipeline) AppendEntries(args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if f.isRepeat(args) {
		f.sleepWhileIdle()
		return &inFlightAppend{req: *args, resp: resp}, nil // never answered: Raft waits for no request of a pipeline
	}
	f.repeated = 0
	last := f.transport.logs.lastIndex()
	a, err := f.send(*args, resp)
	for sentBytes := 0; err == nil; {
		sentBytes += totalDataBytes(a.req.Entries)
		more, ok := f.transport.logs.buildNextAppend(&a.req, last)
		if !ok {
			if args.Entries = a.req.Entries; len(args.Entries) > 0 {
				f.pacer.delayIfSpare(args.Entries[len(args.Entries)-1].Index, sentBytes)
			}
			return a, nil
		}
		a, err = f.send(more, new(raft.AppendEntriesResponse))
	}
	return nil, err
}

// send sends one request. All of them go over the bulk connection, even those without entries: a follower refuses a
// request that overtakes the entries before it.
func (f *appendPipeline) send(req raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (*inFlightAppend, error) {
	if err := trimToFrame(&req); err != nil {
		return nil, err
	}
	a := &inFlightAppend{start: time.Now(), slots: slotsFor(totalDataBytes(req.Entries)), req: req, resp: resp}
	if err := f.window.acquire(a.slots, f.ended, f.transport.stop); err != nil {
		return nil, err
	}
	var err error
	if a.pendingCall, err = f.transport.beginAppend(f.id, f.target, channelBulk, &a.req); err != nil {
		return nil, err
	}
	f.sent <- a // does not block: every request in the channel has taken room
	return a, nil
}

// Consumer returns the channel on which Raft gets the answers.
func (f *appendPipeline) Consumer() <-chan raft.AppendFuture { return f.answered }

// forwardReplies waits for the answers and passes them on until the flow is over.
func (f *appendPipeline) forwardReplies() {
	defer close(f.forwarderDone)
	for {
		var a *inFlightAppend
		select {
		case a = <-f.sent:
		case <-f.ended:
			return
		}
		if a.err = awaitAppendReply(a.pendingCall, f.id, f.ended, a.resp); a.err != nil {
			// Raft learns of the failure from its next AppendEntries. Any answer, even an empty one, would make it
			// believe that the follower lives.
			f.end()
			return
		}
		if n := len(a.req.Entries); n > 0 {
			f.pacer.recordAck(a.req.Entries[n-1].Index)
		}
		select {
		case f.answered <- a:
		case <-f.ended:
			return
		}
		if !a.resp.Success {
			f.end()
			return
		}
		f.window.release(a.slots)
	}
}

func (f *appendPipeline) end() { f.ending.Do(func() { close(f.ended) }) }

// Close ends the flow. Raft calls it once, after its last AppendEntries.
func (f *appendPipeline) Close() error {
	f.end()
	<-f.forwarderDone
	for {
		select {
		case a := <-f.sent:
			a.abandon()
		default:
			return nil
		}
	}
}

// semaphore bounds the requests that wait for a disk, by number and size. One goroutine takes room; any number may give
// it back.
type semaphore chan struct{}

const (
	// appendSlots is the room for one group's AppendEntries on their way to one follower: that many requests of up
	// to appendSlotBytes, or one of the largest.
	appendSlots     = 8
	appendSlotBytes = maxAppendBytes / appendSlots
)

// slotsFor returns how much room a request of that size takes.
func slotsFor(sizeBytes int) int { return min(1+sizeBytes/appendSlotBytes, appendSlots) }

func totalDataBytes(entries []*raft.Log) (n int) {
	for _, e := range entries {
		n += len(e.Data)
	}
	return n
}

// acquire waits for room. It gives up when over or stop is closed.
func (r semaphore) acquire(n int, over, stop <-chan struct{}) error {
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

func (r semaphore) release(n int) {
	for range n {
		<-r
	}
}
