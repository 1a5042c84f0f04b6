package client

import (
	"context"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// subscribed subscribes to "box". The function returns the next message, which must have a body and come within a
// minute.
func subscribed(t *testing.T, c *Client) func(body string) *Message {
	came, over := make(chan *Message, 100), make(chan struct{})
	go func() {
		defer close(over)
		err := c.Subscribe(t.Context(), "box", func(_ context.Context, m *Message) error { came <- m; return nil })
		if err != nil {
			t.Errorf("the subscription ends: %v", err)
		}
	}()
	t.Cleanup(func() { <-over })
	return func(body string) *Message {
		t.Helper()
		select {
		case m := <-came:
			if string(m.Body) != body {
				t.Fatalf("%q comes in place of %q", m.Body, body)
			}
			return m
		case <-time.After(time.Minute):
			t.Fatalf("%q does not come", body)
			return nil
		}
	}
}

// Clients go on, whatever nodes the cluster is restored to and however long it stays closed. The program is told once.
func TestClientsLiveThroughARestore(t *testing.T) {
	for name, nodes := range map[string][]string{
		"the same": nil, "one other": {"a"}, "five others": {"a", "b", "c", "d", "e"}, "swapped": {"n2", "n3", "n1"},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { liveThroughARestore(t, nodes) }) })
	}
}

func liveThroughARestore(t *testing.T, nodes []string) {
	f := newFake(t, 3)
	f.elections = 50
	bob, options := f.client(t, "bob"), f.options(t, "alice")
	var told atomic.Int32
	options.OnEvent = func(e Event) {
		if e.Kind != EventRestored {
			return
		}
		r := e.Restore
		if told.Add(1); r.Incarnation != uint64(r.At.Unix())*1e9+42 {
			t.Errorf("told of %+v", r)
		}
	}
	alice, err := Connect(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	defer alice.Close()
	mustCreate(t, bob, "box")
	mustSend(t, alice, "box", "saved")
	backup := f.backup()
	next := subscribed(t, bob)
	mustSend(t, alice, "box", "lost")
	saved, last := next("saved"), next("lost")

	for _, closedFor := range []time.Duration{40 * time.Second, 0} { // longer than any attempt lasts
		f.change(func() { f.refusal = notOpen })
		f.restore(backup, nodes...)
		ctx, cancel := context.WithTimeout(t.Context(), closedFor+time.Minute)
		defer cancel()
		waiting := alice.Sender("box").Send(ctx, []byte("meanwhile"))
		if closedFor > 0 {
			_, err := alice.Send(t.Context(), "box", []byte("impatient"))
			if e := asErrorOrNil(err); e == nil || !e.Retryable || e.Code != "unavailable" || e.Hint != "" {
				t.Errorf("a send to the closed cluster: %v", err)
			}
			time.Sleep(closedFor - pace.DefaultTimeout)
		}
		f.change(func() { f.refusal = nil })
		if _, err := waiting.Wait(ctx); err != nil {
			t.Fatal(err)
		}
		if again := next("saved"); again.ID != saved.ID || again.Seq <= last.Seq {
			t.Errorf("it comes again as %v, number %d", again.ID, again.Seq)
		}
		next("meanwhile")
		mustSend(t, alice, "box", "after")
		last = next("after")
	}
	restarted, err := Connect(t.Context(), options)
	if err != nil {
		t.Fatalf("with the nodes of before: %v", err)
	}
	mustSend(t, restarted, "box", "restarted")
	next("restarted")
	if restarted.Close(); told.Load() != 2 {
		t.Errorf("told %d times of two restores", told.Load())
	}
}

// Clients that wait for a restored cluster to be opened do not flood it with handshakes.
func TestClosedClusterIsAskedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		var dials atomic.Int32
		o := f.options(t, "bob")
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			dials.Add(1)
			return f.dial(ctx, address)
		}
		bob := connect(t, o)
		mustCreate(t, bob, "box")
		next := subscribed(t, bob)
		f.change(func() { f.refusal = notOpen })
		f.restore(f.backup())
		time.Sleep(12 * time.Minute)
		if n := dials.Load(); n > 170 {
			t.Errorf("%d handshakes in 12 minutes", n)
		}
		f.change(func() { f.refusal = nil })
		mustSend(t, bob, "box", "open")
		next("open")
	})
}

func TestRestoredClusterIsFoundThroughTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		mustCreate(t, f.client(t, "bob"), "box")
		o := f.options(t, "alice")
		file := &Context{Name: "test", Cluster: o.Cluster, CA: "ca.crt", Identity: "alice", Nodes: o.Nodes}
		o.contextPath, o.Nodes, o.Pins = filepath.Join(t.TempDir(), "context.toml"), nil, NewPins()
		if err := file.Save(o.contextPath); err != nil {
			t.Fatal(err)
		}
		alice := connect(t, o)
		mustSend(t, alice, "box", "before")
		f.restore(f.backup(), "far")
		f.change(func() { f.nodes["far"].address = "elsewhere:7420" })
		file.Nodes = map[string]string{"far": "elsewhere:7420"}
		if err := file.Save(o.contextPath); err != nil {
			t.Fatal(err)
		}
		mustSend(t, alice, "box", "after")
	})
}

// A client that has met the restored cluster leaves the old nodes that still run, and never goes back to them.
func TestNoWayBackFromARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		f.elections = 50
		f.lead("n1")
		f.setDown("n2", true)
		alice, _ := pair(t, f)
		mustSend(t, alice, "box", "before")
		restored := uint64(time.Now().Unix()) * 1e9
		f.change(func() { f.nodes["n1"].leftFrom, f.incarn, f.elections = f.incarn, restored, 0 })
		f.setDown("n2", false)
		f.lead("n2")
		mustSend(t, alice, "box", "after")
		if n := alice.transport.Leader(transport.ControlGroup); n == nil || n.ID != "n2" {
			t.Error("a leader with a lower term is not believed")
		}
		f.setDown("n2", true)
		f.lead("n1")
		if _, err := alice.ShowMailbox(t.Context(), "box"); err == nil || alice.Incarnation() != restored {
			t.Errorf("an old node is used: incarnation %d, %v", alice.Incarnation(), err)
		}
	})
}

func TestLeasesEndWithARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		idle, backup := f.restarted(t, bob), f.backup()
		mustSend(t, alice, "box", "lost")
		old := receiveBody(t, bob, "lost")
		handle := old.Handle()
		f.restore(backup)
		mustSend(t, alice, "box", "new")
		m := receiveBody(t, bob, "new")
		if old.Handle() != handle {
			t.Error("a handle of before passes for one of the restored cluster")
		}
		for _, err := range []error{old.Ack(t.Context()), bob.Handles(handle).Ack(t.Context())[0]} {
			if !errs.Is(err, CodeLeaseLost) {
				t.Errorf("an ack of before: %v", err)
			}
		}
		if err := idle.Handles(m.Handle()).Ack(t.Context())[0]; err != nil {
			t.Errorf("a client that has not heard of the restore refuses a new handle: %v", err)
		}
	})
}

// A send that is in the backup, but whose answer was lost with the cluster, is stored once.
func TestSendIsRepeatedAcrossARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, _ := pair(t, f)
		f.onRequest(func(r *fakeRequest) fault { return fault{mute: r.t == wire.TypeSend} })
		p := alice.Sender("box").Send(t.Context(), []byte("once"))
		synctest.Wait()
		f.onRequest(nil)
		f.restore(f.backup())
		if sent, err := p.Wait(t.Context()); err != nil || !sent.Duplicate {
			t.Errorf("%+v, %v", sent, err)
		}
	})
}

// receiveBody receives the next message of "box", which must have a body.
func receiveBody(t *testing.T, c *Client, body string) *Message {
	t.Helper()
	ms, err := c.Receive(t.Context(), "box")
	if err != nil || len(ms) != 1 || string(ms[0].Body) != body {
		t.Fatalf("in place of %q come %d messages, %v", body, len(ms), err)
	}
	return ms[0]
}

// notOpen is how the nodes of a restored cluster refuse a hello until an operator opens it.
var notOpen = &wire.Failure{Code: wire.CodeUnavailable, Detail: "not open"}
