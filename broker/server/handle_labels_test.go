package server

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

func TestLabelsWaitForTheUpgrade(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	n.control.apply(t, &machine.GrantAdd{
		Principal: "operator/eve", ID: [8]byte{1}, Subject: "ada", Actions: machine.ActionSend, Resource: "missing",
	})
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	owner, get, put := dial("ada"), &wire.LabelsGet{Name: "a.box"}, &wire.LabelsPut{Mailbox: box, Labels: []byte{1}}
	if reply := answer[*wire.LabelsReply](owner, get); reply.ID != box.ID || len(reply.Labels) > 0 {
		t.Errorf("a new cluster replies %+v", reply)
	}
	n.mail.apply(t, &machine.Raise{Level: 3})
	for _, m := range []wire.Message{get, put, &wire.LabelsGet{Name: "missing"}} {
		if f := answer[*wire.Failure](owner, m); f.Code != wire.CodeUnsupported {
			t.Errorf("%v at level 3: %v", m.Type(), f.Code)
		}
	}
	n.mail.apply(t, &machine.Raise{Level: machine.LevelLabels})
	answer[*wire.LabelsReply](owner, get)
	if f := answer[*wire.Failure](owner, put); f.Code != wire.CodePreconditionFailed {
		t.Errorf("labels without a key record: %v", f.Code)
	}
}
