//go:build linux

package prove

import (
	"context"
	"flag"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

var ended = flag.Int("ended", 30_000, "messages that end in a mailbox that keeps the newest; a tenth as many are acked")

// keptMessages is how many messages that mailbox keeps.
const keptMessages = 1000

// warmUp is how many messages bring a node's journal to the size that it keeps.
const warmUp = 200_000

// A mailbox stays as it was, on the disk and for its receivers, however many messages have ended there: because it
// keeps only its newest ones, or because they were acked. A dead message behind which that happened can still be
// delivered.
func TestEndedMessagesCostNothing(t *testing.T) {
	c := newCluster(t, forgetfulJournal)
	service := c.connect("prove")
	kept, acked := "prove.kept", "prove.acked"
	for _, box := range []string{kept, acked} {
		_, err := service.CreateMailbox(t.Context(), box)
		must(t, err)
		c.set(service, box, client.FailuresSetting(1), client.MaxMessagesSetting(keptMessages),
			client.DropOldestSetting(true))
	}
	_, err := service.Send(t.Context(), acked, []byte("dead"))
	must(t, err)
	ms, err := service.Receive(t.Context(), acked, client.Wait(readyWithin))
	must(t, err)
	must(t, ms[0].Nack(t.Context(), client.Fail(1)))
	c.set(service, acked, client.MaxMessagesSetting(0))

	fill(t, service, kept, warmUp, 100)
	fill(t, service, acked, keptMessages, 100)
	look := func(box string) (latency time.Duration) {
		var took []time.Duration
		for range 200 {
			begin := time.Now()
			ms, err := service.Receive(t.Context(), box, client.Wait(readyWithin))
			took = append(took, time.Since(begin))
			must(t, err)
			must(t, ms[0].Nack(t.Context(), client.Release()))
		}
		slices.Sort(took)
		return took[len(took)/2]
	}
	at := [2]time.Duration{look(kept), look(acked)}
	most := c.diskBytes("n1")

	fill(t, service, kept, *ended, 100)
	var left atomic.Int64
	left.Store(int64(*ended / 10))
	ctx, done := context.WithCancel(t.Context())
	over := make(chan error, 1)
	go func() {
		over <- service.Subscribe(ctx, acked, func(context.Context, *client.Message) error {
			if left.Add(-1) == 0 {
				done()
			}
			return nil
		}, client.Concurrency(8))
	}()
	fill(t, service, acked, *ended/10, 100)
	must(t, <-over)

	then := [2]time.Duration{look(kept), look(acked)}
	// The acked messages were a backlog a moment ago, and a node frees their space in the background.
	const room = 32 << 20 // the journal's limit
	bytes := c.diskBytes("n1")
	for until := time.Now().Add(2 * readyWithin); bytes > most+room && time.Now().Before(until); {
		time.Sleep(100 * time.Millisecond)
		bytes = c.diskBytes("n1")
	}
	t.Logf("before and after %d messages that ended, a receive takes %v and %v; with a dead message, and %d acked "+
		"behind it, %v and %v. A node has %d and %d MiB on its disk", *ended, at[0], then[0], *ended/10, at[1], then[1],
		most>>20, bytes>>20)
	if bytes > most+room {
		t.Errorf("a node had %d MiB on its disk, and has %d", most>>20, bytes>>20)
	}
	box, err := service.ShowMailbox(t.Context(), kept)
	must(t, err)
	if box.Ready != keptMessages || box.Dropped != uint64(*ended+warmUp-keptMessages) {
		t.Errorf("the mailbox has %d messages, and %d were dropped", box.Ready, box.Dropped)
	}

	dead, err := client.Collect(service.DeadMessages(t.Context(), client.DeadFilter{Mailbox: acked}))
	must(t, err)
	if len(dead) != 1 {
		t.Fatalf("%d messages are dead", len(dead))
	}
	n, err := service.RequeueDead(t.Context(), acked, dead[0].Seq)
	must(t, err)
	ms, err = service.Receive(t.Context(), acked, client.Wait(readyWithin))
	must(t, err)
	if n != 1 || string(ms[0].Body) != "dead" {
		t.Errorf("%d messages were delivered again, and %q came", n, ms[0].Body)
	}
	shown("messages that ended", *ended+*ended/10)
}

// set changes settings of a mailbox, which a new cluster takes once it has seen all nodes.
func (c *cluster) set(service *client.Client, box string, settings ...client.Setting) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), readyWithin)
	defer cancel()
	_, err := service.SetMailbox(ctx, box, settings...)
	must(c.t, err)
}

// diskBytes returns how much the files of a node take.
func (c *cluster) diskBytes(node string) (sum int64) {
	c.t.Helper()
	err := filepath.WalkDir(filepath.Join(c.disks[node].Dir, "data"), func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			if info, err := d.Info(); err == nil { // else it was deleted meanwhile
				sum += info.Size()
			}
		}
		return nil
	})
	must(c.t, err)
	return sum
}
