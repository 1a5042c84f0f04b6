package clienttest_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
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
	sure(owner.CreateMailbox(ctx, "billing", client.Signed(), client.With(client.TTLSetting(60*24*time.Hour))))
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
	o.Pins = sure(client.OpenPins(filepath.Join(dir, "pins.toml"))) // The new organisation never signs shop.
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

// during is a part of a stream that has no bytes, and does something.
type during func()

func (do during) Read([]byte) (int, error) { do(); return 0, io.EOF }

// awaitPieces waits until the mailbox "box" has so many pieces.
func awaitPieces(c *client.Client, pieces uint64) {
	ctx, stop := context.WithTimeout(context.Background(), time.Minute)
	defer stop()
	for sure(c.ShowMailbox(ctx, "box")).Pieces < pieces {
		time.Sleep(10 * time.Millisecond)
	}
}

// move has the owner of the mailbox "box" in two clusters.
type move struct {
	ctx         context.Context
	old, fresh  *clienttest.Cluster
	from, owner *client.Client
}

func newMove(t *testing.T, settings ...client.Setting) *move {
	m := &move{ctx: t.Context(), old: startInMemory(t), fresh: startInMemory(t)}
	m.from = m.old.Client("ann")
	sure(m.from.CreateMailbox(m.ctx, "box", client.With(settings...)))
	m.owner = m.connectOwner(m.fresh)
	return m
}

// connectOwner connects to another cluster with the owner's identity key.
func (m *move) connectOwner(to *clienttest.Cluster) *client.Client {
	o, dir := to.Identity("ann"), sure(client.LoadContext(m.old.Context)).IdentityDir("ann")
	o.Identity = sure(client.ReadIdentity(filepath.Join(dir, "identity.key")))
	return to.Connect(o)
}

func (m *move) export() *bytes.Reader {
	var file bytes.Buffer
	sure(m.from.Export(m.ctx, &file, client.TransferOptions{}))
	return bytes.NewReader(file.Bytes())
}

func TestUploadBetweenExports(t *testing.T) {
	m := newMove(t, client.OpensSetting(client.OpensLarge))
	body := make([]byte, 5<<19)
	rand.Read(body)
	const half = 3 << 19
	sure(m.from.SendReader(m.ctx, "box", io.MultiReader(bytes.NewReader(body[:half]), during(func() {
		awaitPieces(m.from, 1)
		sure(m.from.Send(m.ctx, "box", []byte("small")))
		sure(m.owner.Import(m.ctx, m.export(), client.TransferOptions{}))
	}), bytes.NewReader(body[half:]))))
	m.old.Advance(72 * time.Hour)
	m.fresh.Advance(72 * time.Hour)
	second := m.export()
	if got := sure(m.owner.Import(m.ctx, second, client.TransferOptions{}))[0]; got.Messages != 1 || got.Present != 1 {
		t.Fatalf("%+v", got)
	}
	for _, want := range [][]byte{[]byte("small"), body} {
		got := sure(m.owner.Receive(m.ctx, "box", client.Max(1), client.Large(), client.Wait(time.Minute)))[0]
		r := got.Open(m.ctx)
		if read, err := io.ReadAll(r); err != nil || !bytes.Equal(read, want) {
			t.Fatalf("%d bytes of %d: %v", len(read), len(want), err)
		}
		sure(r.Close(), got.Ack(m.ctx))
	}
	sure(m.owner.Import(m.ctx, second, client.TransferOptions{}))
	if left := sure(m.owner.ShowMailbox(m.ctx, "box")); left.Bytes > 0 {
		t.Errorf("another import has left %+v", left)
	}
}

// An imported session belongs to no sender, so a sender that still has it must open another.
func TestSenderOutlastsAnImport(t *testing.T) {
	m := newMove(t)
	sam := m.old.Client("sam")
	sure(sam.Send(m.ctx, "box", []byte("before")))
	export := m.export()
	sure(0, m.from.DeleteMailbox(m.ctx, "box"))
	sure(m.from.Import(m.ctx, export, client.TransferOptions{}))
	if _, err := sam.Send(m.ctx, "box", []byte("after")); err != nil {
		t.Fatal(err)
	}
}

func TestImportKeepsAPassedKeyOpen(t *testing.T) {
	m := newMove(t, client.ContinueOnDeadSetting(true))
	for range 2 {
		sure(m.from.Send(m.ctx, "box", nil, client.OrderKey("k")))
	}
	sure(0, sure(m.from.Receive(m.ctx, "box"))[0].Nack(m.ctx, client.Final()))
	sure(m.from.SetMailbox(m.ctx, "box", client.ContinueOnDeadSetting(false)))
	sure(m.owner.Import(m.ctx, m.export(), client.TransferOptions{}))
	if got := sure(m.owner.ShowMailbox(m.ctx, "box")); got.Ready != 1 || got.Dead != 1 || got.HeldKeys != 0 {
		t.Errorf("the imported mailbox is %+v", got)
	}
}

func TestImportNamesRequeuedDeadLetters(t *testing.T) {
	m := newMove(t)
	for _, key := range []string{"stays", "requeued"} {
		sure(m.from.Send(m.ctx, "box", nil, client.OrderKey(key)))
		sure(0, sure(m.from.Receive(m.ctx, "box"))[0].Nack(m.ctx, client.Final()))
	}
	var unmatched []uint64
	o := client.TransferOptions{UnmatchedDead: func(_ string, seq uint64) { unmatched = append(unmatched, seq) }}
	sure(m.owner.Import(m.ctx, m.export(), o))
	sure(m.from.Requeue(m.ctx, "box", 2))
	sure(0, sure(m.from.Receive(m.ctx, "box"))[0].Ack(m.ctx))
	sure(m.owner.Import(m.ctx, m.export(), o))
	if !slices.Equal(unmatched, []uint64{2}) {
		t.Errorf("unmatched are %v", unmatched)
	}
}

func TestImportNamesCancelledMessages(t *testing.T) {
	m := newMove(t)
	for _, hours := range []time.Duration{1, 1, 1, 2, 3} {
		due := m.old.Now().Truncate(24 * time.Hour).Add((48 + hours) * time.Hour)
		sure(m.from.Send(m.ctx, "box", []byte("reminder"), client.At(due)))
	}
	var unmatched []uint64
	o := client.TransferOptions{Unmatched: func(_ string, seq uint64) { unmatched = append(unmatched, seq) }}
	sure(m.owner.Import(m.ctx, m.export(), o))
	sure(m.from.CancelScheduled(m.ctx, "box", 2, 4))
	sure(m.owner.Import(m.ctx, m.export(), o))
	if left := sure(m.owner.ShowMailbox(m.ctx, "box")).Parked; !slices.Equal(unmatched, []uint64{2, 4}) || left != 5 {
		t.Errorf("unmatched are %v, and %d messages are scheduled", unmatched, left)
	}
}

// Each import into the cluster of the export publishes a new key record. Its version must not be one that the deleted
// mailbox had, or the clients that have seen that one would refuse the mailbox for as long as they run.
func TestImportTwiceWithinMinutes(t *testing.T) {
	ctx, cluster := t.Context(), startInMemory(t)
	owner, sender := cluster.Client("ann"), cluster.Client("sam")
	sure(owner.CreateMailbox(ctx, "box"))
	var file bytes.Buffer
	sure(owner.Export(ctx, &file, client.TransferOptions{}))
	var former uint64
	for range 2 {
		cluster.Advance(2 * time.Minute)
		sure(0, owner.DeleteMailbox(ctx, "box"))
		sure(owner.Import(ctx, bytes.NewReader(file.Bytes()), client.TransferOptions{}))
		version := sure(owner.ShowMailbox(ctx, "box")).RecordVersion
		if version <= former {
			t.Fatalf("the import has published version %d after version %d", version, former)
		}
		former = version
		sure(sender.Send(ctx, "box", []byte("order")))
		if got := sure(owner.Receive(ctx, "box", client.Wait(time.Minute))); len(got) != 1 {
			t.Fatalf("the owner has received %d messages", len(got))
		}
	}
}
