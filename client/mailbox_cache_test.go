package client

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// dropMailboxes does to all mailboxes of a client what happens to some when it has too many.
func dropMailboxes(c *Client) {
	c.boxes.mu.Lock()
	for b, state := range c.boxes.kept {
		c.boxes.dropMailbox(b, state)
	}
	c.boxes.mu.Unlock()
	runtime.GC()
}

// mustLoseMailbox drops the mailboxes of a client, and checks that nothing else keeps "box".
func mustLoseMailbox(t *testing.T, c *Client) {
	t.Helper()
	synctest.Wait()
	pointer := weak.Make(surely(c.mailbox("box")))
	if dropMailboxes(c); pointer.Value() != nil {
		t.Fatal("the dropped mailbox is still in memory")
	}
}

func TestIdleMailboxesStayWithinTheLimits(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	bob.boxes.maxBytes = 20 << 10
	specs := someSpecs(30)
	surely(bob.EnsureMailboxes(t.Context(), specs...))
	for range 2 {
		for _, spec := range specs {
			mustSend(t, alice, spec.Name, spec.Name)
			if got := surely(bob.Receive(t.Context(), spec.Name)); len(got) != 1 || string(got[0].Body) != spec.Name {
				t.Fatalf("%s has %d messages", spec.Name, len(got))
			} else if err := got[0].Ack(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		runtime.GC()
	}
	var bytes int
	for _, b := range bob.boxes.listMailboxes() {
		bytes += b.keys.CountCachedBytes()
	}
	if bytes == 0 || bytes > 2*bob.boxes.maxBytes { // A few are still referenced by their last requests.
		t.Errorf("the keys in memory have %d bytes", bytes)
	}
	if len(alice.boxes.kept) < len(specs) || alice.boxes.bytes != 0 {
		t.Errorf("a sender keeps %d mailboxes with %d bytes of keys", len(alice.boxes.kept), alice.boxes.bytes)
	}
}

func TestMailboxInUseIsNeverForgotten(t *testing.T) {
	bob := newFake(t, 1).client(t, "bob")
	bob.boxes.maxKept = 8
	used := surely(bob.mailbox("used"))
	for i := range 3 * spareEntries {
		if surely(bob.mailbox(fmt.Sprint("other.", i))); i%1000 == 0 {
			runtime.GC()
		}
	}
	if kept, entries := len(bob.boxes.kept), len(bob.boxes.entries); kept > 8 || entries > 2*spareEntries {
		t.Errorf("%d mailboxes are kept, and %d remembered", kept, entries)
	}
	if surely(bob.mailbox("used")) != used {
		t.Error("there are two values for one mailbox")
	}
}

func TestDroppedMailboxRefusesOlderVersions(t *testing.T) {
	withLabels(t, func(p labelParties) {
		first := p.f.backup()["box"]
		p.set(p.bob, "second")
		p.reads(p.alice, "second")
		mustLoseMailbox(p.T, p.alice)
		p.serve(first.labels)
		p.refuses(p.alice, CodeTimeout)

		time.Sleep(8 * day)
		surely(p.bob.Receive(p.Context(), "box"))
		surely(surely(p.alice.mailbox("box")).resolve(p.Context(), 0))
		mustLoseMailbox(p.T, p.alice)
		p.f.change(func() { *p.f.boxes["box"] = *first })
		if _, err := surely(p.alice.mailbox("box")).fetchRecord(p.Context()); !errors.Is(err, envelope.ErrRollback) {
			p.Errorf("an older key record: %v", err)
		}
	})
}

func TestDroppedMailboxIsFoundByItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		_, bob := pair(t, f)
		ref := surely(bob.mailbox("box")).cachedView().Ref
		mustLoseMailbox(t, bob)
		if box := bob.findMailboxByID(t.Context(), ref); box == nil || len(taken[*wire.MailboxList](f)) > 0 {
			t.Errorf("found %v after %d listings", box, len(taken[*wire.MailboxList](f)))
		}
	})
}

func TestExportKeepsNoMailbox(t *testing.T) {
	f := newFake(t, 1)
	_, bob := pair(t, f)
	exporter := f.host(t, bob.opts.Identity)
	f.onRequest(func(r *fakeRequest) fault {
		if r.t == wire.TypePeek {
			return fault{forged: &wire.PeekReply{}}
		}
		return fault{}
	})
	done := surely(exporter.Export(t.Context(), io.Discard, TransferOptions{Mailboxes: []string{"box"}}))
	if len(done) != 1 || !done[0].Keys || len(exporter.boxes.entries) > 0 {
		t.Errorf("exported %v, and remembers %d mailboxes", done, len(exporter.boxes.entries))
	}
}
