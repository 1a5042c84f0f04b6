package clienttest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// Most tests start their clusters as applications do, on real sockets and disks and in real time. The two functions
// below are for tests whose subject is the client.

// startInMemory starts a cluster whose files are in memory, so that it needs no fsync. The test must use package files
// to reach them.
func startInMemory(t *testing.T) *clienttest.Cluster {
	t.Helper()
	return clienttest.Start(inMemory{t})
}

type inMemory struct{ testing.TB }

func (t inMemory) TempDir() string {
	dir, _ := simdisk.TempDir(t)
	return dir
}

// inVirtualTime runs a test that depends on short times, so that a busy machine cannot change its result.
func inVirtualTime(t *testing.T, test func(*testing.T, *clienttest.Cluster)) {
	t.Helper()
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		test(t, startInMemory(t))
	})
}

// box is a mailbox with its owner and a sender.
type box struct {
	t             *testing.T
	name          string
	sender, owner *client.Client
}

func newBox(t *testing.T, cluster *clienttest.Cluster, name string, settings ...client.Setting) box {
	t.Helper()
	b := box{t, name, cluster.Client("shop"), cluster.Client("billing")}
	if _, err := b.owner.CreateMailbox(t.Context(), name, client.With(settings...)); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b box) try(opts ...client.SendOption) error {
	_, err := b.sender.Send(b.t.Context(), b.name, []byte("job"), opts...)
	return err
}

func (b box) send(opts ...client.SendOption) client.Sent {
	b.t.Helper()
	sent, err := b.sender.Send(b.t.Context(), b.name, []byte("job"), opts...)
	if err != nil {
		b.t.Fatal(err)
	}
	return sent
}

// receive does not wait, and must get n messages.
func (b box) receive(n int, opts ...client.ReceiveOption) []*client.Message {
	b.t.Helper()
	messages, err := b.owner.Receive(b.t.Context(), b.name, append(opts, client.Max(100))...)
	if err != nil || len(messages) != n {
		b.t.Fatalf("%d messages, want %d: %v", len(messages), n, err)
	}
	return messages
}

// subscribe runs a handler until the test ends.
func (b box) subscribe(handler client.Handler, opts ...client.SubscribeOption) {
	done := make(chan error)
	go func() { done <- b.owner.Subscribe(b.t.Context(), b.name, handler, opts...) }()
	b.t.Cleanup(func() {
		if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
			b.t.Error(err)
		}
	})
}

func wantCode(t *testing.T, err error, code client.Code) {
	t.Helper()
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != code {
		t.Fatalf("got %v, want %s", err, code)
	}
}
