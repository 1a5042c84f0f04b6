package clienttest_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
)

// Nodes tell a sender that has lost its last right that the mailbox is gone. Its program must hear what it lacks.
func TestSenderLosesItsGrant(t *testing.T) {
	ctx := t.Context()
	cluster := clienttest.Start(t)
	shop, operator := cluster.Client("shop"), cluster.Client("admin")
	_, created := cluster.Client("billing").CreateMailbox(ctx, "billing")
	_, sent := shop.Send(ctx, "billing", []byte("first"))
	grants, listed := client.Collect(admin.New(operator).Grants(ctx, admin.GrantFilter{Subject: "shop"}))
	if err := errors.Join(created, sent, listed); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.New(operator).RemoveGrant(ctx, grants[0].ID); err != nil {
		t.Fatal(err)
	}
	_, err := shop.Send(ctx, "billing", []byte("second"))
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != client.CodePermissionDenied ||
		e.Outcome != client.Definite || !strings.HasSuffix(e.Hint, "grant add shop send billing") {
		t.Errorf("without the grant: %v", err)
	}
	spec := admin.GrantSpec{Subject: "shop", Actions: "send", Resource: "billing"}
	if _, _, err := admin.New(operator).EnsureGrant(ctx, spec); err != nil {
		t.Fatal(err)
	}
	if _, err := shop.Send(ctx, "billing", []byte("third")); err != nil {
		t.Errorf("after following the hint: %v", err)
	}
}
