package server

import (
	"testing"

	"github.com/sealmq/sealmq/wire"
)

func TestLabelsNeedAKeyRecord(t *testing.T) {
	n := newFakeNode(t)
	_, dial := serve(t, n)
	box := wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: n.newBox(t, "ada", "a.box")}
	owner, get, put := dial("ada"), &wire.LabelsGet{Name: "a.box"}, &wire.LabelsPut{Mailbox: box, Labels: []byte{1}}
	if reply := answer[*wire.LabelsReply](owner, get); reply.ID != box.ID || len(reply.Labels) > 0 {
		t.Errorf("a new mailbox has %+v", reply)
	}
	if f := answer[*wire.Failure](owner, put); f.Code != wire.CodePreconditionFailed {
		t.Errorf("labels without a key record: %v", f.Code)
	}
}
