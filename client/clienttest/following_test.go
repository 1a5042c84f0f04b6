package clienttest_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// The rules themselves have vectors in client/internal/names. These tests show that running clients apply them.

func TestRunningSenderFollowsANewerTitle(t *testing.T) {
	ann, sam := enforcing(t, client.SignedReceiptsSetting(true))
	ctx, bob := t.Context(), serviceOf(t, ann.cluster, "bob")
	sure(sam.CreateMailbox(ctx, "receipts", client.With(client.OpensSetting(client.OpensReceipts))))
	sam.send("to ann", client.ReceiptTo("receipts"))
	ann.gets("to ann")
	for sure(sam.ShowMailbox(ctx, "receipts")).Ready == 0 {
		time.Sleep(5 * time.Millisecond)
	}
	sure(0, ann.DeleteMailbox(ctx, "box"))
	sure(bob.CreateMailbox(ctx, "box"))

	_, err := sam.Send(ctx, "box", []byte("refused"))
	if !errors.As(err, new(*client.OwnerChangedError)) || !strings.Contains(err.Error(), "sealmq org title bob box") {
		t.Fatalf("with a title for all mailboxes: %v", err)
	}
	bob.putStatements(ca.Encode(sure(bob.organisation().SignTitle("bob", "box", 0))))
	sam.send("to bob")
	bob.gets("to bob")
	if sam.receipts(1)[0].Proof == nil {
		t.Fatal("the former owner's receipt has no proof")
	}
}

func TestSenderWithAnExpiredNameWarnsAndSends(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		ann, sam := startEnforcing(t)
		signFor := func(lifetime time.Duration) {
			sam.putStatements(ca.Encode(sure(sam.organisation().SignName("sam", sam.id().PublicKey(), lifetime))))
		}
		signFor(time.Minute)
		time.Sleep(6 * time.Minute)
		sam.Close()
		o, warnings := sam.cluster.Identity("sam"), make(chan error, 100)
		o.OnEvent = func(e client.Event) {
			if e.Kind == client.EventWarning && strings.Contains(e.Err.Error(), "signed name expired") {
				warnings <- e.Err
			}
		}
		sam.Client = sam.cluster.Connect(o)
		sam.send("while expired")
		signFor(time.Hour)
		ann.gets("while expired")
		if len(warnings) != 1 {
			t.Errorf("%d warnings, want 1", len(warnings))
		}
	})
}
