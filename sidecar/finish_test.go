package sidecar_test

import (
	"context"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
)

func TestFinishDeliversTheLastAck(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	b := bench{t, sidecartest.Start(t, cluster, "shop")}
	shop := cluster.Client("shop")
	_, err := shop.CreateMailbox(t.Context(), box, client.With(client.LeaseSetting(time.Hour)))
	b.ok(err)
	_, err = shop.Send(t.Context(), box, []byte("job"))
	b.ok(err)
	delivery, err := b.Backend().Receive(t.Context(), box, backend.Poll{Wait: 20 * time.Second})
	b.ok(err)
	handle := delivery.Handles[0]
	delivery.Done(nil)

	cluster.Kill()
	impatient, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := b.Backend().Ack(impatient, handle)[0]; !client.IsOutage(err) {
		t.Fatalf("the ack in the outage: %v", err)
	}
	unconfirmed := make(chan int)
	patient, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	go func() { unconfirmed <- b.Finish(patient) }()
	cluster.Revive()
	left := <-unconfirmed
	m, err := shop.ShowMailbox(patient, box)
	b.ok(err)
	if left != 0 || m.Leased+m.Ready != 0 {
		t.Errorf("%d acks are unconfirmed, and the mailbox has %d messages", left, m.Leased+m.Ready)
	}
}

// A slowListener is closed as on a busy machine.
type slowListener struct {
	net.Listener
	isClosed atomic.Bool
}

func (l *slowListener) Close() error {
	time.Sleep(100 * time.Millisecond)
	l.isClosed.Store(true)
	return l.Listener.Close()
}

// A private sidecar can remove its directory only after its listener has removed the socket. Its application may exit
// before the server's goroutine has begun, which is the usual order with one thread.
func TestFinishRightAfterTheStartClosesTheListener(t *testing.T) {
	cluster := clienttest.Start(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for range 3 {
		inner, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listener := &slowListener{Listener: inner}
		sidecartest.Start(t, cluster, "shop", func(c *sidecar.Config) { c.Listener = listener }).Finish(t.Context())
		if !listener.isClosed.Load() {
			t.Fatal("the listener is still open after Finish")
		}
	}
}
