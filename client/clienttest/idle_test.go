package clienttest_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// A portal has a mailbox for each patient, and nobody reads them.
func TestConnectedOwnerKeepsItsMailboxesOpen(t *testing.T) {
	t.Parallel()
	cluster, ctx := clienttest.StartWith(t, clienttest.Options{Nodes: 1}), t.Context()
	portal, lab := cluster.Client("portal"), cluster.Client("lab")
	cluster.Grant("portal", "manage", "patient.>")
	cluster.Grant("lab", "send", "patient.>")
	must := func(_ any, err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}

	// Another host has created the mailboxes between those of this client, and has stopped.
	other := cluster.Connect(cluster.Identity("portal"))
	var theirs []client.MailboxSpec
	for i := range 40 {
		theirs = append(theirs, client.MailboxSpec{Name: fmt.Sprint("patient.a", i), ShortKeysByDefault: true})
	}
	must(other.EnsureMailboxes(ctx, theirs...))
	must(nil, other.Close())
	must(portal.EnsureMailboxes(ctx, client.MailboxSpec{Name: "patient.a"}, client.MailboxSpec{Name: "patient.a9"}))
	for _, name := range []string{"patient.b", "patient.deleted", "patient.z"} {
		must(portal.CreateMailbox(ctx, name, client.With(client.KeysLastSetting(false))))
	}
	must(nil, cluster.Admin().DeleteMailbox(ctx, "patient.deleted"))

	for range 4 {
		cluster.Advance(10 * day)
	}
	for _, name := range []string{"patient.a", "patient.a9", "patient.b", "patient.z"} {
		must(lab.Send(ctx, name, []byte("result")))
		if got, err := portal.Receive(ctx, name); len(got) != 1 {
			t.Errorf("%s has %d messages: %v", name, len(got), err)
		}
	}
	if _, err := lab.Send(ctx, "patient.a1", nil); !errors.Is(err, client.CodeNoKey) {
		t.Errorf("a mailbox without a connected owner: %v", err)
	}
}
