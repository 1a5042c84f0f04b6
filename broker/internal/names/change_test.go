package names

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// wantRefusal fails the test unless an author's upload of statements is refused with a code.
func (n *fakeCluster) wantRefusal(code wire.Code, author string, all ...*org.Statement) {
	n.t.Helper()
	_, err := n.service.Statements.PrepareChange(author, all, false)
	if refused, ok := errors.AsType[*Refusal](err); !ok || refused.Code != code {
		n.t.Errorf("the upload returns %v, want %v", err, code)
	}
}

func TestAlteredStatementIsRefused(t *testing.T) {
	n := newFakeCluster(t)
	altered := n.sign(org.Statement{Kind: org.Name, Subject: "sam"})
	altered.Key[0]++
	n.wantRefusal(wire.CodeBadRequest, "operator/eve", altered)
}

func TestRenewalReplacesItsStatementWithoutAnEvent(t *testing.T) {
	n := newFakeCluster(t)
	first := n.sign(org.Statement{Kind: org.Name, Subject: "sam"})
	n.Ahead.Add(time.Hour.Milliseconds())
	renewed := n.sign(*first)
	for i, tt := range []struct {
		statement     *org.Statement
		items, events int
	}{{first, 1, 1}, {first, 0, 0}, {renewed, 2, 0}, {first, 0, 0}} {
		change := n.prepare(tt.statement, false)
		if len(change.Command.Items) != tt.items || len(change.Events) != tt.events {
			t.Errorf("upload %d has %d items and %d events", i, len(change.Command.Items), len(change.Events))
		}
		n.commitChange(change)
	}
}

func TestWithdrawalCoversRenewalsButNoNewTitle(t *testing.T) {
	n := newFakeCluster(t)
	wantShown := func(when string, wantCurrent, wantPast int) {
		t.Helper()
		if current, past := n.countShown("sam", "orders"); current != wantCurrent || past != wantPast {
			t.Errorf("%s, a lookup shows %d current and %d past titles", when, current, past)
		}
	}
	title := n.sign(org.Statement{Kind: org.Title, Subject: "sam", Resource: "orders"})
	upload := n.prepare(title, false)
	n.commitChange(upload)
	wantShown("after the upload", 1, 0)
	n.commitChange(n.prepare(title, true))
	wantShown("after the withdrawal", 0, 1)

	n.Ahead.Add(time.Hour.Milliseconds())
	renewed := n.sign(*title)
	if change := n.prepare(renewed, false); change.Refused[renewed] == 0 || len(change.Command.Items) > 0 {
		t.Error("a renewal of the withdrawn title is taken")
	}
	n.commitChange(upload) // An upload at the moment of the withdrawal can leave its row.
	if current, _ := n.countShown("sam", "orders"); current != 0 {
		t.Error("the row of a withdrawn title is shown")
	}
	n.commitChange(n.prepare(n.sign(org.Statement{Kind: org.Title, Subject: "sam", Resource: "orders"}), false))
	wantShown("after the title was given anew", 1, 0)
}

func TestServiceLeavesRoomForItsOrganisation(t *testing.T) {
	n := newFakeCluster(t)
	var all []*org.Statement
	for i := range maxOwnStatements + 1 {
		all = append(all, n.sign(org.Statement{Kind: org.Title, Subject: "sam", Resource: fmt.Sprint("box", i)}))
	}
	n.wantRefusal(wire.CodeFull, "sam", all...)
	_, err := n.service.Statements.PrepareChange("sam", all[1:], false)
	n.must(err)
	_, err = n.service.Statements.PrepareChange("operator/eve", all, false)
	n.must(err)
}

func TestRevokedKeyKeepsOnlyAPastName(t *testing.T) {
	n := newFakeCluster(t)
	name := org.Statement{Kind: org.Name, Subject: "sam", Key: [32]byte{1}}
	n.commitChange(n.prepare(n.sign(name), false))
	n.MustCommit(&machine.KeyRevoke{Principal: "operator/eve", Revocation: storage.Revocation{
		Subject: "sam", Kind: storage.IdentityKey, Key: name.Key, TimeMillis: n.NowMillis(),
		LastMailMillis: n.NowMillis(),
	}})
	if current, past := n.countShown("sam", "orders"); current != 0 || past != 1 {
		t.Errorf("a lookup shows %d current and %d past names", current, past)
	}
	troubles, err := n.service.NewCheck().FindTroubles(&storage.Mailbox{Owner: "sam", Identity: name.Key})
	if troubles != wire.TroubleUnsigned {
		t.Errorf("a mailbox with the key has the troubles %v: %v", troubles, err)
	}
	n.Ahead.Add(time.Hour.Milliseconds())
	n.wantRefusal(wire.CodeBadRequest, "operator/eve", n.sign(name))
}
