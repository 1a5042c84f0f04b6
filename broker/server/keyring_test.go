package server

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// Only the owner gets the keys that a mailbox keeps, puts them there, and decides whether it keeps any.
func TestKeyringIsForTheOwner(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	n.control.apply(t, &machine.GrantAdd{
		Principal: "operator/eve", ID: [8]byte{1}, Subject: "bob", Actions: machine.AllActions, Resource: ">",
	})
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	owner, other := dial("ada"), dial("bob")
	set := &wire.MailboxSet{Name: "a.box", ID: box.ID, Settings: []wire.SettingValue{
		{Setting: wire.SettingKeys, Value: wire.KeysCluster},
	}}
	put := &wire.KeyringPut{Mailbox: box, Version: 1, Keyring: []byte("sealed")}
	if f := answer[*wire.Failure](owner, put); f.Code != wire.CodePreconditionFailed {
		t.Errorf("a mailbox that is not set to keep keys: %v", f.Code)
	}
	for _, m := range []wire.Message{set, put, &wire.KeyringGet{Mailbox: box}} {
		if f := answer[*wire.Failure](other, m); f.Code != wire.CodePermissionDenied {
			t.Errorf("%v by another one: %v", m.Type(), f.Code)
		}
	}
	answer[*wire.Done](owner, set)
	if r := answer[*wire.KeyringReply](owner, &wire.KeyringGet{Mailbox: box}); r.Version != 0 {
		t.Errorf("at first it has version %d", r.Version)
	}
	answer[*wire.Done](owner, put)
	second := &wire.KeyringPut{Mailbox: box, Version: 1, Keyring: []byte("other")}
	if f := answer[*wire.Failure](owner, second); f.Code != wire.CodePreconditionFailed {
		t.Errorf("a second version 1: %v", f.Code)
	}
	if r := answer[*wire.KeyringReply](owner, &wire.KeyringGet{Mailbox: box}); r.Version != 1 ||
		string(r.Keyring) != "sealed" {
		t.Errorf("then it has version %d, %q", r.Version, r.Keyring)
	}
	if r := answer[*wire.ResolveReply](owner, &wire.Resolve{Name: "a.box"}); r.Keys() != wire.KeysCluster {
		t.Errorf("senders and receivers are told %d", r.Keys())
	}
}
