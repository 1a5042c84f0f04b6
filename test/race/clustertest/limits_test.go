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
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// While a disk is nearly full, a node stores nothing new for clients, so no keys, sessions or mailboxes either.
func TestFullDiskTakesNothingIn(t *testing.T) { Simulate(t, testFullDiskTakesNothingIn) }

func testFullDiskTakesNothingIn(t *testing.T) {
	var full atomic.Bool
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		o.Testing.DiskBytes = func(string) (total, free int64, err error) {
			if full.Load() {
				return 64 << 30, 1 << 30, nil
			}
			return 64 << 30, 32 << 30, nil
		}
	})
	c.Grant(t, "filler", wire.ActionAdmin, "filler.>")
	box := c.Mailbox(t, "filler", "filler.box")
	conn, s := c.Dial(t, "n1", "filler"), NewSender(box)
	full.Store(true)
	Eventually(t, "a full disk", func() bool {
		f, failed := conn.Call(s.Batch(Sealed(50))).(*wire.Failure)
		return failed && f.Code == wire.CodeFull
	})
	for _, m := range []wire.Message{
		&wire.SessionPut{Mailbox: box, Inits: [][]byte{SessionHeader()}},
		&wire.KeyRecordPublish{Mailbox: box, Name: "filler.box", Version: 1, Record: Sealed(100)},
		&wire.KeyringPut{Mailbox: box, Version: 1, Keyring: Sealed(100)},
		&wire.LabelsPut{Mailbox: box, Labels: Sealed(100)},
		&wire.GrantAdd{Subject: "other", Actions: wire.ActionSend, Resource: "filler.box"},
		&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: "filler.other", ID: Random16()}}},
	} {
		reply := conn.Call(m)
		if f, failed := reply.(*wire.Failure); !failed || f.Code != wire.CodeFull {
			t.Errorf("%v is answered by %+v", m.Type(), reply)
		}
	}
}

// One client cannot take every connection of a node: other clients still get in, and operators even when these do not.
func TestOneClientLeavesPlacesToOthers(t *testing.T) { Simulate(t, testOneClientLeavesPlacesToOthers) }

func testOneClientLeavesPlacesToOthers(t *testing.T) {
	for percent, want := range map[int][]int{25: {1, 1, 1, 1, 0, 5}, 0: {4, 1, 1, 1, 0, 5}} {
		c := StartCluster(t, 1, 1, func(o *broker.Options) { o.Connections, o.SharePercent = 4, percent })
		hello := c.Hello()
		for i, principal := range []string{"crowd", "b", "c", "d", "e", "operator/admin"} {
			got := 0
			for ; got < 5; got++ {
				reply := NewConn(t, c.Handshake(t, "n1", c.Certificate(t, principal))).Call(hello)
				if reply.Type() != wire.TypeHelloReply {
					Refused(t, reply, wire.CodeOverloaded)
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
func TestSharesOfMailboxesAndIDs(t *testing.T) { Simulate(t, testSharesOfMailboxesAndIDs) }

func testSharesOfMailboxesAndIDs(t *testing.T) {
	c := StartCluster(t, 1, 2, func(o *broker.Options) {
		o.Mailboxes, o.SharePercent = 40, 25
		o.Testing.KeyedBytes = 8 * 400
	})
	c.Grant(t, "*", wire.ActionManage|wire.ActionSend, ">")
	box := c.Mailbox(t, "modest", "modest.box")
	create := func(principal, name string) wire.Code {
		m := &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: name, ID: storage.Hash16(name)}}}
		return Retry[*wire.MailboxCreateReply](t, c.Leading(t, principal, name), m).Items[0].Code
	}
	for i := range 10 {
		if code := create("greedy", fmt.Sprint("box", i)); code != wire.CodeOK {
			t.Fatalf("mailbox %d: %v", i, code)
		}
	}
	conn, s := c.Dial(t, "n1", "greedy"), NewSender(box)
	m := s.Batch(slices.Repeat([][]byte{Sealed(50)}, 100)...)
	for i := range m.Items {
		m.Items[i].Keyed, m.Items[i].Header.ID = true, Random16()
	}
	Results(t, conn.Call(m), wire.CodeOK)
	check := func(name string) {
		t.Helper()
		got := [...]wire.Code{create("greedy", "more"), create("greedy", "box0"), create("modest", name)}
		if got != [...]wire.Code{wire.CodeFull, wire.CodeOK, wire.CodeOK} {
			t.Errorf("one more, the same again, one of another principal: %v", got)
		}
		conn = c.Leading(t, "greedy", "modest.box")
		late := s.Keyed(Random16(), Random16(), Sealed(50))
		late.Sessions[0], late.Items[0].Header.Session = wire.SessionRef{}, [16]byte{} // so it is never stored
		Eventually(t, "a refusal", func() bool {
			return Retry[*wire.SendReply](t, conn, late).Runs[0].Code == wire.CodeOverloaded
		})
		other := NewSender(box).Keyed(Random16(), Random16(), Sealed(50))
		Results(t, c.Dial(t, "n1", "modest").Call(other), wire.CodeOK)
	}
	check("before")
	if err := errors.Join(c.Stop(), c.Start("n1")); err != nil {
		t.Fatal(err)
	}
	check("after")
	Retry[*wire.Done](t, conn, &wire.MailboxDelete{Name: "box0", ID: storage.Hash16("box0")})
	if code := create("greedy", "more"); code != wire.CodeOK {
		t.Errorf("after one was deleted: %v", code)
	}
}

// A node follows its limit of open files while it runs: it closes connections of all listeners that the limit has no
// room for, says why, and admits clients again when the limit is raised.
func TestConnectionsFollowTheFileLimit(t *testing.T) { Simulate(t, testConnectionsFollowTheFileLimit) }

func testConnectionsFollowTheFileLimit(t *testing.T) {
	var limit atomic.Int64
	limit.Store(1 << 20)
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		WithOperatorListener(o)
		o.Testing.FileLimit = func() int { return int(limit.Load()) }
	})
	b := c.Node("n1")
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
	operator := c.Dial(t, "n1", "operator/admin")
	for range 60 {
		watch(c.Dial(t, "n1", "crowd").Tls)
	}

	limit.Store(160)
	Eventually(t, "fewer clients", func() bool { return open.Load() <= 160/4 })
	Expect[*wire.Pong](t, operator.Call(&wire.Ping{}))
	hello := c.Hello()
	reply := NewConn(t, c.Handshake(t, "n1", c.Certificate(t, "crowd"))).Call(hello)
	if f := Refused(t, reply, wire.CodeOverloaded); !strings.Contains(f.Detail, "limit of open files") {
		t.Errorf("a client is told %q", f.Detail)
	}
	if !strings.Contains(c.Logs.String(), "allows fewer clients than limits.connections") {
		t.Error("the log does not name the limit")
	}

	limit.Store(45)
	Eventually(t, "no clients", func() bool { return open.Load() == 0 })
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
		Check(t, err)
		defer conn.Close()
	}
	Eventually(t, "a full peer listener", func() bool {
		return strings.Contains(c.Logs.String(), "too many unfinished handshakes")
	})

	limit.Store(1 << 20)
	Expect[*wire.Pong](t, c.Dial(t, "n1", "crowd").Call(&wire.Ping{}))
}
