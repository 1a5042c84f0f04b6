package node

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// MailGroup is a mail group as this node sees it, whether it holds the group or not. While it does, the methods are
// those of its replica, a [Mail]. Otherwise proposals fail with [ErrNotLeader], reads fail with [storage.ErrAbsent],
// and the leader and the figures of the group are those that its holders have reported.
type MailGroup struct {
	node     *Node
	id       uint16
	rows     storage.Reader
	receipts chan struct{} // has room for one signal

	replica atomic.Pointer[Mail] // nil while the group is not held
	onFreed atomic.Pointer[func(*machine.Outcome)]
	onAsk   atomic.Pointer[func(from string, question []byte) ([]byte, error)]
	starts  uint64 // of replicas; only startReplica uses it

	onTraffic func(*storage.Mailbox, machine.Traffic)

	mu       sync.Mutex
	leading  bool
	follower func(leading bool) // is told when leading changes

	endedMu sync.Mutex
	ended   storage.Ended // what former replicas have counted
}

// startReplica opens the group's rows and starts a replica on them.
func (g *MailGroup) startReplica() (*Mail, error) {
	n := g.node
	r, err := newMail(n, g.id)
	if err != nil {
		return nil, datadir.StoresError(n.dir.Path, err, true)
	}
	r.machine.AnnounceReceiptsOn(g.receipts)
	r.machine.OnTraffic(g.onTraffic)
	r.generation, r.onFreed, r.time.onChange = g.starts, g.forwardFreed, g.onTimeChanged
	g.starts++
	published := make(chan struct{})
	defer close(published)
	follow := func(s raftlog.LeaderState) {
		<-published
		if s.Leading {
			r.headers.ResetSalt()
		}
		g.setLeading(s.Leading)
	}
	if err := r.Group.start(follow, func() {}); err != nil {
		return nil, datadir.UnusableError(n.dir.Path, err, true)
	}
	r.bodies.SetLog(r.log)
	g.replica.Store(r)
	background.Signal(g.receipts)
	return r, nil
}

// stopReplica stops the replica, and leaves its log and rows durable, so that it can be started again.
func (g *MailGroup) stopReplica(ctx context.Context) error {
	r := g.replica.Load()
	r.stop()
	err := r.machine.WriteOut()
	g.endedMu.Lock()
	g.ended = r.addEndedSinceStart(g.ended)
	g.replica.Store(nil)
	g.endedMu.Unlock()
	if err != nil {
		return err
	}
	return g.node.stores.Flush(ctx)
}

// totalEnded returns how many messages the group has removed unread while this node has held it.
func (g *MailGroup) totalEnded() storage.Ended {
	g.endedMu.Lock()
	defer g.endedMu.Unlock()
	if r := g.replica.Load(); r != nil {
		return r.addEndedSinceStart(g.ended)
	}
	return g.ended
}

// setLeading records whether this node leads the group, and tells the function that [MailGroup.Follow] has set. The
// last event of a replica says that it does not lead.
func (g *MailGroup) setLeading(leading bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leading = leading
	if g.follower != nil {
		g.follower(leading)
	}
}

// onTimeChanged calls the function of [MailGroup.Follow] again if this node leads, because a jump of the time may have
// moved the deadlines that it knows.
func (g *MailGroup) onTimeChanged() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.follower != nil && g.leading {
		g.follower(true)
	}
}

// Follow calls f immediately, and again whenever this node may have gained or lost the leadership of the group or the
// group's time has jumped, until stop is called. Calls do not overlap. stop makes a final call with leading set to
// false.
func (g *MailGroup) Follow(f func(leading bool)) (stop func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.follower = f
	f(g.leading)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.follower = nil
		f(false)
	}
}

// OnFreed has f called with each outcome of this node's proposals that has [machine.Outcome.Freed] set, whoever has
// proposed the command. f runs like a [Completion], in the order of the log.
func (g *MailGroup) OnFreed(f func(*machine.Outcome)) { g.onFreed.Store(&f) }

// forwardFreed passes an outcome to the function that [MailGroup.OnFreed] has set, if there is one.
func (g *MailGroup) forwardFreed(o *machine.Outcome) {
	if f := g.onFreed.Load(); f != nil {
		(*f)(o)
	}
}

// OnTraffic is [machine.Mail.OnTraffic] for every replica of the group. It must be called before [Node.Start].
func (g *MailGroup) OnTraffic(report func(*storage.Mailbox, machine.Traffic)) { g.onTraffic = report }

// ErrNoHolder means that no other node that holds a group has answered.
var ErrNoHolder = errors.New("no node that stores the group has answered")

// Ask sends a question of at most 1 MiB to the group's leader. If that fails, it tries the group's other voters. It
// never asks this node.
func (g *MailGroup) Ask(ctx context.Context, question []byte) ([]byte, error) {
	n := g.node
	call := &peerrpc.GroupQuestion{Group: g.id, Question: question}
	asked := []string{"", n.o.Node}
	for _, node := range slices.Concat([]string{g.Leader()}, g.bestReport().Voters, n.Placement(g.id).Voters) {
		if slices.Contains(asked, node) || !n.host.Reachable(node) || ctx.Err() != nil {
			continue
		}
		asked = append(asked, node)
		if n.rpc.Remote.Call(ctx, node, call) == nil {
			return call.Reply, nil
		}
	}
	return nil, ErrNoHolder
}

// OnAsk sets the function that answers [MailGroup.Ask] while this node holds the group. Several calls may run at once.
// After an error, the other node tries another holder.
func (g *MailGroup) OnAsk(f func(from string, question []byte) ([]byte, error)) { g.onAsk.Store(&f) }

// bestReport returns what other nodes have said about the group.
func (g *MailGroup) bestReport() *Holding { return g.node.membership.Holdings.BestReport(g.id) }

// ID returns the number of the group.
func (g *MailGroup) ID() uint16 { return g.id }

// Held reports whether this node runs a replica of the group.
func (g *MailGroup) Held() bool { return g.replica.Load() != nil }

// lacksBodies reports whether this node holds the group and may still lack some of its bodies.
func (g *MailGroup) lacksBodies() bool {
	r := g.replica.Load()
	return r != nil && r.bodies.MayLackBodies()
}

// Leader returns the name of the group's leader, or "" if no leader is known.
func (g *MailGroup) Leader() string {
	if r := g.replica.Load(); r != nil && !r.hasStaleLeader(g.bestReport()) {
		return r.Leader()
	}
	return g.bestReport().Leader
}

// Status returns the leader and the progress of the group. Applied is 0 if the group is not held.
func (g *MailGroup) Status() Status {
	h, s := g.bestReport(), Status{}
	r := g.replica.Load()
	if r != nil {
		s = r.Status()
	}
	if r == nil || r.hasStaleLeader(h) {
		s.Leader, s.Term, s.Commit = h.Leader, h.Term, h.Commit
	}
	return s
}

// Level is [Group.Level]. It is the floor while no holder of the group has reported.
func (g *MailGroup) Level() uint8 {
	if r := g.replica.Load(); r != nil {
		return r.Level()
	}
	return cmp.Or(g.bestReport().Level, release.FloorLevel)
}

// TimeState is [Group.TimeState].
func (g *MailGroup) TimeState() TimeState {
	if r := g.replica.Load(); r != nil {
		return r.TimeState()
	}
	return g.bestReport().Time
}

// Mailboxes returns the number of mailboxes in the group.
func (g *MailGroup) Mailboxes() int {
	if r := g.replica.Load(); r != nil {
		return r.Mailboxes()
	}
	return g.bestReport().Mailboxes
}

// NowMillis is [Group.NowMillis], or this node's time if the group is not held.
func (g *MailGroup) NowMillis() int64 {
	if r := g.replica.Load(); r != nil {
		return r.NowMillis()
	}
	return g.node.NowMillis()
}

// Clock is [Group.Clock]. It has no jumps if the group is not held.
func (g *MailGroup) Clock() *storage.Clock {
	if r := g.replica.Load(); r != nil {
		return r.Clock()
	}
	return new(storage.Clock)
}

// MustLead is [Group.MustLead].
func (g *MailGroup) MustLead() error {
	if r := g.replica.Load(); r != nil {
		return r.MustLead()
	}
	return ErrNotLeader
}

// ConfirmTime is [Group.ConfirmTime].
func (g *MailGroup) ConfirmTime() error {
	if r := g.replica.Load(); r != nil {
		return r.ConfirmTime()
	}
	return ErrNotLeader
}

// Propose is [Group.Propose].
func (g *MailGroup) Propose(precondition func() bool, commands ...Command) error {
	if r := g.replica.Load(); r != nil {
		return r.Propose(precondition, commands...)
	}
	return ErrNotLeader
}

// ProposeRelief is [Group.ProposeRelief].
func (g *MailGroup) ProposeRelief(precondition func() bool, commands ...Command) error {
	if r := g.replica.Load(); r != nil {
		return r.ProposeRelief(precondition, commands...)
	}
	return ErrNotLeader
}

// ProposeNow is [Group.ProposeNow].
func (g *MailGroup) ProposeNow(c Command) error {
	if r := g.replica.Load(); r != nil {
		return r.ProposeNow(c)
	}
	return ErrNotLeader
}

// CatchUp is [Group.CatchUp].
func (g *MailGroup) CatchUp(ctx context.Context) error {
	if r := g.replica.Load(); r != nil {
		return r.CatchUp(ctx)
	}
	return storage.ErrAbsent
}

// Rows is [Group.Rows].
func (g *MailGroup) Rows() storage.Reader { return g.rows }

// Lookup is [Mail.Lookup].
func (g *MailGroup) Lookup(id [16]byte) (*storage.Mailbox, error) {
	if r := g.replica.Load(); r != nil {
		return r.Lookup(id)
	}
	return nil, storage.ErrAbsent
}

// LookupKnown looks up several mailboxes in memory only. It sets rows[i] to the mailbox with ids[i], or to nil if that
// mailbox is not cached.
func (g *MailGroup) LookupKnown(rows []*storage.Mailbox, ids [][16]byte) {
	if r := g.replica.Load(); r != nil {
		r.machine.LookupKnown(rows, ids)
	} else {
		clear(rows[:len(ids)])
	}
}

// LookupVersion returns a number that changes whenever the result of [MailGroup.Lookup] may change for some ID. A
// number that it has returned for one replica is never returned for another.
func (g *MailGroup) LookupVersion() uint64 {
	if r := g.replica.Load(); r != nil {
		return r.generation<<44 + r.machine.LookupVersion()
	}
	return 1 << 63
}

// MailboxesIndex is [machine.Mail.MailboxesIndex], or 0 if the group is not held.
func (g *MailGroup) MailboxesIndex() uint64 {
	if r := g.replica.Load(); r != nil {
		return r.machine.MailboxesIndex()
	}
	return 0
}

// Owners returns the number of mailboxes per owner, keyed by the hash of the owner's name. It is empty if the group is
// not held.
func (g *MailGroup) Owners() map[[16]byte]int {
	if r := g.replica.Load(); r != nil {
		return r.machine.Owners()
	}
	return nil
}

// Owned returns the number of mailboxes of one owner, given the hash of its name. It is 0 if the group is not held.
func (g *MailGroup) Owned(owner [16]byte) int {
	if r := g.replica.Load(); r != nil {
		return r.machine.Owned(owner)
	}
	return 0
}

// MailboxBytes is [machine.Mail.MailboxBytes].
func (g *MailGroup) MailboxBytes(number uint64) (all, retained uint64, err error) {
	if r := g.replica.Load(); r != nil {
		return r.machine.MailboxBytes(number)
	}
	return 0, 0, storage.ErrAbsent
}

// MailboxesWithUploads is [machine.Mail.MailboxesWithUploads].
func (g *MailGroup) MailboxesWithUploads() map[uint64]string {
	if r := g.replica.Load(); r != nil {
		return r.machine.MailboxesWithUploads()
	}
	return nil
}

// OwnerBytes is [machine.Mail.OwnerBytes].
func (g *MailGroup) OwnerBytes() (map[string]int64, error) {
	if r := g.replica.Load(); r != nil {
		return r.machine.OwnerBytes()
	}
	return nil, storage.ErrAbsent
}

// MayRemember is [Mail.MayRemember]. It is true if the group is not held, because the proposal then fails.
func (g *MailGroup) MayRemember(mb *storage.Mailbox, principal string, id [16]byte) bool {
	r := g.replica.Load()
	return r == nil || r.MayRemember(mb, principal, id)
}

// MayRememberDedupID is like [MailGroup.MayRemember] for a deduplication ID.
func (g *MailGroup) MayRememberDedupID(mb *storage.Mailbox, principal string, id [16]byte) bool {
	r := g.replica.Load()
	return r == nil || r.MayRememberDedupID(mb, principal, id)
}

// Remembers is [Mail.Remembers].
func (g *MailGroup) Remembers(mb *storage.Mailbox, principal string, id [16]byte) bool {
	r := g.replica.Load()
	return r != nil && r.Remembers(mb, principal, id)
}

// RemembersDedupID is [Mail.RemembersDedupID].
func (g *MailGroup) RemembersDedupID(mb *storage.Mailbox, principal string, id [16]byte) bool {
	r := g.replica.Load()
	return r != nil && r.RemembersDedupID(mb, principal, id)
}

// ReceiptsChanged returns a channel that receives a value after the group's outbox or cursors have changed, and when
// this node gets the group. Call [MailGroup.WriteOut] before reading them.
func (g *MailGroup) ReceiptsChanged() <-chan struct{} { return g.receipts }

// WriteOut is [Mail.WriteOut].
func (g *MailGroup) WriteOut() error {
	if r := g.replica.Load(); r != nil {
		return r.WriteOut()
	}
	return storage.ErrAbsent
}

// Messages is [Mail.Messages].
func (g *MailGroup) Messages() (storage.Reader, io.Closer, error) {
	if r := g.replica.Load(); r != nil {
		return r.Messages()
	}
	return storage.Reader{}, nil, storage.ErrAbsent
}

// WrittenMessages is like [Mail.Messages], but does not make the group write its pending changes. The snapshot is
// consistent, and can be behind what was applied.
func (g *MailGroup) WrittenMessages() (storage.Reader, io.Closer) {
	return g.node.stores.Snapshot(g.id)
}

// NextSeq returns the sequence number that the next message of a mailbox gets, including what is not written yet.
func (g *MailGroup) NextSeq(mailbox uint64) (uint64, error) {
	if r := g.replica.Load(); r != nil {
		return r.machine.NextSeq(mailbox)
	}
	return 0, storage.ErrAbsent
}

// Body is [Mail.Body].
func (g *MailGroup) Body(a storage.Address) ([]byte, error) {
	if r := g.replica.Load(); r != nil {
		return r.Body(a)
	}
	return nil, storage.ErrAbsent
}

// SealHeader is [Mail.SealHeader].
func (g *MailGroup) SealHeader(mailbox, session [16]byte, header []byte) ([]byte, error) {
	if r := g.replica.Load(); r != nil {
		return r.SealHeader(mailbox, session, header)
	}
	return nil, storage.ErrAbsent
}

// Headers is [Mail.Headers].
func (g *MailGroup) Headers(mb *storage.Mailbox, sessions [][16]byte) (map[[16]byte][]byte, error) {
	if r := g.replica.Load(); r != nil {
		return r.Headers(mb, sessions)
	}
	return nil, storage.ErrAbsent
}

// ForgetKey is [Mail.ForgetKey].
func (g *MailGroup) ForgetKey(mailbox [16]byte) {
	if r := g.replica.Load(); r != nil {
		r.ForgetKey(mailbox)
	}
}
