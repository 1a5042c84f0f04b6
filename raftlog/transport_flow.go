package raftlog

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// appendPipeline sends a leader's AppendEntries requests to one follower without waiting for the replies. Raft gets the
// replies in the order of the requests. The first reply that is not a success ends the pipeline. Raft then sends one
// request at a time, finds out what the follower has, and starts another pipeline. The pipeline of hashicorp/raft does
// not end then, and the follower gets no more entries (hashicorp/raft#612).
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
	ended         chan struct{} // closed at the first failure, or when Raft has no more use for the pipeline
	forwarderDone chan struct{} // closed when forwardReplies has returned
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
			args.Entries = a.req.Entries
			if len(args.Entries) > 0 {
				f.pacer.delayIfSpare(args.Entries[len(args.Entries)-1].Index, sentBytes)
			}
			return a, nil
		}
		a, err = f.send(more, new(raft.AppendEntriesResponse))
	}
	return nil, err
}

// send trims a request to one frame, waits until the window has space for it, and sends it without waiting for the
// reply. All requests use the bulk connection, even those without entries, because a follower refuses a request that
// overtakes the entries before it.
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
	a.pendingCall, err = f.transport.beginAppend(f.id, f.target, channelBulk, &a.req)
	if err != nil {
		return nil, err
	}
	f.sent <- a // does not block: every request in the channel holds a slot
	return a, nil
}

// Consumer returns the channel on which Raft gets the answers.
func (f *appendPipeline) Consumer() <-chan raft.AppendFuture { return f.answered }

// forwardReplies waits for the reply to each request, in order, and passes it to Raft. It ends the pipeline at the
// first failure or rejection.
func (f *appendPipeline) forwardReplies() {
	defer close(f.forwarderDone)
	for {
		var a *inFlightAppend
		select {
		case a = <-f.sent:
		case <-f.ended:
			return
		}
		a.err = awaitAppendReply(a.pendingCall, f.id, f.ended, a.resp)
		if a.err != nil {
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

// end marks the pipeline as ended. Further calls do nothing.
func (f *appendPipeline) end() { f.ending.Do(func() { close(f.ended) }) }

// Close ends the pipeline. Raft calls it once, after its last AppendEntries.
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

// semaphore limits the number and the size of the requests that wait for a disk. One goroutine acquires slots, and any
// number may release them.
type semaphore chan struct{}

const (
	// appendSlots is the number of slots for one group's AppendEntries on their way to one follower: that many requests
	// of up to appendSlotBytes, or one of the largest.
	appendSlots     = 8
	appendSlotBytes = maxAppendBytes / appendSlots
)

// slotsFor returns how many slots of a semaphore a request of that size takes.
func slotsFor(sizeBytes int) int { return min(1+sizeBytes/appendSlotBytes, appendSlots) }

func totalDataBytes(entries []*raft.Log) (n int) {
	for _, e := range entries {
		n += len(e.Data)
	}
	return n
}

// acquire waits for n slots. It fails when over or stop is closed.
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

// release frees n slots.
func (r semaphore) release(n int) {
	for range n {
		<-r
	}
}
