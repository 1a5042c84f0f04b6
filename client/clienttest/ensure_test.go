package clienttest_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
)

func TestEnsureMailboxes(t *testing.T) {
	t.Parallel()
	cluster, ctx := clienttest.Start(t), t.Context()
	billing, shop := cluster.Client("billing"), cluster.Client("shop")
	sure(shop.CreateMailbox(ctx, "taken"))
	var specs []client.MailboxSpec
	for i := range 20 {
		specs = append(specs, client.MailboxSpec{Name: fmt.Sprint("billing.", i)})
	}
	long, lease := []client.Setting{client.TTLSetting(60 * 24 * time.Hour)}, client.LeaseSetting(time.Hour)
	specs[1].Policy, specs[2].Settings = envelope.PolicySigned, long
	specs[3].Settings = []client.Setting{client.KeysSetting(false)}

	// Two processes start at once. Each mailbox is created by one of them, and no keys are left over.
	var mine, theirs []client.Ensured
	var both sync.WaitGroup
	second := cluster.Client("billing")
	both.Go(func() { mine = sure(billing.EnsureMailboxes(ctx, specs...)) })
	both.Go(func() { theirs = sure(second.EnsureMailboxes(ctx, specs...)) })
	both.Wait()
	for i, r := range mine {
		if o := theirs[i]; r.Name != specs[i].Name || r.ID != o.ID || r.Created == o.Created || r.Changed || o.Changed {
			t.Errorf("%+v and %+v", r, o)
		}
	}
	dir := filepath.Join(filepath.Dir(cluster.Context), "id", "billing")
	if files := sure(filepath.Glob(filepath.Join(dir, "keyring", "*.keys"))); len(files) != len(specs) {
		t.Errorf("%d keyrings", len(files))
	}

	// After a crash, a host with nothing but the identity reads them, unless the keys were to stay with the owner.
	cluster.Restart()
	o := client.FromContext(cluster.Context).As("billing")
	o.KeyStore = sure(client.OpenKeyStore(filepath.Join(t.TempDir(), "keys")))
	elsewhere := sure(client.Connect(ctx, o))
	defer elsewhere.Close()
	for i, receiver := range []*client.Client{elsewhere, elsewhere, elsewhere, billing} {
		name := specs[i].Name
		sure(shop.Send(ctx, name, []byte(name)))
		if got := sure(receiver.Receive(ctx, name)); len(got) != 1 || string(got[0].Body) != name {
			t.Errorf("%s has %v", name, got)
		}
		if box := sure(billing.ShowMailbox(ctx, name)); box.RecordVersion != 1 {
			t.Errorf("receiving has published version %d", box.RecordVersion)
		}
	}
	if _, err := elsewhere.Receive(ctx, specs[3].Name); err == nil {
		t.Error("keys that were to stay have left")
	}

	sure(billing.CreateMailbox(ctx, "bare", client.NoKeys()))
	results, err := billing.EnsureMailboxes(ctx, []client.MailboxSpec{
		specs[2], {Name: "new"}, {Name: "bare"}, {Name: "billing.4", Settings: []client.Setting{lease}},
		{Name: "taken"}, {Name: "No Name"}, {Name: "billing.5", Settings: long, MustBeNew: true},
		{Name: "billing.6", Policy: envelope.PolicySigned},
		{Name: "short", Settings: []client.Setting{client.TTLSetting(time.Second)}},
	}...)
	var got []string
	for _, r := range results {
		if e, failed := errors.AsType[*client.Error](r.Err); failed {
			got = append(got, string(e.Code))
		} else {
			got = append(got, fmt.Sprint(r.Created, r.Changed))
		}
	}
	if err != results[4].Err || !slices.Equal(got, []string{"false false", "true false", "false true", "false true",
		"exists", "bad_request", "exists", "precondition_failed", "bad_request"}) {
		t.Errorf("%q, %v", got, err)
	}
	sure(shop.Send(ctx, "bare", nil))
	if !slices.Contains(sure(billing.ShowMailbox(ctx, "billing.4")).Settings, lease) {
		t.Error("a setting was not changed")
	}
	pins := sure(client.OpenPins(filepath.Join(dir, "pins.toml")))
	defer pins.Sync() // otherwise a timer writes the new pin while the directory is being removed
	if pins.CheckOwner("new", "shop") == nil || pins.CheckOwner("taken", "billing") != nil {
		t.Error("its own mailbox is not pinned, or a stranger's is")
	}
}
