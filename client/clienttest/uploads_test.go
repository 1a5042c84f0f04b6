package clienttest_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func TestUnfinishedUploads(t *testing.T) {
	ctx, cluster := t.Context(), clienttest.Start(t)
	ann := cluster.Client("ann")
	sure(ann.CreateMailbox(ctx, "box",
		client.With(client.OpensSetting(client.OpensLarge), client.MaxBytesSetting(7<<18))))
	body := make([]byte, 3<<19)
	rand.Read(body)
	list := func() []client.UnfinishedUpload {
		return sure(client.Collect(ann.UnfinishedUploads(ctx, client.UploadFilter{Mailbox: "box"})))
	}
	// send sends the body, and calls meanwhile when its first piece is stored.
	send := func(meanwhile func(), end error) error {
		_, err := ann.SendReader(ctx, "box", io.MultiReader(bytes.NewReader(body), during(func() {
			awaitPieces(ann, 1)
			meanwhile()
		}), iotest.ErrReader(end)), client.Key("monday"))
		return err
	}

	err := send(func() {
		if all := list(); len(all) != 1 || all[0].Pieces != 1 || sure(ann.DiscardUploads(ctx, "box", all[0].Seq)) != 1 {
			t.Errorf("not listed or not discarded: %+v", all)
		}
	}, io.EOF)
	if left := sure(ann.ShowMailbox(ctx, "box")); !errors.Is(err, client.CodePreconditionFailed) || left.Bytes > 0 {
		t.Fatalf("a send whose upload was discarded: %v, and %+v", err, left)
	}

	if err := send(func() {}, io.ErrUnexpectedEOF); err == nil || len(list()) != 1 {
		t.Fatalf("an interrupted send: %v, and %+v", err, list())
	}
	// A send that timed out instead could still be on its way, and take the room below.
	_, err = ann.SendReader(ctx, "box", bytes.NewReader(body[:1<<20]), client.FailFast())
	if e, ok := errors.AsType[*client.Error](err); !ok || !strings.Contains(e.Hint, "sealmq upload ls box") {
		t.Fatalf("a send that lacks the room: %v", err)
	}
	cluster.Advance(5 * time.Minute)
	sure(ann.Send(ctx, "box", body[:1<<20]))
	if all := list(); len(all) > 0 {
		t.Fatalf("%+v has not given way", all)
	}
	sure(0, sure(ann.Receive(ctx, "box", client.Wait(time.Minute)))[0].Ack(ctx))

	if sent := sure(ann.SendReader(ctx, "box", bytes.NewReader(body), client.Key("monday"))); sent.Resumed != 0 {
		t.Fatalf("resumed: %+v", sent)
	}
	r := sure(ann.Receive(ctx, "box", client.Large(), client.Wait(time.Minute)))[0].Open(ctx)
	defer r.Close()
	if !bytes.Equal(sure(io.ReadAll(r)), body) {
		t.Error("another body has arrived")
	}
}
