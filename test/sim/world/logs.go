package world

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
)

// logHandler writes a log into the trace. If the log is a node's, the handler also learns from it what the node does.
type logHandler struct {
	world   *World
	source  string
	process *process // nil for a client
	attrs   []slog.Attr
}

func (h logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo && (h.process == nil || h.process.alive.Err() == nil)
}

func (h logHandler) WithGroup(string) slog.Handler { return h }

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.attrs = slices.Concat(h.attrs, attrs)
	return h
}

func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	attrs := slices.AppendSeq(slices.Clip(h.attrs), r.Attrs)
	var line strings.Builder
	line.WriteString(r.Level.String() + " " + r.Message)
	for _, a := range attrs {
		fmt.Fprintf(&line, " %s=%v", a.Key, a.Value)
	}
	h.world.trace.add(h.source, line.String())
	if p := h.process; p != nil {
		if r.Level >= slog.LevelError && !p.mayLog(r.Message) {
			h.world.Failf("%s logged an error that no fault explains: %s", h.source, &line)
		}
		p.observeLog(r.Message, attrs)
	}
	if r.Message == logRefused && slices.ContainsFunc(attrs, slog.String("nack", "release").Equal) {
		h.world.countUnopened(h.source)
	}
	return nil
}

// logRefused is what a client logs about a message that it withholds from the program.
const logRefused = "refused a message and returned it to the mailbox"

// countUnopened adds one to the result of [World.Unopened].
func (w *World) countUnopened(identity string) {
	count, _ := w.unopened.LoadOrStore(identity, new(atomic.Int64))
	count.(*atomic.Int64).Add(1)
}

// Unopened returns how many messages the clients of an identity have leased and then released, because they could not
// open them at that moment. Receive does not report these if it returns other messages.
func (w *World) Unopened(identity string) int64 {
	count, found := w.unopened.Load(identity)
	if !found {
		return 0
	}
	return count.(*atomic.Int64).Load()
}

// Messages in the log of a node that faults wait for.
const (
	LogSnapshotBegun     = "copying a snapshot from another node"
	LogSnapshotInstalled = "snapshot installed"
	LogReplacing         = "replacing a replica"
	LogLeaderChanged     = "leader changed"
)

// loggedEvents are the events that a node reports in its log, by the start of the message.
var loggedEvents = []struct {
	prefix string
	event  Event
}{
	{LogSnapshotInstalled, Declare("snapshot installed")},
	{"this replica is now a voter", Declare("new replica promoted")},
	{"disk is nearly full", Declare("disk: reported nearly full")},
	{"disk is full; released the reserved space", Declare("disk: reserve released")},
	{"this node's clock is wrong", Declare("clock: outvoted by the other nodes")},
	{"clocks jumped forward", Declare("clock: hold started")},
	{"cluster time was set back", Declare("clock: cluster time set back")},
	{"message body is missing or damaged on this node and was fetched", Declare("body fetched on demand")},
}

var (
	leaderChanged = Declare("leader changed")
	bodiesFetched = Declare("body fetched after a snapshot transfer")
)

// leader is the node that leads a group in a term.
type leader struct {
	node string
	term uint64
}

func (p *process) observeLog(message string, attrs []slog.Attr) {
	w := p.node.world
	value := func(key string) slog.Value {
		return attrs[slices.IndexFunc(attrs, func(a slog.Attr) bool { return a.Key == key })].Value
	}
	for _, l := range loggedEvents {
		if strings.HasPrefix(message, l.prefix) {
			w.Count(l.event)
		}
	}
	switch message {
	case LogSnapshotBegun:
		p.seeding.Store(true)
		p.node.mayLackBodies.Store(true)
	case LogSnapshotInstalled:
		p.seeding.Store(false)
	case logGroupInstalled:
		p.seeding.Store(false)
	case "fetched all missing message bodies":
		w.Add(bodiesFetched, int(value("fetched").Int64()))
	case LogLeaderChanged:
		w.noteLeader(value("group").Uint64(), leader{value("leader").String(), value("term").Uint64()})
	}
	p.observeStep(message, value)
	w.notifyWatches(message)
}

// noteLeader counts changes of the leader, and checks that no term has two leaders.
func (w *World) noteLeader(group uint64, now leader) {
	w.mu.Lock()
	before, known := w.leaders[group]
	if now.term > before.term {
		w.leaders[group] = now
	}
	w.mu.Unlock()
	switch {
	case !known || now.node == before.node:
	case now.term == before.term:
		w.Failf("both %s and %s lead group %d in term %d", before.node, now.node, group, now.term)
	case now.term > before.term:
		w.Count(leaderChanged)
	}
}

// Leader returns the node that was last known to lead a group. It may be down by now.
func (w *World) Leader(group int) *Node {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := slices.IndexFunc(w.nodes, func(n *Node) bool { return n.Name == w.leaders[uint64(group)].node })
	return w.nodes[max(at, 0)]
}

// mayLog reports whether an injected fault explains a message that the process logs as an error.
func (p *process) mayLog(message string) bool {
	has := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(message, text) })
	}
	switch {
	case has("differs from the other nodes", "nodes have different states", "dropped a second reply"):
		return false
	case has("backup failed after all retries"): // The workload judges the results of backups.
		return true
	case has("body is unreadable", "body is missing on this node", "because a message body in it is"):
		// The nodes that have the body may be unreachable. CheckBodies proves in the end that none was lost.
		return p.node.mayLackBodies.Load() || p.diskFailed.Load()
	case has("certificate has expired"):
		return p.node.world.Skew(p.began) != Skew{}
	}
	return p.diskFailed.Load() || p.node.damaged.Load()
}

// watch waits for a message in the log of any node.
type watch struct {
	message string
	times   int
	seen    context.CancelFunc
}

// UntilLogged returns a context that is done when the nodes have logged a message so many times, when ctx is
// done, or when it is cancelled.
func (w *World) UntilLogged(ctx context.Context, message string, times int) (context.Context, context.CancelFunc) {
	ctx, stop := context.WithCancel(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watches = append(w.watches, &watch{message, times, stop})
	return ctx, stop
}

func (w *World) notifyWatches(message string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watches = slices.DeleteFunc(w.watches, func(each *watch) bool {
		if each.message == message {
			each.times--
		}
		if each.times == 0 {
			each.seen()
		}
		return each.times == 0
	})
}
