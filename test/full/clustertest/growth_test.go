package clustertest

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/ops"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// A small disk refuses all sends below leastFreeBytes. In the band above that, each mailbox may grow by one allowance.
const (
	smallDiskBytes = 64 << 20
	leastFreeBytes = smallDiskBytes / 10
	bandBytes      = leastFreeBytes / 4
	allowanceBytes = bandBytes / 16

	parcelBytes = 30_000
	// parcelEvery is slow enough for nodes that measure their disks once a second.
	parcelEvery = 200 * time.Millisecond
)

// cramped is a cluster whose last node has a small disk.
type cramped struct {
	*Site
	disk   *simdisk.Disk
	sender *client.Client // It owns no mailbox.
}

func newCramped(t *testing.T, nodes int) *cramped {
	small, disk := simdisk.TempDir(t)
	disk.SetCapacity(smallDiskBytes)
	c := &cramped{disk: disk}
	c.Site = NewSite(t, nodes, 2, func(o *broker.Options) {
		if o.Node == fmt.Sprint("n", nodes) {
			o.DataDir = filepath.Join(small, "data")
		}
		o.JournalSegmentBytes, o.JournalBytes = 128<<10, smallDiskBytes/10
	})
	c.sender = c.ConnectSender()
	return c
}

func (c *cramped) sendParcel(box string) error {
	time.Sleep(parcelEvery)
	return SendOnce(c.T, c.sender, box, parcelBytes).Err
}

// fillMailbox sends until a mailbox has refused parcels for half a minute. It returns their number and the refusal.
func (c *cramped) fillMailbox(box string) (stored int, refusal error) {
	for last := time.Now(); time.Since(last) < 30*time.Second; {
		if refusal = c.sendParcel(box); errors.Is(refusal, client.CodeFull) {
			time.Sleep(time.Second)
		} else {
			Check(c.T, refusal)
			stored, last = stored+1, time.Now()
		}
	}
	return stored, refusal
}

// isForGrowth reports whether a refusal concerns only one mailbox.
func isForGrowth(err error) bool {
	return errors.Is(err, client.CodeFull) && strings.Contains(err.Error(), "keeps growing")
}

// forgetMailbox lets other programs take most of the disk, and an unread mailbox as much as it gets of the rest.
func (c *cramped) forgetMailbox(box string) {
	c.Create(box)
	c.disk.SetFree(leastFreeBytes + bandBytes + 1<<20)
	if stored, refusal := c.fillMailbox(box); !isForGrowth(refusal) {
		c.T.Fatalf("after %d parcels, %s gets: %v", stored, box, refusal)
	}
}

func TestForgottenMailboxDoesNotStopTheOthers(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		c := newCramped(t, 3)
		c.Create("healthy")
		c.forgetMailbox("forgotten")
		c.Finds(`mailboxes_growing.*forgotten has [\d.]+ MB" -> .*mailbox explain forgotten`)
		causes := fmt.Sprint(Try(ops.ExplainMailbox(t.Context(), c.Owner, "forgotten")).In(t).Causes)
		if !strings.Contains(causes, "keeps growing") || strings.Contains(causes, "max-bytes") {
			t.Errorf("the explanation is %s", causes)
		}

		for range 10 * bandBytes / parcelBytes {
			Check(t, c.sendParcel("healthy"))
			c.Consume("healthy", 1)
		}
		c.fillMailbox("forgotten")
		c.Consume("forgotten", 10)
		Check(t, c.sendParcel("forgotten"))
		c.Logs.Errors(t)
	})
}

func TestPipelineDrainsOnATightDisk(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		const backlog = 10 * allowanceBytes / parcelBytes
		c := newCramped(t, 1)
		c.Create("scans", "pages")
		c.Send("scans", 0, backlog, parcelBytes)
		c.Send("pages", 0, backlog, parcelBytes)
		c.forgetMailbox("forgotten")
		for _, scan := range c.Lease("scans", backlog) {
			Check(t, c.sendParcel("pages"))
			Check(t, scan.Ack(t.Context()))
			c.Consume("pages", 1)
		}
		c.Consume("pages", backlog)
	})
}

// The other mailboxes measure how much more the disk takes until it refuses all sends.
func TestLoneMailboxGetsNearlyTheWholeDisk(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		c := newCramped(t, 1)
		c.Create("lone")
		lone, refusal := c.fillMailbox("lone")
		all := lone
		for i := 0; isForGrowth(refusal); i++ {
			box, more := fmt.Sprint("other", i), 0
			if _, refusal = c.Owner.CreateMailbox(t.Context(), box); refusal == nil {
				more, refusal = c.fillMailbox(box)
			}
			all += more
		}
		t.Logf("the lone mailbox has stored %d of %d parcels", lone, all)
		if !errors.Is(refusal, client.CodeFull) || lone == all || 100*lone < 97*all {
			t.Errorf("the lone mailbox has stored %d of %d parcels, and the last refusal is: %v", lone, all, refusal)
		}
	})
}

func TestRequestsToAGrowingMailbox(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		const allowance = 1 << 20
		s, ctx := NewSite(t, 1, 1, func(o *broker.Options) {
			o.Testing.DiskBytes = func(string) (int64, int64, error) { return 640 * allowance, 70 * allowance, nil }
		}), t.Context()
		box, sender := s.LargeBox(t, "box"), s.ConnectSender()
		time.Sleep(3 * time.Second)
		fill := func(c *client.Client) (stored int) {
			for ; SendOnce(t, c, "box", allowance/4).Err == nil; stored++ {
				if stored > 10 {
					t.Fatal("no send is refused")
				}
			}
			return stored
		}
		Try(sender.Send(ctx, "box", nil, client.Key("stored"))).In(t)
		others := fill(sender)
		Try(sender.Send(ctx, "box", nil, client.Key("stored"), client.FailFast())).In(t) // A repeat stores nothing.
		Try(sender.Send(ctx, "box", nil, client.Key("new"), client.FailFast())).Fails(t, client.CodeFull)
		Try(sender.Fanout(ctx, []string{"box"}, Sealed(2000), client.FailFast())).Fails(t, client.CodeFull)
		if own := fill(s.Owner); others != 5 || own != 4 {
			t.Errorf("others have stored %d quarters of an allowance, and then the owner %d", others, own)
		}

		s.Consume("box", 10)
		box.Send(Sealed(3*allowance), io.EOF, client.FailFast()).In(t)
		box.Send(Sealed(16*allowance), io.EOF, client.FailFast()).Fails(t, client.CodeFull)
	})
}
