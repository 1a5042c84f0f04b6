package clustertest

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// While a disk is nearly full, a node stores nothing new for clients, so no keys, sessions or mailboxes either.
func TestFullDiskTakesNothingIn(t *testing.T) { simulate(t, testFullDiskTakesNothingIn) }

func testFullDiskTakesNothingIn(t *testing.T) {
	var full atomic.Bool
	c := startCluster(t, 1, 1, func(o *broker.Options) {
		o.Testing.DiskBytes = func(string) (total, free int64, err error) {
			if full.Load() {
				return 64 << 30, 1 << 30, nil
			}
			return 64 << 30, 32 << 30, nil
		}
	})
	c.grant(t, "filler", wire.ActionAdmin, "filler.>")
	box := c.mailbox(t, "filler", "filler.box")
	conn, s := c.dial(t, "n1", "filler"), newSender(box)
	full.Store(true)
	eventually(t, "a full disk", func() bool {
		f, failed := conn.call(s.batch(sealed(50))).(*wire.Failure)
		return failed && f.Code == wire.CodeFull
	})
	for _, m := range []wire.Message{
		&wire.SessionPut{Mailbox: box, Inits: [][]byte{sessionHeader()}},
		&wire.KeyRecordPublish{Mailbox: box, Name: "filler.box", Version: 1, Record: sealed(100)},
		&wire.KeyringPut{Mailbox: box, Version: 1, Keyring: sealed(100)},
		&wire.LabelsPut{Mailbox: box, Labels: sealed(100)},
		&wire.GrantAdd{Subject: "other", Actions: wire.ActionSend, Resource: "filler.box"},
		&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: "filler.other", ID: random16()}}},
	} {
		reply := conn.call(m)
		if f, failed := reply.(*wire.Failure); !failed || f.Code != wire.CodeFull {
			t.Errorf("%v is answered by %+v", m.Type(), reply)
		}
	}
}

// One client cannot take every connection of a node: other clients still get in, and operators even when these do not.
func TestOneClientLeavesPlacesToOthers(t *testing.T) { simulate(t, testOneClientLeavesPlacesToOthers) }

func testOneClientLeavesPlacesToOthers(t *testing.T) {
	for percent, want := range map[int][]int{25: {1, 1, 1, 1, 0, 5}, 0: {4, 1, 1, 1, 0, 5}} {
		c := startCluster(t, 1, 1, func(o *broker.Options) { o.Connections, o.SharePercent = 4, percent })
		hello := &wire.Hello{MinVersion: 1, MaxVersion: 1, Client: "test", Cluster: c.id}
		for i, principal := range []string{"crowd", "b", "c", "d", "e", "operator/admin"} {
			got := 0
			for ; got < 5; got++ {
				reply := newTestConn(t, c.handshake(t, "n1", c.certificate(t, principal))).call(hello)
				if reply.Type() != wire.TypeHelloReply {
					refused(t, reply, wire.CodeOverloaded)
					break
				}
			}
			if got != want[i] {
				t.Errorf("with a share of %d, %s gets %d connections, want %d", percent, principal, got, want[i])
			}
		}
	}
}

// One principal has a share of the mailboxes and keyed ids of all groups, before and after a restart.
func TestSharesOfMailboxesAndIDs(t *testing.T) { simulate(t, testSharesOfMailboxesAndIDs) }

func testSharesOfMailboxesAndIDs(t *testing.T) {
	c := startCluster(t, 1, 2, func(o *broker.Options) {
		o.Mailboxes, o.SharePercent = 40, 25
		o.Testing.KeyedBytes = 8 * 400
	})
	c.grant(t, "*", wire.ActionManage|wire.ActionSend, ">")
	box := c.mailbox(t, "modest", "modest.box")
	create := func(principal, name string) wire.Code {
		m := &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: name, ID: storage.Hash16(name)}}}
		return retry[*wire.MailboxCreateReply](t, c.leading(t, principal, name), m).Items[0].Code
	}
	for i := range 10 {
		if code := create("greedy", fmt.Sprint("box", i)); code != wire.CodeOK {
			t.Fatalf("mailbox %d: %v", i, code)
		}
	}
	conn, s := c.dial(t, "n1", "greedy"), newSender(box)
	m := s.batch(slices.Repeat([][]byte{sealed(50)}, 100)...)
	for i := range m.Items {
		m.Items[i].Keyed, m.Items[i].Header.ID = true, random16()
	}
	results(t, conn.call(m), wire.CodeOK)
	check := func(name string) {
		t.Helper()
		got := [...]wire.Code{create("greedy", "more"), create("greedy", "box0"), create("modest", name)}
		if got != [...]wire.Code{wire.CodeFull, wire.CodeOK, wire.CodeOK} {
			t.Errorf("one more, the same again, one of another principal: %v", got)
		}
		conn = c.leading(t, "greedy", "modest.box")
		late := s.keyed(random16(), random16(), sealed(50))
		late.Sessions[0], late.Items[0].Header.Session = wire.SessionRef{}, [16]byte{} // so it is never stored
		eventually(t, "a refusal", func() bool {
			return retry[*wire.SendReply](t, conn, late).Runs[0].Code == wire.CodeOverloaded
		})
		other := newSender(box).keyed(random16(), random16(), sealed(50))
		results(t, c.dial(t, "n1", "modest").call(other), wire.CodeOK)
	}
	check("before")
	if err := errors.Join(c.stop(), c.start("n1")); err != nil {
		t.Fatal(err)
	}
	check("after")
	retry[*wire.Done](t, conn, &wire.MailboxDelete{Name: "box0", ID: storage.Hash16("box0")})
	if code := create("greedy", "more"); code != wire.CodeOK {
		t.Errorf("after one was deleted: %v", code)
	}
}

// The subscriptions of one client are bounded for all of its connections together.
func TestSubscriptionsOfOneClientAreBounded(t *testing.T) {
	simulate(t, testSubscriptionsOfOneClientAreBounded)
}

func testSubscriptionsOfOneClientAreBounded(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	const most = 16 << 10 // allowed for one connection
	c := startCluster(t, 1, 1, func(o *broker.Options) { o.MemoryBytes, o.SharePercent = 128<<20, 25 })
	c.grant(t, "waiter", wire.ActionManage, "waiter.*")
	var boxes []wire.MailboxRef // Ending the subscriptions of one mailbox takes quadratic time.
	for i := range 16 {
		boxes = append(boxes, c.mailbox(t, "waiter", fmt.Sprint("waiter.", i)))
	}
	m := subscribe(boxes[0])
	m.CreditMessages, m.CreditBytes = 0, 0
	refusals := 0
	var conn *testConn
	for _, n := range []int{most - 100, 1000} {
		conn = c.dial(t, "n1", "waiter")
		var frames []byte
		for i := range n {
			conn.last++
			m.Mailbox = boxes[i%len(boxes)]
			frames = wire.AppendFrame(frames, conn.last, m)
		}
		conn.write(frames)
		expect[*wire.Pong](t, conn.call(&wire.Ping{}))
		for _, f := range conn.early {
			if f, failed := f.message.(*wire.Failure); failed && f.Code == wire.CodeOverloaded {
				refusals++
			}
		}
	}
	if refusals != 900 {
		t.Errorf("%d subscriptions are refused, want 900", refusals)
	}
	other := pull(c.owned(t, "other", "other.box"))
	other.WaitMillis = 0
	expect[*wire.Deliver](t, c.dial(t, "n1", "other").call(other))
	conn.close()
	conn, other.Mailbox = c.dial(t, "n1", "waiter"), m.Mailbox
	eventually(t, "room after a connection has ended", func() bool {
		return conn.call(other).Type() == wire.TypeDeliver
	})
}

// A node follows its limit of open files while it runs: it closes connections of all listeners that the limit has no
// room for, says why, and admits clients again when the limit is raised.
func TestConnectionsFollowTheFileLimit(t *testing.T) { simulate(t, testConnectionsFollowTheFileLimit) }

func testConnectionsFollowTheFileLimit(t *testing.T) {
	var limit atomic.Int64
	limit.Store(1 << 20)
	c := startCluster(t, 1, 1, func(o *broker.Options) {
		withOperatorListener(o)
		o.Testing.FileLimit = func() int { return int(limit.Load()) }
	})
	b := c.node("n1")
	var open atomic.Int64
	watch := func(conn net.Conn) {
		t.Cleanup(func() { conn.Close() })
		open.Add(1)
		go func() {
			conn.SetReadDeadline(time.Time{})
			io.Copy(io.Discard, conn)
			open.Add(-1)
		}()
	}
	operator := c.dial(t, "n1", "operator/admin")
	for range 60 {
		watch(c.dial(t, "n1", "crowd").tls)
	}

	limit.Store(160)
	eventually(t, "fewer clients", func() bool { return open.Load() <= 160/4 })
	expect[*wire.Pong](t, operator.call(&wire.Ping{}))
	hello := &wire.Hello{MinVersion: 1, MaxVersion: 1, Client: "test", Cluster: c.id}
	reply := newTestConn(t, c.handshake(t, "n1", c.certificate(t, "crowd"))).call(hello)
	if f := refused(t, reply, wire.CodeOverloaded); !strings.Contains(f.Detail, "limit of open files") {
		t.Errorf("a client is told %q", f.Detail)
	}
	if !strings.Contains(c.logs.String(), "allows fewer clients than limits.connections") {
		t.Error("the log does not name the limit")
	}

	limit.Store(45)
	eventually(t, "no clients", func() bool { return open.Load() == 0 })
	for _, address := range []net.Addr{b.ClientAddress(), b.OperatorAddress()} {
		raw, err := network.Dial(t.Context(), address.String())
		if err == nil {
			err = tls.Client(raw, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(t.Context())
			raw.Close()
		}
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			t.Errorf("%v does not close a connection before its handshake: %v", address, err)
		}
	}
	for range 40 { // fewer than the peer listener takes otherwise
		conn, err := network.Dial(t.Context(), b.PeerAddress().String())
		check(t, err)
		defer conn.Close()
	}
	eventually(t, "a full peer listener", func() bool {
		return strings.Contains(c.logs.String(), "too many unfinished handshakes")
	})

	limit.Store(1 << 20)
	expect[*wire.Pong](t, c.dial(t, "n1", "crowd").call(&wire.Ping{}))
}
