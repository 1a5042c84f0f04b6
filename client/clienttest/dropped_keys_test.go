package clienttest_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/internal/rig"
)

// portalWithoutRoom has mailboxes that another host has created, and room for the keys of only one.
func portalWithoutRoom(t *testing.T) (cluster *clienttest.Cluster, portal, lab *client.Client, names []string) {
	cluster = clienttest.Start(t)
	creator, lab := cluster.Client("portal"), cluster.Client("lab")
	for i := range 6 {
		names = append(names, fmt.Sprint("patient.", i))
		sure(creator.CreateMailbox(t.Context(), names[i]))
	}
	sure(0, creator.Close())
	rig.Of(lab.Cluster()).KeyCacheBytes = 1
	return cluster, cluster.Connect(cluster.Identity("portal")), lab, names
}

func TestWorkerOpensAndRotatesMailboxesWhoseKeysWereDropped(t *testing.T) {
	t.Parallel()
	cluster, portal, lab, names := portalWithoutRoom(t)
	ctx, stop := context.WithCancel(t.Context())
	handled, ended := make(chan *client.Message, len(names)), make(chan error, 1)
	go func() {
		ended <- portal.Work(ctx, "patient.*", func(_ context.Context, m *client.Message) error {
			handled <- m
			return nil
		})
	}()
	exchange := func() {
		t.Helper()
		runtime.GC()
		for _, name := range names {
			sure(lab.Send(ctx, name, []byte(name)))
		}
		for range names {
			select {
			case m := <-handled:
				if string(m.Body) != m.Mailbox || m.Attempt != 1 {
					t.Errorf("attempt %d of %q in %s", m.Attempt, m.Body, m.Mailbox)
				}
			case <-time.After(time.Minute):
				t.Fatal("a message has not arrived")
			}
		}
		for _, name := range names {
			cluster.WaitIdle(name)
		}
	}
	exchange()
	exchange()

	// The second epoch begins after seven days. Then the first key drains for 25 hours, while no record is due.
	for _, pause := range []time.Duration{7*day + time.Hour, 2 * day} {
		runtime.GC()
		cluster.Advance(pause)
	}
	files := sure(filepath.Glob(filepath.Join(filepath.Dir(cluster.Context), "id", "portal", "keyring", "*.keys")))
	for _, file := range files {
		if low, high, _ := sure(keystore.ParseRing(sure(os.ReadFile(file)))).Epochs(); low != 2 || high != 3 {
			t.Errorf("a mailbox has the keys %d to %d, want 2 to 3", low, high)
		}
	}
	if len(files) != len(names) {
		t.Errorf("%d keyrings", len(files))
	}
	exchange()
	stop()
	sure(0, <-ended)
}

func TestPatternReceivesInOrderFromMailboxesWhoseKeysWereDropped(t *testing.T) {
	t.Parallel()
	_, portal, lab, names := portalWithoutRoom(t)
	next := map[string]int{}
	for round := range 3 {
		for _, name := range names {
			sure(lab.Send(t.Context(), name, fmt.Append(nil, round), client.OrderKey("key")))
		}
	}
	for left := 3 * len(names); left > 0; runtime.GC() {
		got := sure(portal.Receive(t.Context(), "patient.*", client.Max(4), client.Wait(20*time.Second)))
		if len(got) == 0 {
			t.Fatalf("%d messages have not arrived", left)
		}
		for _, m := range got {
			if string(m.Body) != fmt.Sprint(next[m.Mailbox]) || m.Attempt != 1 {
				t.Errorf("attempt %d of %q in %s, want %d", m.Attempt, m.Body, m.Mailbox, next[m.Mailbox])
			}
			next[m.Mailbox]++
			left--
			sure(0, m.Ack(t.Context()))
		}
	}
}
