package backups

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

// testSite has the state that Raft would replicate. Node a leads, and is the only one with the mail group.
type testSite struct {
	row      atomic.Pointer[machine.Backups]
	stores   *storage.Stores
	nodes    map[string]*Service
	bodies   []backup.Body
	diverged atomic.Bool // every node has a different digest
	pauses   testPauses
	held     atomic.Int32 // replicas that are pinned
	warnings lineCounter  // of node a
}

// lineCounter counts the lines of a log that have the level WARN.
type lineCounter struct{ atomic.Int32 }

func (c *lineCounter) Write(line []byte) (int, error) {
	c.Add(int32(bytes.Count(line, []byte("level=WARN"))))
	return len(line), nil
}

// testNode implements [Node] and [Control].
type testNode struct {
	*testSite
	name string
}

func (n testNode) Control() Control                  { return n }
func (n testNode) Leader(uint16) string              { return "a" }
func (n testNode) Holdings(string) []peerrpc.Holding { return nil }
func (n testNode) Setup() backup.NodeSetup           { return backup.NodeSetup{Node: n.name} }
func (n testNode) NowMillis() int64                  { return time.Now().UnixMilli() }
func (n testNode) Stopping() bool                    { return false }
func (n testNode) StateBytes() uint64                { return 0 }
func (n testNode) FreeBytes() int64                  { return 1 << 30 }
func (n testNode) Backups() *machine.Backups         { return n.row.Load() }
func (n testNode) Rows() storage.Reader              { return n.stores.Reader(controlGroup) }
func (n testNode) Level() uint8                      { return machine.Level }
func (n testNode) Fresh() bool                       { return true }
func (n testNode) Clock() *storage.Clock             { return new(storage.Clock) }
func (n testNode) TimeState() peerrpc.TimeState      { return peerrpc.TimeState{} }

func (n testNode) RepeatEntries(context.Context, [][]byte) error { return errors.ErrUnsupported }

func (n testNode) Layout() *storage.Layout {
	groups := []storage.Placement{{Voters: []string{"a", "b"}}, {Voters: []string{"a"}}}
	return &storage.Layout{Version: 1, Groups: groups}
}

func (n testNode) MemberStatuses() []membership.MemberStatus {
	return []membership.MemberStatus{
		{Member: membership.Member{Node: "a"}, Reachable: true},
		{Member: membership.Member{Node: "b"}, Reachable: true},
	}
}

func (n testNode) MustLead() error {
	if n.name != "a" {
		return errors.New("not the leader")
	}
	return nil
}

func (n testNode) Commit(_ context.Context, command interface{ Append([]byte) []byte }) (machine.Code, error) {
	old := n.row.Load()
	next := &machine.Backups{Backups: command.(*machine.BackupsPut).Row}
	if next.Version != old.Version+1 || !n.row.CompareAndSwap(old, next) {
		return machine.CodePrecondition, nil
	}
	return machine.CodeOK, nil
}

func (n testNode) PinReplica(group uint16) (Replica, func()) {
	if group != controlGroup && n.name != "a" {
		return nil, nil
	}
	n.held.Add(1)
	return testReplica{n, group}, func() { n.held.Add(-1) }
}

type testReplica struct {
	testNode
	group uint16
}

func (r testReplica) ID() uint16                          { return r.group }
func (r testReplica) Machine() Machine                    { return r.testSite }
func (r testReplica) Rows() storage.Reader                { return r.stores.Reader(r.group) }
func (r testReplica) Lifetime() context.Context           { return context.Background() }
func (r testReplica) AwaitErasures(context.Context) error { return nil }

func (*testSite) Applied() machine.Applied { return machine.Applied{Index: 7} }

func (r testReplica) EachSecret(storage.Reader, func(backup.Secret) error) error { return nil }

func (r testReplica) EachBody(_ context.Context, _ *storage.Hold, from, to uint64, fn func(backup.Body) error,
) (whole bool, err error) {
	for _, body := range r.bodies[from:to] {
		err = errors.Join(err, fn(body))
	}
	return true, err
}

func (r testReplica) CommitPoint(_ context.Context, point [16]byte) error {
	batch := r.stores.NewBatch(r.group)
	defer batch.Close()
	batch.PutPoint(point, [16]byte{})
	err := batch.Commit(&storage.Marks{Applied: storage.Applied{Index: 7, Term: 1}}, nil)
	for _, node := range r.nodes {
		rows, done := r.stores.Snapshot(r.group)
		node.KeepPoint(r.group, r.testSite, point, rows, done)
	}
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startSite runs the services of a and b with a destination. It must be called in virtual time.
func startSite(t *testing.T) *testSite {
	disk := vfs.NewMem()
	log := slog.New(slog.DiscardHandler)
	o := storage.Options{Dir: "data", FS: func(storage.Kind) vfs.FS { return disk }, Logger: log}
	must(t, storage.Create(o))
	stores, err := storage.Open(o)
	must(t, err)
	s := &testSite{stores: stores, nodes: map[string]*Service{}}
	s.row.Store(new(machine.Backups))
	for _, name := range []string{"a", "b"} {
		peers := &peerrpc.Client{Reachable: func(string) bool { return true }}
		peers.Remote = func(_ context.Context, to string, request []byte) ([]byte, error) {
			return s.handlers(to).Serve(name, request)
		}
		log := log
		if name == "a" {
			log = slog.New(slog.NewTextHandler(&s.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}
		s.nodes[name] = New(testNode{s, name}, Options{
			Self: name, Groups: 1, RaftTimeout: time.Second, DigestTimeout: time.Minute, Peers: peers, Log: log,
		})
	}
	dir := t.TempDir()
	tasks := background.NewGroup(t.Context())
	tasks.Go(s.nodes["a"].Run, s.nodes["b"].Run)
	t.Cleanup(func() {
		tasks.Stop()
		for _, node := range s.nodes {
			node.Close()
		}
		if err := stores.Close(); err != nil || s.held.Load() != 0 {
			t.Errorf("%d replicas are still pinned: %v", s.held.Load(), err)
		}
	})
	_, first, err := backup.NewKey()
	must(t, err)
	_, second, err := backup.NewKey()
	must(t, err)
	_, err = s.nodes["a"].Init(t.Context(), dir, []string{first, second})
	must(t, err)
	return s
}

func (s *testSite) handlers(node string) peerrpc.Table[string] {
	b := s.nodes[node]
	if b == nil {
		return nil
	}
	digest := func(_ string, call *peerrpc.Digest) error {
		if s.diverged.Load() {
			copy(call.Reply[:], node)
		}
		return nil
	}
	return peerrpc.NewTable(peerrpc.Handle(b.HandleProgress), peerrpc.Handle(b.HandleLoan), peerrpc.Handle(b.HandleCut),
		peerrpc.Handle(b.HandleTrial), peerrpc.Handle(b.HandleCheck), peerrpc.Handle(digest))
}

func TestScheduleMakesBackupsWhileReplicasAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t)
		must(t, s.nodes["a"].Schedule(t.Context(), 10_000, 0))
		time.Sleep(15 * time.Second)
		if row := s.row.Load(); row.Newest.Number != 2 || row.Failure != "" {
			t.Fatalf("after two intervals: %+v", row)
		}
		s.diverged.Store(true)
		time.Sleep(10 * time.Second)
		// Node b leads nothing, so it makes the first attempt and the third.
		want := "node b: comparing the rows of group 0"
		if row := s.row.Load(); row.Newest.Number != 2 || !strings.HasPrefix(row.Failure, want) {
			t.Errorf("with replicas that differ: %+v", row)
		}
		warnings := s.warnings.Load()
		time.Sleep(time.Minute)
		if later := s.warnings.Load(); warnings == 0 || later != warnings {
			t.Errorf("one failed backup has %d warnings, and those of a minute have %d", warnings, later)
		}
	})
}

func TestOnlyTheWriterBorrowsAGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t)
		for i := range uint64(4) { // Each body needs its own page.
			s.bodies = append(s.bodies, backup.Body{Index: i, Record: bytes.Repeat([]byte{byte(i)}, loanPageBytes/2)})
		}
		point := s.assignToStranger(t)
		must(t, testReplica{testNode{s, "a"}, 1}.CommitPoint(t.Context(), point))
		open := func(as string) (groupReader, uint64, error) {
			send := func(_ context.Context, to string, b []byte) ([]byte, error) { return s.handlers(to).Serve(as, b) }
			e := &env{o: Options{PointTimeout: 6 * time.Second, Peers: &peerrpc.Client{Remote: send}}}
			return e.openLoan(t.Context(), "a", 1, point)
		}
		if _, _, err := open("b"); !errors.Is(err, errLagging) {
			t.Errorf("another node asks for a loan: %v", err)
		}
		reader, index, err := open("c")
		must(t, err)
		if has, err := reader.hasPoint(point); !has || index != 7 {
			t.Errorf("the rows at entry %d lack the point: %v", index, err)
		}
		must(t, reader.releaseRows())
		var got []backup.Body
		must(t, reader.eachBody(1, 4, func(b backup.Body) error {
			got = append(got, b)
			return nil
		}))
		if !reflect.DeepEqual(got, s.bodies[1:]) {
			t.Errorf("the %d bodies differ from those of the replica", len(got))
		}
		if _, err := reader.hasPoint([16]byte{}); err == nil {
			t.Error("rows are read after their release")
		}
	})
}
