package server

import (
	"fmt"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// Every item has its own result, also when the request is served in pieces beside messages, and when it is repeated.
func TestEnsureAnswersEachItem(t *testing.T) {
	n := newFakeNode(t)
	s, dial := serve(t, n)
	n.control.apply(t, &machine.GrantAdd{
		Principal: "operator/eve", ID: [8]byte{1}, Subject: "ada", Actions: machine.ActionManage, Resource: "a.>",
	})
	var m wire.MailboxEnsure
	for i := range byte(2*createPiece + 1) {
		m.Items = append(m.Items, wire.MailboxWanted{Name: fmt.Sprint("a.", i), ID: [16]byte{9, i}, Record: []byte{i}})
	}
	ada := dial("ada")
	n.newBox(t, "bob", "a.1")
	m.Items[2].Name = "b.2"
	m.Items[3].Keyring = []byte("unwanted")
	m.Items[17].Settings = []wire.SettingValue{{Setting: wire.SettingLease, Value: 1}}
	m.Items[18].Settings = []wire.SettingValue{{Setting: wire.SettingLife, Value: machine.MaxLongTTLMillis}}
	m.Items[19] = wire.MailboxWanted{Name: "a.19"}
	want := map[int]wire.Code{
		1: wire.CodeExists, 2: wire.CodePermissionDenied, 3: wire.CodeBadRequest, 17: wire.CodeBadRequest,
		18: wire.CodeBadRequest, 19: wire.CodeNotFound,
	}
	s.traffic.markActive()
	for range 2 {
		for i, r := range answer[*wire.MailboxEnsureReply](ada, &m).Items {
			if r.Code != want[i] {
				t.Errorf("item %d: %+v", i, r)
			} else if r.Code != wire.CodeOK {
				continue
			}
			if got := answer[*wire.ResolveReply](ada, &wire.Resolve{Name: m.Items[i].Name}); int(got.Record[0]) != i {
				t.Errorf("item %d has the record %v", i, got.Record)
			}
		}
	}
	if got := n.mail.Mailboxes(); got != 1+len(m.Items)-len(want) {
		t.Errorf("there are %d mailboxes", got)
	}
}
