package server

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

// identityKey stands for the key whose seed repeats this byte.
type identityKey byte

func (k identityKey) private() []byte {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(k)}, 32))
}

func (k identityKey) public() [32]byte { return [32]byte(k.private()[32:]) }

// step returns a lineage, which k signs in the place of from.
func (k identityKey) step(from, to identityKey) []byte {
	s := lineage.Step{From: from.public(), To: to.public()}
	s.ByFrom = [64]byte(ed25519.Sign(k.private(), s.Signed("ada")))
	s.ByTo = [64]byte(ed25519.Sign(to.private(), s.Signed("ada")))
	return lineage.Lineage{Name: "ada", Steps: []lineage.Step{s}}.Marshal()
}

func TestAnotherIdentityKeyNeedsAProof(t *testing.T) {
	const first, second, thief identityKey = 1, 2, 3
	n := newFakeNode(t)
	_, dial := serve(t, n)
	c, box := dial("ada"), wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	next := func(signer, named identityKey, steps []byte) *wire.KeyRecordPublish {
		mb, _ := n.mail.Lookup(box.ID)
		m := &wire.KeyRecordPublish{
			Mailbox: box, Name: mb.Name, Version: mb.KeyVersion + 1, PreviousHash: mb.KeyHash, OwnerKey: named.public(),
			Record: []byte{byte(mb.KeyVersion)},
		}
		m.Record = append(m.Record, ed25519.Sign(signer.private(), codec.PAE(lineage.LabelKeyRecord, m.Record))...)
		m.SetLineage(steps)
		return m
	}
	answer[*wire.Done](c, next(first, first, nil))
	n.millis.Add(1000)
	steps := first.step(first, second)
	answer[*wire.Done](c, next(second, second, steps))
	answer[*wire.Done](c, next(second, second, nil)) // from an older program
	for why, m := range map[string]*wire.KeyRecordPublish{
		"no proof":                    next(thief, thief, nil),
		"only naming the owner's key": next(thief, second, nil),
		"a step of its own":           next(thief, thief, thief.step(second, thief)),
		"a step to another key":       next(thief, thief, second.step(second, 4)),
		"the former key":              next(first, first, steps),
		"a step from the former key":  next(thief, thief, first.step(first, thief)),
	} {
		if f := answer[*wire.Failure](c, m); f.Code != wire.CodePermissionDenied {
			t.Errorf("%s: %v", why, f.Code)
		}
	}
	r := answer[*wire.ResolveReply](c, &wire.Resolve{Name: "a.box"})
	if !bytes.Equal(r.Lineage(), steps) || r.MayReplace(thief.public()) {
		t.Errorf("options %v", r.Options)
	}

	// The authority's word counts if it is newer than the present key.
	for later, want := range []machine.Code{machine.CodeNotOwner, machine.CodeOK} {
		command, done := machine.KeyRecordProven{KeyRecordPublish: machine.KeyRecordPublish{
			Principal: "ada", Mailbox: box.ID, Version: 4, Previous: sha256.Sum256(r.Record), Record: []byte{1},
		}}, make(outcome, 1)
		command.ReplacesMillis = n.NowMillis() + int64(later)
		n.mail.ProposeNow(node.NewCommand(command.Append, done))
		if o := <-done; o.Code != want {
			t.Errorf("%d ms later: %v", later, o.Code)
		}
	}
}

// A session comes back with its principal, and its header as it was.
func TestSessionsKeepTheirPrincipal(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	c, box := dial("ada"), wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	init := append(codec.AppendU32([]byte{1, 0, 0, 0}, uint32(n.NowMillis()/60_000+9)), make([]byte, 1200)...)
	answer[*wire.SessionPutReply](c, &wire.SessionPut{Mailbox: box, Inits: [][]byte{init}})
	get := &wire.SessionGet{Mailbox: box, IDs: [][16]byte{wire.SessionID(box.ID, init)}}
	r := answer[*wire.SessionGetReply](c, get)
	if o := wire.OriginOf(r.Options); o.Principal != "ada" || !bytes.Equal(r.Items[0].Init, init) {
		t.Errorf("a header of %d bytes from %q", len(r.Items[0].Init), o.Principal)
	}
}
