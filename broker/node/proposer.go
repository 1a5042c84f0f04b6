package node

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/machine"
)

const (
	// maxEntryBytes is the size at which an open entry is closed, however many entries are on their way. Half of it is
	// a little slower.
	maxEntryBytes = 1 << 20
	// maxInFlight is how many entries of a group may be on their way. If there is none, the next entry leaves as soon
	// as it has stopped lingering. Otherwise it leaves when it has grown to eagerEntryBytes. So small commands gather
	// while a disk is writing, and large ones do not wait for the disk. With only one entry on its way, processors
	// would be idle while a disk writes; two and eight are no faster than four.
	maxInFlight     = 4
	eagerEntryBytes = 128 << 10
	// lingerTime is how long after an entry has left the next one may still wait for more commands. Without the wait,
	// a moderate load takes 1.5 times the CPU time. A longer one saves little, and slows senders with few in flight.
	lingerTime = 2 * time.Millisecond
	// admitTimeout is how long a command waits for room before it is refused. Meanwhile the node reads nothing more
	// from the connection that the command came from, and so slows its client down.
	admitTimeout = 2 * time.Second
)

// Completion receives the outcome of one command. Done is called once, in log order. It must not block, and it must
// copy the outcome to use it after returning.
type Completion interface {
	Done(o *machine.Outcome, err error)
}

// Command is a command to propose. Append encodes the command into an entry, and Done receives its outcome.
type Command struct {
	Append func(dst []byte) []byte
	Completion
}

// NewCommand returns a command whose outcome is passed to c.
func NewCommand(appendTo func(dst []byte) []byte, c Completion) Command { return Command{appendTo, c} }

// Nobody is a [Completion] that discards the outcome.
type Nobody struct{}

// Done does nothing.
func (Nobody) Done(*machine.Outcome, error) {}

// proposal is an entry on its way through the log.
type proposal interface {
	Wait(ctx context.Context) (result any, index, term uint64, err error)
}

type proposerOptions struct {
	propose      func(data []byte) proposal
	controlIndex func() uint64 // applied index of the control group, stamped into every entry
	// stamp returns the time for an entry, in unix ms, and a command that the entry must begin with, or nil.
	stamp          func() (int64, *machine.SetTime)
	awaitedEntries *atomic.Int64 // entries on their way: while there are any, the replica works out outcomes
	commitLatency  prometheus.Observer
	onFreed        func(*machine.Outcome) // gets each outcome that has Freed set, before its command does
	limitBytes     int                    // bytes of the group that may be on their way; twice as many with relief
}

// proposer fills a group's open entry and hands entries to the log, a few at a time. A single command leaves at once,
// and the commands of a busy group gather in entries.
type proposer struct {
	proposerOptions

	mu       sync.Mutex
	changed  *sync.Cond
	queue    []*openEntry // the last one is open
	inFlight int          // entries on their way
	bytes    int          // of all entries that are not complete
	closed   bool

	// recent says how much work the group had when each of the last entries landed, including that entry's.
	recent      [3]workload
	proposedAt  time.Time   // when the last entry left
	lingerTimer *time.Timer // wakes takeNextEntry when the open entry must not wait any longer

	finished chan struct{} // closed when all entries are complete and no more can come
}

// workload is an amount of commands.
type workload struct{ commands, bytes int }

// reaches reports whether w is as large as another workload by either measure. A client that batches its messages
// divides the same bytes among more or fewer commands, whose own fields make a small difference.
func (w workload) reaches(other workload) bool {
	return w.commands >= other.commands || w.bytes >= other.bytes-other.bytes/16
}

type openEntry struct {
	data        []byte
	buffer      *[]byte // where data grows, nil once the entry has left
	completions []Completion
	pause       *pause // set if the entry is reserved, and so takes no other commands
}

// workload returns the number of commands and bytes in the entry.
func (e *openEntry) workload() workload { return workload{len(e.completions), len(e.data)} }

// entryBuffers is where entries grow. An entry that leaves is copied, because the log keeps it in memory for a while:
// the copy has no unused capacity, and costs less than new memory that is cleared first and moved as it grows.
var entryBuffers = sync.Pool{New: func() any { return new([]byte) }}

// spareEntries are complete, and keep their room for completions.
var spareEntries = sync.Pool{New: func() any { return new(openEntry) }}

// newEntry returns an entry whose header has the current time and the control group's index. If the group's time must
// be set, the entry begins with that command.
func (p *proposer) newEntry() *openEntry {
	now, set := p.stamp()
	e := spareEntries.Get().(*openEntry)
	e.buffer = entryBuffers.Get().(*[]byte)
	e.data = machine.AppendEntryHeader((*e.buffer)[:0], now, p.controlIndex())
	if set != nil {
		e.data = set.Append(e.data)
		e.completions = append(e.completions, Nobody{})
	}
	return e
}

// detachBuffer copies the entry's data into memory of its own, and returns the buffer to the pool.
func (e *openEntry) detachBuffer() {
	grown := e.data
	e.data = bytes.Clone(grown)
	*e.buffer = grown
	entryBuffers.Put(e.buffer)
	e.buffer = nil
}

// inFlightEntry is an entry on its way through the log.
type inFlightEntry struct {
	*openEntry
	proposal
	begun time.Time
}

// newProposer creates a proposer and starts its goroutines. The caller must close it.
func newProposer(o proposerOptions) *proposer {
	p := &proposer{proposerOptions: o, finished: make(chan struct{})}
	p.changed = sync.NewCond(&p.mu)
	p.lingerTimer = time.AfterFunc(lingerTime, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.changed.Broadcast()
	})
	go p.run()
	return p
}

// add queues commands, after waiting for capacity if necessary: see [Group.Propose].
func (p *proposer) add(precondition func() bool, commands ...Command) error {
	return p.addWithLimit(p.limitBytes, precondition, commands...)
}

// addRelief queues commands that reduce the group's load, with twice the normal capacity: see [Group.ProposeRelief].
func (p *proposer) addRelief(precondition func() bool, commands ...Command) error {
	return p.addWithLimit(2*p.limitBytes, precondition, commands...)
}

// addWithLimit waits until fewer than limit bytes are pending, and then queues commands. It returns [ErrMoved] if
// precondition is set and returns false.
func (p *proposer) addWithLimit(limit int, precondition func() bool, commands ...Command) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.awaitCapacity(limit); err != nil {
		return err
	}
	if precondition != nil && !precondition() {
		return ErrMoved
	}
	return p.addLocked(commands...)
}

// addNow queues a command without waiting for capacity: see [Group.ProposeNow].
func (p *proposer) addNow(c Command) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addLocked(c)
}

// awaitCapacity waits until fewer than limit bytes are pending or the proposer is closed. It returns [ErrBusy] after
// admitTimeout. The caller holds the lock.
func (p *proposer) awaitCapacity(limit int) error {
	if p.bytes < limit || p.closed {
		return nil
	}
	late := false
	timer := time.AfterFunc(admitTimeout, func() {
		p.mu.Lock()
		late = true
		p.mu.Unlock()
		p.changed.Broadcast()
	})
	defer timer.Stop()
	for p.bytes >= limit && !p.closed && !late {
		p.changed.Wait()
	}
	if p.bytes >= limit && !p.closed {
		return ErrBusy
	}
	return nil
}

// addLocked appends commands to the open entry, begins new entries as needed, and wakes run if an entry can be
// proposed. The caller holds the lock.
func (p *proposer) addLocked(commands ...Command) error {
	if p.closed {
		return ErrStopping
	}
	could, gathered := p.canPropose(), p.shouldLinger()
	for _, c := range commands {
		if n := len(p.queue); n == 0 || len(p.queue[n-1].data) >= maxEntryBytes || p.queue[n-1].pause != nil {
			p.queueEntry()
		}
		p.appendCommand(p.queue[len(p.queue)-1], c)
	}
	if p.canPropose() && (!could || gathered && !p.shouldLinger()) {
		p.changed.Broadcast()
	}
	return nil
}

// queueEntry adds a new entry to the queue. The caller holds the lock.
func (p *proposer) queueEntry() *openEntry {
	e := p.newEntry()
	p.bytes += len(e.data)
	p.queue = append(p.queue, e)
	return e
}

// appendCommand adds a command to an entry of the queue. The caller holds the lock.
func (p *proposer) appendCommand(e *openEntry, c Command) {
	before := len(e.data)
	e.data = c.Append(e.data)
	e.completions = append(e.completions, c.Completion)
	p.bytes += len(e.data) - before
}

// run hands one entry after the other to the log, until the proposer is closed and its queue is empty.
func (p *proposer) run() {
	going := make(chan inFlightEntry, maxInFlight)
	go p.completeEntries(going)
	for e := p.takeNextEntry(); e != nil; e = p.takeNextEntry() {
		e.detachBuffer()
		p.awaitedEntries.Add(1)
		begun := time.Now()
		going <- inFlightEntry{e, p.propose(e.data), begun}
	}
	close(going)
}

// completeEntries waits for the outcomes of entries, in the order of the log, and tells each command its own. Meanwhile
// the next entries are on their way.
func (p *proposer) completeEntries(going <-chan inFlightEntry) {
	defer close(p.finished)
	for e := range going {
		result, index, term, err := e.Wait(context.Background())
		if e.pause != nil {
			e.pause.result <- entryPosition{index, term, err}
		}
		p.awaitedEntries.Add(-1)
		p.commitLatency.Observe(time.Since(e.begun).Seconds())
		p.releaseCapacity(e.openEntry)
		e.deliverOutcomes(result, err, p.onFreed)
	}
}

// canPropose reports whether the oldest queued entry may be handed to Raft now. The caller holds the lock.
func (p *proposer) canPropose() bool {
	if len(p.queue) > 0 && p.queue[0].pause != nil {
		return p.queue[0].pause.entry == nil && p.inFlight < maxInFlight
	}
	return len(p.queue) > 0 &&
		(p.inFlight == 0 || p.inFlight < maxInFlight && len(p.queue[0].data) >= eagerEntryBytes)
}

// shouldLinger reports whether the open entry should wait for more commands. An entry costs every node a write, an
// fsync and several wake-ups, whatever its size, and at moderate load that is most of a node's work. So a small entry
// waits until it has as much work as the group has recently had at the least. Clients that wait for their answers reach
// that amount as soon as all of them have sent again. Under a steady stream the amount keeps growing, until entries
// leave lingerTime apart. The caller holds the lock.
func (p *proposer) shouldLinger() bool {
	return len(p.queue) == 1 && !p.closed && p.queue[0].pause == nil && len(p.queue[0].data) < eagerEntryBytes &&
		!slices.ContainsFunc(p.recent[:], p.queue[0].workload().reaches)
}

// linger waits until the oldest entry has enough commands, or until lingerTime has passed since the previous proposal.
// The caller holds the lock, which is released meanwhile.
func (p *proposer) linger() {
	for p.shouldLinger() {
		rest := lingerTime - time.Since(p.proposedAt)
		if rest <= 0 {
			break
		}
		p.lingerTimer.Reset(rest)
		p.changed.Wait()
	}
	p.lingerTimer.Stop()
	// Go runs a woken goroutine first, ahead of the readers of other requests that have already arrived.
	p.mu.Unlock()
	runtime.Gosched()
	p.mu.Lock()
}

// takeNextEntry waits until the oldest entry may be proposed, and removes it from the queue. It returns nil when the
// proposer is closed and its queue is empty.
func (p *proposer) takeNextEntry() *openEntry {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.canPropose() {
		if len(p.queue) == 0 && p.closed {
			return nil
		}
		p.changed.Wait()
	}
	p.linger()
	p.proposedAt = time.Now()
	e := p.queue[0]
	p.queue[0] = nil
	p.queue = p.queue[1:]
	p.inFlight++
	return e
}

// deliverOutcomes tells every command of an entry its outcome, in the order of the log. The entry must not be used
// afterwards.
func (e *openEntry) deliverOutcomes(result any, err error, freed func(*machine.Outcome)) {
	outcomes, _ := result.([]machine.Outcome)
	if err == nil && len(outcomes) != len(e.completions) {
		// The entry was applied without working out its outcomes.
		err = ErrOutcomeLost
	}
	for i, c := range e.completions {
		if err != nil {
			c.Done(nil, err)
			continue
		}
		if outcomes[i].Freed {
			freed(&outcomes[i])
		}
		c.Done(&outcomes[i], nil)
	}
	machine.Recycle(outcomes)
	clear(e.completions)
	e.data, e.completions = nil, e.completions[:0]
	e.pause = nil
	spareEntries.Put(e)
}

// releaseCapacity subtracts a completed entry from the pending ones, records the recent workload, and wakes those who
// wait.
func (p *proposer) releaseCapacity(e *openEntry) {
	p.mu.Lock()
	p.inFlight--
	p.bytes -= len(e.data)
	copy(p.recent[1:], p.recent[:])
	p.recent[0] = e.workload()
	if len(p.queue) > 0 {
		p.recent[0].commands += len(p.queue[0].completions)
		p.recent[0].bytes += len(p.queue[0].data)
	}
	p.mu.Unlock()
	p.changed.Broadcast()
}

// pendingBytes returns the size of all entries that are queued or in flight.
func (p *proposer) pendingBytes() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes
}

// refuseCommands makes the proposer refuse new commands. Those that are queued still go through the log.
func (p *proposer) refuseCommands() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.changed.Broadcast()
}

// close makes the proposer refuse new commands, and waits until all others are complete.
func (p *proposer) close() {
	p.refuseCommands()
	<-p.finished
}
