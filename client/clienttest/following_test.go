package clienttest_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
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
	ann, sam := annAndSam(t, client.SignedReceiptsSetting(true))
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

func TestSenderReportsAMovedOwnerOnce(t *testing.T) {
	ann, sam := annAndSam(t)
	ctx, bob := t.Context(), serviceOf(t, ann.cluster, "bob")
	sam.Close()
	var log bytes.Buffer
	var events []string
	o := sam.cluster.Identity("sam")
	o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	o.OnEvent = func(e client.Event) {
		if e.Kind == client.EventNewOwner || e.Kind == client.EventNewKey {
			events = append(events, fmt.Sprint(e.Kind, " ", e.Mailbox, " ", e.FormerName, " ", e.Name))
		}
	}
	sam.Client = sam.cluster.Connect(o)
	sam.send("to ann")
	sure(0, ann.DeleteMailbox(ctx, "box"))
	box := sure(bob.CreateMailbox(ctx, "box"))
	if _, err := sam.Send(ctx, "box", []byte("refused")); err == nil {
		t.Fatal("the sender needs no newer title")
	}
	bob.putStatements(ca.Encode(sure(bob.organisation().SignTitle("bob", "box", 0))))
	sam.send("to bob")
	sam.send("to bob again")
	sam.Close()
	if fmt.Sprint(events) != "[new_owner box ann bob]" {
		t.Errorf("the events are %q", events)
	}
	want := fmt.Sprintf("mailbox_id=%x former_owner=ann owner=bob", box.ID[:])
	if strings.Count(log.String(), want) != 1 || strings.Contains(log.String(), "=box") {
		t.Errorf("the log has %s", &log)
	}
}

func TestSenderWithAnExpiredNameWarnsAndSends(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		ann, sam := startAnnAndSam(t)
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
