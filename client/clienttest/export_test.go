package clienttest_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A move between two real clusters, of a mailbox with holes, many sessions and the largest bodies.
func TestMoveBetweenClusters(t *testing.T) {
	ctx, old, fresh := t.Context(), clienttest.Start(t), clienttest.Start(t)
	owner := old.Client("billing")
	sure(owner.CreateMailbox(ctx, "billing", client.Signed(), client.With(client.LifeSetting(60*24*time.Hour))))
	var want [][]byte
	for range 70 {
		shop := old.Client("shop")
		for range 9 {
			body := fmt.Append(nil, "order ", len(want))
			if len(want) == 601 || len(want) == 620 {
				body = make([]byte, 1<<20)
				rand.Read(body)
			}
			sure(shop.Send(ctx, "billing", body))
			want = append(want, body)
		}
		shop.Close()
	}
	held := sure(owner.Receive(ctx, "billing", client.Max(300), client.Lease(time.Hour)))
	for i, m := range slices.Backward(held) {
		if i%7 == 0 {
			sure(0, m.Ack(ctx))
			want = slices.Delete(want, i, i+1)
		}
	}
	before := sure(owner.ShowMailbox(ctx, "billing"))
	var file bytes.Buffer
	sure(owner.Export(ctx, &file, client.TransferOptions{}))
	if after := sure(owner.ShowMailbox(ctx, "billing")); after.Ready != before.Ready || after.Leased != before.Leased {
		t.Fatalf("an export made %+v of %+v", after, before)
	}

	fresh.Client("billing")
	o := client.FromContext(fresh.Context).As("billing")
	dir := sure(client.LoadContext(old.Context)).IdentityDir("billing")
	o.Identity = sure(client.ReadIdentity(filepath.Join(dir, "identity.key")))
	moved := sure(client.Connect(ctx, o))
	defer moved.Close()
	_, err := moved.Import(ctx, bytes.NewReader(file.Bytes()[:file.Len()-1]), client.TransferOptions{})
	if made, _ := client.Collect(moved.Mailboxes(ctx, client.MailboxFilter{})); err == nil || len(made) > 0 {
		t.Fatalf("a cut export: %v, and %d mailboxes", err, len(made))
	}
	interrupted, interrupt := context.WithCancel(ctx)
	defer interrupt()
	first, err := moved.Import(interrupted, bytes.NewReader(file.Bytes()), client.TransferOptions{
		Progress: func(t client.Transfer) {
			if t.Messages > 0 {
				interrupt()
			}
		}})
	if !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	fresh.Restart()
	rest := sure(moved.Import(ctx, bytes.NewReader(file.Bytes()), client.TransferOptions{}))[0]
	if rest.Messages == 0 || rest.Present != first[0].Messages || int(rest.Present+rest.Messages) != len(want) {
		t.Fatalf("%+v, then %+v, of %d", first, rest, len(want))
	}
	now := sure(moved.ShowMailbox(ctx, "billing"))
	if int(now.Ready) != len(want) || !slices.Equal(now.Settings, before.Settings) {
		t.Fatalf("%+v has become %+v", before, now)
	}
	for n := 0; n < len(want); {
		for _, m := range sure(moved.Receive(ctx, "billing", client.Max(100), client.Lease(time.Hour))) {
			if !bytes.Equal(m.Body, want[n]) || m.SenderKey != held[0].SenderKey ||
				(m.Attempt == 2) != (n < int(before.Leased)) {
				t.Fatalf("message %d is %.20q from %s, attempt %d", n, m.Body, m.Sender, m.Attempt)
			}
			n++
		}
	}
}
