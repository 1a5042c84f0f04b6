package main

import (
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func directory(t *testing.T) *os.Root {
	dir, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	return dir
}

func wantHistory(t *testing.T, dir *os.Root, order, want string) {
	t.Helper()
	text, _ := dir.ReadFile(order)
	if got := strings.Join(strings.Fields(string(text)), " "); got != want {
		t.Errorf("order %s has the history %q, want %q", order, got, want)
	}
}

// Two workers get three orders. The first event of order 17 fails for a while, and order 19 has an impossible event.
func TestPipeline(t *testing.T) {
	cluster := clienttest.Start(t)
	worker, shop := cluster.Identity("worker"), cluster.Identity("shop")
	owner := cluster.Connect(worker)
	must(t, setUp(t.Context(), owner))
	dir := directory(t)
	must(t, dir.Mkdir("17", 0o700)) // so that the order's file cannot be read
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	for range 2 {
		workers.Go(func() {
			if err := run(t.Context(), worker, "work", dir.Name()); t.Context().Err() == nil {
				t.Errorf("a worker has ended: %v", err)
			}
		})
	}
	events := "send 17:create 18:create 19:create 17:pay 18:pay 19:ship 17:cancel 18:ship 19:cancel"
	must(t, run(t.Context(), shop, strings.Fields(events)...))
	if box := cluster.WaitIdle(mailbox); box.Dead != 1 {
		t.Errorf("%d dead letters, want 1", box.Dead)
	}
	wantHistory(t, dir, "18", "create pay ship")
	wantHistory(t, dir, "19", "create")

	must(t, dir.Remove("17"))
	cluster.Advance(10 * time.Minute)
	cluster.WaitIdle(mailbox)
	wantHistory(t, dir, "17", "create pay cancel")
	wantHistory(t, dir, "19", "create")

	dead, err := client.Collect(owner.DeadMessages(t.Context(), client.DeadFilter{Mailbox: mailbox}))
	if err != nil || len(dead) != 1 {
		t.Fatalf("dead letters: %+v, %v", dead, err)
	}
	_, err = owner.DiscardDead(t.Context(), mailbox, dead[0].Seq)
	must(t, err)
	cluster.WaitIdle(mailbox)
	wantHistory(t, dir, "19", "create cancel")
}

func TestRepeatedEventsChangeNothing(t *testing.T) {
	dir := directory(t)
	for _, kind := range []string{"create", "pay", "create", "pay", "ship"} {
		must(t, event{"17", kind}.apply(dir))
	}
	wantHistory(t, dir, "17", "create pay ship")
}

func TestBadEventsAreNotTriedAgain(t *testing.T) {
	for _, body := range []string{`no JSON`, `{}`, `{"order":"../x","kind":"create"}`, `{"order":"1","kind":"pay"}`} {
		r := clienttest.Handle(t.Context(), handler(directory(t)), &client.Message{Body: []byte(body)})
		if r.Verdict != client.VerdictNeverAgain {
			t.Errorf("%s: %+v", body, r)
		}
	}
}
