package clustertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/raftlog"
	. "github.com/sealmq/sealmq/test/fixture"
)

// fleet is a simulated site whose nodes change. It has a backlog, and a client that sends all the time.
type fleet struct {
	*Site
	ops    *admin.Client
	change func(*broker.Options)

	ended   sync.Map // the errors that have ended nodes, by node
	cancels map[string]context.CancelFunc

	stopLoad func()
	sent     int
	failures []error
}

// newFleet starts a fleet with two mail groups.
func newFleet(t *testing.T, nodes int, changes ...func(*broker.Options)) *fleet {
	return newFleetOf(t, nodes, 2, changes...)
}

// newSpreadFleet starts a fleet that keeps three copies, and waits until each node has only its share of the groups.
func newSpreadFleet(t *testing.T, nodes, groups int, changes ...func(*broker.Options)) *fleet {
	f := newFleetOf(t, nodes, groups, changes...)
	Check(t, f.ops.SetCopies(t.Context(), 3))
	f.settle()
	return f
}

func newFleetOf(t *testing.T, nodes, groups int, changes ...func(*broker.Options)) *fleet {
	f := &fleet{cancels: map[string]context.CancelFunc{}}
	f.change = func(o *broker.Options) {
		name := o.Node
		o.JournalSegmentBytes, o.MemoryBytes, o.RaftTimeout = 1<<20, 32<<20, time.Second
		o.Version = "test"
		o.Fatal = func(err error) { f.recordEnd(name, err) }
		for _, change := range changes {
			change(o)
		}
	}
	f.Site = NewSite(t, nodes, groups, f.change)
	t.Cleanup(func() {
		for name := range f.cancels {
			f.down(name)
		}
		if t.Failed() {
			lines := strings.SplitAfter(f.Logs.String(), "\n")
			t.Log(strings.Join(lines[max(len(lines)-120, 0):], ""))
		}
	})
	f.ops = admin.New(f.Admin)
	f.Create("backlog", "load", "load.more")
	f.Send("backlog", 0, Backlog, 20_000)
	ctx, cancel := context.WithCancel(t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
			body := []byte(strconv.Itoa(f.sent))
			if _, err := f.Owner.Send(t.Context(), "load", body, client.Key(string(body))); err != nil {
				f.failures = append(f.failures, err)
			} else {
				f.sent++
			}
		}
	})
	f.stopLoad = func() {
		cancel()
		sending.Wait()
	}
	t.Cleanup(f.stopLoad)
	return f
}

// recordEnd notes the error that has ended a node. A failed disk ends the process instead, as it would end a real node:
// Pebble repeats a failed flush without a pause, so the virtual clock would stop and the test would hang.
func (f *fleet) recordEnd(name string, err error) {
	if errors.As(err, new(syscall.Errno)) {
		panic(fmt.Sprintf("the disk of %s has failed: %v", name, err))
	}
	f.ended.Store(name, err)
}

// announce does what "sealmq node add" does, and does not start the node.
func (f *fleet) announce(name string) {
	f.T.Helper()
	n := local.NewNode{Member: NewMember(name), CA: tree.CADir(f.Dir), Dir: filepath.Join(TempDir(f.T), name)}
	l := f.layout()
	for _, other := range l.Nodes {
		if other.State != admin.NodeRemoved {
			n.Others = append(n.Others, broker.Member{Node: other.Name, Peer: other.Peer, Client: other.Client})
		}
	}
	n.Settings = l.Settings
	Check(f.T, f.ops.AddNode(f.T.Context(), name, n.Client, n.Peer))
	o := Try(n.Create()).In(f.T)
	o.Logger = slog.New(slog.NewTextHandler(&f.Logs, nil)).With("at", name)
	f.change(&o)
	f.ended.Delete(name)
	f.Nodes[name] = o
}

// launch starts a node in the background, because a new one may wait for its seed.
func (f *fleet) launch(name string) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	f.cancels[name] = func() {
		cancel()
		<-done
	}
	o := f.Nodes[name]
	go func() {
		defer close(done)
		b, err := OpenNode(ctx, o)
		if err != nil && ctx.Err() == nil {
			f.ended.LoadOrStore(name, err)
		} else if err == nil {
			f.Mu.Lock()
			defer f.Mu.Unlock()
			f.Running[name] = b
		}
	}()
}

// down kills a node, even if it is still starting.
func (f *fleet) down(name string) {
	if cancel := f.cancels[name]; cancel != nil {
		cancel()
		delete(f.cancels, name)
	}
	f.Kill(name)
}

func (f *fleet) add(names ...string) {
	f.T.Helper()
	for _, name := range names {
		f.announce(name)
		f.launch(name)
	}
}

func (f *fleet) layout() *admin.Layout {
	f.T.Helper()
	return Try(f.ops.Layout(f.T.Context())).In(f.T)
}

// describe lists the nodes that are not removed: members by name, in brackets if they hold no mail group, and
// nodes that wait for something with their state.
func describe(l *admin.Layout) string {
	var words []string
	for _, n := range l.Nodes {
		switch {
		case n.State == admin.NodeRemoved:
		case n.State != admin.NodeMember || n.WaitsFor != "":
			words = append(words, n.Name+":"+n.State)
		case len(groupsOf(l, n.Name)) > 0:
			words = append(words, n.Name)
		default:
			words = append(words, "("+n.Name+")")
		}
	}
	return strings.Join(words, " ")
}

// groupsOf returns the mail groups in which a node should vote.
func groupsOf(l *admin.Layout, node string) (groups []uint16) {
	for _, g := range l.Groups[1:] {
		if slices.Contains(g.Voters, node) {
			groups = append(groups, g.Group)
		}
	}
	return groups
}

// settle waits until no move is running or to come, and each running member holds and votes in exactly its groups.
func (f *fleet) settle() (l *admin.Layout) {
	f.T.Helper()
	if !Poll(func() bool { l = f.layout(); return l.Settled() }) {
		f.T.Fatalf("the cluster does not settle: %+v %+v", l.Nodes, l.Groups)
	}
	for _, n := range l.Nodes {
		if n.State != admin.NodeMember || !n.Responds || f.Node(n.Name) == nil {
			continue
		}
		Eventually(f.T, "the groups and votes of "+n.Name, func() bool {
			b := f.Node(n.Name).Node
			var held []uint16
			for _, g := range b.Mail() {
				if held = append(held, g.ID()); !g.HasVote() {
					return false
				}
			}
			return slices.Equal(held, groupsOf(l, n.Name)) && b.Control().HasVote() == n.Voter
		})
	}
	return l
}

// holders returns the nodes that should vote in a group, with the preferred leader first.
func (f *fleet) holders(group uint16) []string { return f.layout().Groups[group].Voters }

// lacking returns the running nodes that should not vote in a group.
func (f *fleet) lacking(group uint16) []string {
	holders := f.holders(group)
	return slices.DeleteFunc(f.Up(), func(name string) bool { return slices.Contains(holders, name) })
}

// reaches waits for a layout. If no node waits in it, it also waits until the cluster has settled.
func (f *fleet) reaches(want string) {
	f.T.Helper()
	var l *admin.Layout
	final := !strings.Contains(want, ":")
	if !Poll(func() bool { l = f.layout(); return describe(l) == want && (!final || l.Settled()) }) {
		f.T.Fatalf("waited in vain for %q: %+v %+v", want, l.Nodes, l.Groups)
	}
	if final {
		f.settle()
	}
}

// stays checks that a layout lasts, and that a node explains why.
func (f *fleet) stays(want, node, why string) {
	f.T.Helper()
	f.reaches(want)
	time.Sleep(20 * time.Second)
	if l := f.layout(); describe(l) != want || !strings.Contains(l.Node(node).WaitsFor, why) {
		f.T.Fatalf("want %q, and %q from %s: %+v", want, why, node, l.Nodes)
	}
}

// isTold waits until a node has ended because it is removed.
func (f *fleet) isTold(name string) {
	f.T.Helper()
	var err any
	Eventually(f.T, "the end of "+name, func() (ended bool) { err, ended = f.ended.LoadAndDelete(name); return })
	if data := new(broker.DataError); !errors.As(err.(error), &data) || !errors.Is(data, raftlog.ErrRemoved) {
		f.T.Fatalf("%s has ended with: %v", name, err)
	}
	f.down(name)
}

func (f *fleet) remove(name string) {
	f.T.Helper()
	Check(f.T, f.ops.RemoveNode(f.T.Context(), name))
	f.isTold(name)
}

func (f *fleet) refuses(err error, says string) {
	f.T.Helper()
	if !errors.Is(err, client.CodePreconditionFailed) || !strings.Contains(err.Error(), says) {
		f.T.Errorf("want a refusal with %q, got: %v", says, err)
	}
}

// finish checks that no send has failed, that all messages are there in order, and that each node has all bodies.
func (f *fleet) finish() {
	f.T.Helper()
	if f.stopLoad(); len(f.failures) > 0 {
		f.T.Errorf("%d sends have failed: %v", len(f.failures), f.failures[0])
	}
	f.ended.Range(func(node, err any) bool {
		f.T.Errorf("%s has ended: %v", node, err)
		return true
	})
	for _, name := range f.Up() {
		Eventually(f.T, "the bodies of "+name, func() bool { return f.Node(name).Missing() == 0 })
		if absent := f.Absent(f.T, name); absent > 0 {
			f.T.Errorf("%s lacks %d bodies", name, absent)
		}
	}
	f.Has("backlog", 0, Backlog)
	f.Has("load", 0, f.sent)
}

func unerased(e *admin.Erasure) (nodes string) {
	for _, n := range e.Nodes {
		if !n.Erased {
			nodes += n.Node
		}
	}
	return nodes
}
