package server

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/internal/disks"
	"github.com/sealmq/sealmq/broker/internal/machinetest"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// fakeNode is a node without a log, disks and other nodes. Its machines are real, have their stores in memory, and
// apply commands as soon as they are proposed. Its time stands still until a test moves it.
type fakeNode struct {
	millis    atomic.Int64
	stale     atomic.Bool // the node has not heard from the control group for too long
	full      atomic.Bool
	stalled   atomic.Bool
	level     uint8  // that the node says it knows
	restored  uint64 // the incarnation, if it is not 1
	share     share.Percent
	mailboxes int // the limit of the cluster
	trusted   []pki.Life
	control   *fakeControl
	mail      *fakeMail
}

func newFakeNode(t *testing.T) *fakeNode { return newFakeNodeAt(t, machine.Level) }

// newFakeNodeAt returns a node whose groups are at a feature level, for tests of the rows that this level has left.
func newFakeNodeAt(t *testing.T, level uint8) *fakeNode {
	t.Helper()
	stores := machinetest.OpenStores(t)
	rights, err := machine.OpenControl(stores)
	if err != nil {
		t.Fatal(err)
	}
	rules, err := machine.OpenMail(stores, 1, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	n := &fakeNode{level: machine.Level, mailboxes: 10_000}
	n.millis.Store(1_800_000_000_000)
	n.control = &fakeControl{fakeGroup: newFakeGroup(n, 0, rights, stores), rules: rights,
		changed: make(chan struct{}, 1)}
	n.mail = &fakeMail{fakeGroup: newFakeGroup(n, 1, rules, stores), rules: rules, stores: stores}
	t.Cleanup(func() {
		for _, g := range []*fakeGroup{n.control.fakeGroup, n.mail.fakeGroup} {
			g.mu.Lock() // a request may have its answer while Propose still runs
			close(g.outcomes)
			g.mu.Unlock()
			g.telling.Wait()
		}
	})
	n.control.apply(t, &machine.Raise{Level: level})
	n.mail.apply(t, &machine.Raise{Level: level})
	return n
}

// server returns a server for the node that does not serve clients yet.
func (n *fakeNode) server() *Server {
	return New(Options{
		Node: "n1", BodyBytes: wire.BodyBytes, Connections: 10,
		Subscriptions: 1000, Mailboxes: n.mailboxes, Share: n.share,
		OutboxBytes: 1 << 20, LargeFrames: 1, Logger: slog.New(slog.DiscardHandler),
		Metrics: NewMetrics(prometheus.NewRegistry()), Erasures: noErasures{}, Backups: opened{},
		Describe: func() *wire.NodeInfo { return new(wire.NodeInfo) },
		Trusted:  func() []pki.Life { return n.trusted },

		ListCurrent: func(context.Context) []uint16 { return nil },
	}, n, n.control, []Mail{n.mail})
}

func (n *fakeNode) Ready() bool               { return true }
func (n *fakeNode) Stopping() bool            { return false }
func (n *fakeNode) Incarnation() uint64       { return max(n.restored, 1) }
func (n *fakeNode) NowMillis() int64          { return n.millis.Load() }
func (n *fakeNode) OnDisk(live uint64) uint64 { return 2 * live }

func (n *fakeNode) Stalled() bool                 { return n.stalled.Load() }
func (n *fakeNode) StandsAside() bool             { return false }
func (n *fakeNode) SteppedAside() <-chan struct{} { return nil }

func (n *fakeNode) Outstanding() []string  { return []string{"n1"} }
func (n *fakeNode) LayoutVersion() uint64  { return 0 }
func (n *fakeNode) Members() []node.Member { return []node.Member{{Node: "n1", Client: "n1:1"}} }

func (n *fakeNode) MemberStatuses() []node.MemberStatus {
	return []node.MemberStatus{{Member: node.Member{Node: "n1"}, Reachable: true, Level: n.level}}
}

func (n *fakeNode) Placement(uint16) storage.Placement {
	return storage.Placement{Voters: []string{"n1"}}
}
func (n *fakeNode) Holdings(string) []node.Holding { return nil }

func (n *fakeNode) FullVoter(uint16) string {
	if n.full.Load() {
		return "n1"
	}
	return ""
}

func (n *fakeNode) Tightness(uint16) disks.Tightness { return disks.Tightness{} }

// fakeGroup is a group that this node leads unless lost is true.
type fakeGroup struct {
	node  *fakeNode
	id    uint16
	rows  storage.Reader
	rules interface {
		Apply(entries []machine.Entry, config *machine.Applied, outcomes bool) ([][]machine.Outcome, error)
		TimeMillis() int64
		Level() uint8
	}
	lost atomic.Bool
	held time.Duration

	mu       sync.Mutex
	entries  [][]byte // the first one has index 1
	outcomes chan func()
	telling  sync.WaitGroup
	freed    func(*machine.Outcome)
}

func newFakeGroup(n *fakeNode, id uint16, rules interface {
	Apply(entries []machine.Entry, config *machine.Applied, outcomes bool) ([][]machine.Outcome, error)
	TimeMillis() int64
	Level() uint8
}, stores *storage.Stores) *fakeGroup {
	g := &fakeGroup{node: n, id: id, rules: rules, rows: stores.Reader(id), outcomes: make(chan func(), 1<<16)}
	g.telling.Go(func() {
		for tell := range g.outcomes {
			tell()
		}
	})
	return g
}

func (g *fakeGroup) ID() uint16                { return g.id }
func (g *fakeGroup) Leader() string            { return "n1" }
func (g *fakeGroup) Clock() *storage.Clock     { return new(storage.Clock) }
func (g *fakeGroup) TimeState() node.TimeState { return node.TimeState{Held: g.held} }
func (g *fakeGroup) ConfirmTime() error        { return nil }

func (g *fakeGroup) Level() uint8         { return g.rules.Level() }
func (g *fakeGroup) Rows() storage.Reader { return g.rows }
func (g *fakeGroup) NowMillis() int64     { return max(g.node.NowMillis(), g.rules.TimeMillis()) }

func (g *fakeGroup) OnFreed(f func(*machine.Outcome)) { g.freed = f }

func (g *fakeGroup) MustLead() error {
	if g.lost.Load() {
		return node.ErrNotLeader
	}
	return nil
}

// CatchUp has nothing to wait for, because the group applies commands as soon as they are proposed.
func (g *fakeGroup) CatchUp(context.Context) error { return nil }

func (g *fakeGroup) Status() node.Status {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := uint64(len(g.entries))
	return node.Status{Leader: "n1", Term: 1, Commit: n, Applied: n}
}

func (g *fakeGroup) Propose(stands func() bool, commands ...node.Command) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if stands != nil && !stands() {
		return node.ErrMoved
	}
	data := machine.AppendEntryHeader(nil, g.NowMillis(), 0)
	for _, c := range commands {
		data = c.Append(data)
	}
	g.entries = append(g.entries, data)
	entry := machine.Entry{Index: uint64(len(g.entries)), Term: 1, Data: data}
	outcomes, err := g.rules.Apply([]machine.Entry{entry}, nil, true)
	for i, c := range commands {
		g.outcomes <- func() {
			if err != nil {
				c.Done(nil, err)
				return
			}
			if outcomes[0][i].Freed {
				g.freed(&outcomes[0][i])
			}
			c.Done(&outcomes[0][i], nil)
			outcomes[0][i] = machine.Outcome{} // a real group uses the memory again
		}
	}
	return nil
}

func (g *fakeGroup) ProposeRelief(stands func() bool, commands ...node.Command) error {
	return g.Propose(stands, commands...)
}

func (g *fakeGroup) ProposeNow(c node.Command) error { return g.Propose(nil, c) }

type fakeControl struct {
	*fakeGroup
	rules   *machine.Control
	changed chan struct{}
}

func (c *fakeControl) Grants() *machine.Grants                           { return c.rules.Grants() }
func (c *fakeControl) Renewals() machine.Renewals                        { return c.rules.Renewals() }
func (c *fakeControl) Fresh() bool                                       { return !c.node.stale.Load() }
func (c *fakeControl) Changed() <-chan struct{}                          { return c.changed }
func (c *fakeControl) Behind(uint64, map[string]bool) (_, away []string) { return nil, nil }

func (c *fakeControl) KeepCertificate(_ context.Context, command *machine.CertificateSeen) (machine.Code, error) {
	if err := c.MustLead(); err != nil {
		return 0, err
	}
	return machine.CodeOK, c.Propose(nil, node.NewCommand(command.Append, node.Nobody{}))
}

func (c *fakeControl) KeepStatements(_ context.Context, command *machine.StatementPut) (machine.Code, error) {
	return machine.CodeOK, c.Propose(nil, node.NewCommand(command.Append, node.Nobody{}))
}

func (c *fakeControl) Audit() *machine.AuditState { return c.rules.Audit() }

func (c *fakeControl) Record(_ context.Context, command *machine.Audit) (machine.Code, error) {
	if err := c.MustLead(); err != nil {
		return 0, err
	}
	return machine.CodeOK, c.Propose(nil, node.NewCommand(command.Append, node.Nobody{}))
}

type fakeMail struct {
	*fakeGroup
	rules  *machine.Mail
	stores *storage.Stores
}

func (g *fakeMail) Held() bool                                  { return true }
func (g *fakeMail) Ask(context.Context, []byte) ([]byte, error) { return nil, node.ErrNoHolder }
func (g *fakeMail) OnAsk(func(string, []byte) ([]byte, error))  {}

func (g *fakeMail) Lookup(id [16]byte) (*storage.Mailbox, error)        { return g.rules.Lookup(id) }
func (g *fakeMail) LookupKnown(r []*storage.Mailbox, ids [][16]byte)    { g.rules.LookupKnown(r, ids) }
func (g *fakeMail) LookupVersion() uint64                               { return g.rules.LookupVersion() }
func (g *fakeMail) ReceiptsChanged() <-chan struct{}                    { return g.rules.ReceiptsChanged() }
func (g *fakeMail) WriteOut() error                                     { return g.rules.WriteOut() }
func (g *fakeMail) MayRemember(*storage.Mailbox, string, [16]byte) bool { return true }
func (g *fakeMail) ForgetKey([16]byte)                                  {}

func (g *fakeMail) MailboxesIndex() uint64   { return g.rules.MailboxesIndex() }
func (g *fakeMail) Mailboxes() int           { return g.rules.Mailboxes() }
func (g *fakeMail) Owners() map[[16]byte]int { return g.rules.Owners() }

func (g *fakeMail) OwnerBytes() (map[string]int64, error) { return g.rules.OwnerBytes() }

func (g *fakeMail) MailboxesWithUploads() map[uint64]string { return g.rules.MailboxesWithUploads() }

func (g *fakeMail) MailboxBytes(number uint64) (all, retained uint64, err error) {
	return g.rules.MailboxBytes(number)
}

func (g *fakeMail) Owned(owner [16]byte) int { return g.rules.Owned(owner) }

func (g *fakeMail) Remembers(mb *storage.Mailbox, principal string, id [16]byte) bool {
	return g.rules.Remembers(mb, principal, id)
}

func (g *fakeMail) MayRememberDedupID(*storage.Mailbox, string, [16]byte) bool { return true }

func (g *fakeMail) RemembersDedupID(mb *storage.Mailbox, principal string, id [16]byte) bool {
	return g.rules.RemembersDedupID(mb, principal, id)
}

func (g *fakeMail) Follow(f func(leading bool)) (stop func()) {
	f(g.MustLead() == nil)
	return func() { f(false) }
}

func (g *fakeMail) Messages() (storage.Reader, io.Closer, error) {
	if err := g.rules.WriteOut(); err != nil {
		return storage.Reader{}, nil, err
	}
	reader, closer := g.stores.Snapshot(g.id)
	return reader, closer, nil
}

func (g *fakeMail) WrittenMessages() (storage.Reader, io.Closer) { return g.stores.Snapshot(1) }
func (g *fakeMail) NextSeq(mailbox uint64) (uint64, error)       { return g.rules.NextSeq(mailbox) }

func (g *fakeMail) Body(a storage.Address) ([]byte, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.entries[a.Index-1][a.Offset:][:a.Length], nil
}

// SealHeader keeps headers as they are.
func (g *fakeMail) SealHeader(_, _ [16]byte, header []byte) ([]byte, error) { return header, nil }

func (g *fakeMail) Headers(mb *storage.Mailbox, sessions [][16]byte) (map[[16]byte][]byte, error) {
	found := map[[16]byte][]byte{}
	err := g.rows.Sessions(mb.Number, sessions, g.rules.TimeMillis(), func(i int, s storage.Session) {
		found[sessions[i]] = s.Header
	})
	return found, err
}

// client speaks the protocol with a server by hand.
type client struct {
	t      *testing.T
	tls    *tls.Conn
	frames *wire.FrameReader
	last   uint32
}

// serve serves a node to clients. It returns the server, and a function that connects a principal with a certificate
// for an hour.
func serve(t *testing.T, n *fakeNode) (*Server, func(principal string) *client) {
	t.Helper()
	dir := t.TempDir()
	authority, err := pki.CreateAuthority(pki.Client, [16]byte{1})
	if err == nil {
		err = authority.Save(dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	credentials := func(name string, issue func(string, time.Duration) (pki.Leaf, error)) *pki.Credentials {
		own := t.TempDir()
		files := pki.Files{
			Cert: filepath.Join(own, "crt"), Key: filepath.Join(own, "key"),
			CAs: []string{pki.CertFile(dir, pki.Client)},
		}
		leaf, err := issue(name, time.Hour)
		if err == nil {
			err = leaf.Save(files.Cert, files.Key)
		}
		var c *pki.Credentials
		if err == nil {
			c, err = pki.LoadCredentials(files)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	anybody := func(pki.Name) error { return nil }
	s := n.server()
	s.clients.config = credentials("n1", func(name string, lifetime time.Duration) (pki.Leaf, error) {
		return authority.IssueNode(name, []string{"127.0.0.1"}, lifetime)
	}).Server(anybody, wire.ALPN)
	if s.clients.inner, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	s.Serve()
	t.Cleanup(func() {
		now, cancel := context.WithCancel(context.Background())
		cancel()
		s.Close(now, func() {})
	})
	return s, func(principal string) *client {
		t.Helper()
		config := credentials(principal, authority.IssueService).Client(anybody, wire.ALPN)
		conn, err := tls.Dial("tcp", s.clients.inner.Addr().String(), config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		c := &client{t: t, tls: conn, frames: wire.NewFrameReader(conn)}
		c.frames.SetLimit(wire.FrameBytes)
		hello := &wire.Hello{MinVersion: 1, MaxVersion: 1, Capabilities: wire.ClientCapabilities, Client: "test"}
		answer[*wire.HelloReply](c, hello)
		return c
	}
}

// read returns the next message, and the request id that it belongs to.
func (c *client) read() (m wire.Message, request uint32, err error) {
	if err := c.tls.SetReadDeadline(time.Now().Add(5 * time.Minute)); err != nil {
		return nil, 0, err
	}
	typ, request, payload, err := c.frames.Next()
	if err == nil && typ == wire.TypePing {
		c.tls.Write(wire.AppendFrame(nil, request, &wire.Pong{})) // If this fails, so does the next read.
		return c.read()
	}
	if err == nil {
		m, err = wire.Decode(typ, payload)
	}
	return m, request, err
}

// answer sends a request and returns its answer, which must have the type M.
func answer[M wire.Message](c *client, m wire.Message) M {
	c.t.Helper()
	c.last++
	if _, err := c.tls.Write(wire.AppendFrame(nil, c.last, m)); err != nil {
		c.t.Fatal(err)
	}
	got, request, err := c.read()
	is, ok := got.(M)
	if err != nil || !ok || request != c.last {
		c.t.Fatalf("%v is answered by %T %+v to request %d, %v", m.Type(), got, got, request, err)
	}
	return is
}

type noErasures struct{ Erasures }

func (noErasures) All() ([]node.Erasure, error) { return nil, nil }

// opened is a cluster that clients may use.
type opened struct{ Backups }

func (opened) Closed() bool                 { return false }
func (opened) Origin() storage.BackupOrigin { return storage.BackupOrigin{} }
