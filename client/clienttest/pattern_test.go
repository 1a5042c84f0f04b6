package clienttest_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// lossyConn ends when something arrives while lose is set.
type lossyConn struct {
	net.Conn
	lose *atomic.Bool
}

func (c lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.lose.Swap(false) {
		return 0, net.ErrClosed
	}
	return n, err
}

func TestPatternOverLostDeliveriesAndNewKeys(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	sender := cluster.Client("owner")
	sure(sender.EnsureMailboxes(t.Context(), client.MailboxSpec{Name: "a.busy"}, client.MailboxSpec{Name: "a.quiet"}))
	var lose atomic.Bool
	o := cluster.Identity("owner")
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return lossyConn{conn, &lose}, err
	}
	receiver, handled := cluster.Connect(o), make(chan *client.Message, 9)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		receiver.Subscribe(t.Context(), "a.*", func(ctx context.Context, m *client.Message) error {
			err := m.Ack(ctx)
			handled <- m
			return err
		}, client.Lease(time.Hour))
	})
	pass := func(mailbox string) {
		t.Helper()
		sure(sender.Send(t.Context(), mailbox, nil))
		cluster.WaitIdle(mailbox)
		if m := <-handled; m.Mailbox != mailbox || m.Attempt != 1 {
			t.Fatalf("attempt %d from %s", m.Attempt, m.Mailbox)
		}
	}
	pass("a.busy")
	lose.Store(true)
	pass("a.busy")
	for range 3 {
		cluster.Advance(15 * 24 * time.Hour)
		pass("a.busy")
	}
	pass("a.quiet")
}
