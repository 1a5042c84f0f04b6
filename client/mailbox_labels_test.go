package client

import (
	"errors"
	"math"
	"testing"
	"testing/synctest"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// labelParties has a mailbox "box" of bob with the label to=first, which alice has read.
type labelParties struct {
	*testing.T
	f          *fakeCluster
	alice, bob *Client
}

func withLabels(t *testing.T, test func(labelParties)) {
	synctest.Test(t, func(t *testing.T) {
		p := labelParties{T: t, f: newFake(t, 1)}
		p.alice, p.bob = pair(t, p.f)
		p.set(p.bob, "first")
		p.reads(p.alice, "first")
		test(p)
	})
}

func (p labelParties) set(c *Client, value string) {
	p.Helper()
	if _, err := c.UpdateLabels(p.Context(), "box", func(labels map[string]string) error {
		labels["to"] = value
		return nil
	}); err != nil {
		p.Fatal(err)
	}
}

func (p labelParties) reads(c *Client, want string) {
	p.Helper()
	if got, err := c.Labels(p.Context(), "box"); err != nil || got["to"] != want {
		p.Fatalf("the labels are %v, want to=%s: %v", got, want, err)
	}
}

func (p labelParties) refuses(c *Client, code Code) {
	p.Helper()
	if got, err := c.Labels(p.Context(), "box"); !errors.Is(err, code) || got != nil {
		p.Fatalf("the labels are %v, want %v: %v", got, code, err)
	}
}

// serve makes the node return these labels, and returns those that it had.
func (p labelParties) serve(signed []byte) (before []byte) {
	p.f.change(func() { before, p.f.boxes["box"].labels = p.f.boxes["box"].labels, signed })
	return before
}

func (p labelParties) forge(by *envelope.Identity, name string) []byte {
	labels := envelope.Labels{Version: math.MaxInt64, Values: map[string]string{"to": "thief"}}
	signed, _ := by.SignLabels(name, p.f.boxes["box"].id, labels)
	return signed
}

// successor connects with a new key of bob's identity.
func (p labelParties) successor() *Client {
	o := p.f.options(p, "bob")
	o.Identity, _ = envelope.NewIdentity("bob")
	return connect(p, o)
}

func TestNodesCannotForgeLabels(t *testing.T) {
	withLabels(t, func(p labelParties) {
		namesake, _ := envelope.NewIdentity("bob")
		for _, forged := range [][]byte{p.forge(p.bob.opts.Identity, "other"), {1}, p.forge(namesake, "box")} {
			p.serve(forged)
			p.refuses(p.alice, CodeBadSeal)
			_, err := p.bob.UpdateLabels(p.Context(), "box", func(map[string]string) error { return nil })
			if !errors.Is(err, CodeBadSeal) {
				p.Errorf("the owner builds on forged labels: %v", err)
			}
		}
		next := p.successor()
		if _, err := p.bob.HandOver(p.Context(), next); err != nil {
			p.Fatal(err)
		}
		p.refuses(next, CodeBadSeal)
		if err := next.ReplaceLabels(p.Context(), "box", map[string]string{"to": "repaired"}); err != nil {
			p.Fatal(err)
		}
		p.reads(p.alice, "repaired")
	})
}

func TestNodesCannotRollLabelsBack(t *testing.T) {
	withLabels(t, func(p labelParties) {
		first, backup := p.f.boxes["box"].labels, p.f.backup()
		p.set(p.bob, "second")
		p.reads(p.alice, "second")
		for _, older := range [][]byte{nil, first} {
			p.serve(older)
			p.refuses(p.alice, CodeTimeout)
			p.refuses(p.bob, CodeTimeout)
		}
		p.reads(p.f.client(p, "carol"), "first") // A client that has just started cannot tell.
		p.f.restore(backup)
		p.reads(p.alice, "first")
		p.set(p.bob, "third")
		p.reads(p.alice, "third")
	})
}

func TestFormerKeyCannotSignLabels(t *testing.T) {
	withLabels(t, func(p labelParties) {
		next := p.successor()
		if _, err := p.bob.HandOver(p.Context(), next); err != nil {
			p.Fatal(err)
		}
		p.reads(p.alice, "first")
		p.serve(p.forge(p.bob.opts.Identity, "box"))
		next.RenewKeys(p.Context(), "box")
		next.Receive(p.Context(), "box")
		next.ReclaimMailboxes(p.Context())
		p.refuses(p.alice, CodeBadSeal)
		p.refuses(next, CodeBadSeal)
	})
}

// The labels verify wherever a rekey stops.
func TestLabelsOutlastAnInterruptedRekey(t *testing.T) {
	for _, last := range []wire.Type{wire.TypeLabelsGet, wire.TypeLabelsPut, wire.TypeKeyRecordPublish} {
		withLabels(t, func(p labelParties) {
			next, stopped := p.successor(), false
			p.f.onRequest(func(r *fakeRequest) fault {
				if stopped {
					return fault{failure: refuseWith(wire.CodeBadRequest)}
				}
				stopped = r.t == last
				return fault{}
			})
			if _, err := p.bob.HandOver(p.Context(), next); err == nil {
				p.Fatalf("the rekey went on after %v", last)
			}
			p.f.onRequest(nil)
			p.reads(p.alice, "first")
			if _, err := p.bob.HandOver(p.Context(), next); err != nil {
				p.Fatal(err)
			}
			p.reads(p.alice, "first")
			p.set(next, "second")
		})
	}
}

// A program with the old key changes the labels between the countersignature and the new key record.
func TestLabelsChangeDuringARekey(t *testing.T) {
	for _, interrupted := range []bool{false, true} {
		withLabels(t, func(p labelParties) {
			next, late, published := p.successor(), p.forge(p.bob.opts.Identity, "box"), false
			p.f.onRequest(func(r *fakeRequest) fault {
				if r.t == wire.TypeKeyRecordPublish {
					p.f.boxes["box"].labels, published = late, true
				} else if published && interrupted {
					return fault{failure: refuseWith(wire.CodeBadRequest)}
				}
				return fault{}
			})
			_, err := p.bob.HandOver(p.Context(), next)
			if p.f.onRequest(nil); interrupted {
				_, err = p.bob.HandOver(p.Context(), next)
			}
			if err != nil {
				p.Fatal(err)
			}
			p.reads(p.alice, "thief")
		})
	}
}

func TestLabelsOutlastARestoreFromBeforeTwoRekeys(t *testing.T) {
	withLabels(t, func(p labelParties) {
		backup, next := p.f.backup(), p.bob
		for range 2 {
			former := next
			next = p.successor()
			if _, err := former.HandOver(p.Context(), next); err != nil {
				p.Fatal(err)
			}
		}
		p.set(next, "lost")
		p.reads(p.alice, "lost")
		p.f.restore(backup)
		p.refuses(p.alice, CodeNoKey)
		p.reads(next, "first")
		p.reads(p.alice, "first")
	})
}
