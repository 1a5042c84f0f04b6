package clienttest_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/wire"
)

// tellingAnn has ann own "box", and sam own "told", which accepts the cluster's receipts.
func tellingAnn(t *testing.T, cluster *clienttest.Cluster, settings ...client.Setting) (ann, sam *service) {
	ann, sam = serviceOf(t, cluster, "ann"), serviceOf(t, cluster, "sam")
	sure(ann.CreateMailbox(t.Context(), "box", client.With(settings...)))
	sure(sam.CreateMailbox(t.Context(), "told",
		client.With(client.OpensSetting(client.OpensReceipts), client.KeysSetting(false))))
	return ann, sam
}

func (s *service) asks(body string, opts ...client.SendOption) client.MessageID {
	return sure(s.Send(s.t.Context(), "box", []byte(body), append(opts, client.ReceiptTo("told"))...)).ID
}

// isTold receives receipts until none comes for a while, and compares their outcomes with want.
func (s *service) isTold(want ...string) {
	s.t.Helper()
	var got []string
	for {
		receipts := sure(s.ReceiveReceipts(s.t.Context(), "told", client.Max(100), client.Wait(10*time.Second)))
		if len(receipts) == 0 {
			break
		}
		for _, r := range receipts {
			got = append(got, string(r.Outcome)+map[bool]string{true: " signed"}[r.Proof != nil])
			sure(0, r.Ack(s.t.Context()))
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.t.Fatalf("the receipts are %q, want %q", got, want)
	}
}

// A message gets one receipt, whatever else it uses, and the end of its retention is no second outcome.
func TestOtherFeaturesEndWithOneReceipt(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := tellingAnn(t, cluster, client.KeepSetting(time.Hour), client.OpensSetting(client.OpensLarge))
		sam.asks("kept", client.Key("once"))
		sam.asks("kept", client.Key("once"))
		ann.gets("kept")
		sam.isTold("acknowledged")

		sure(sam.CancelSent(ctx, "box", sam.asks("later", client.After(time.Hour))))
		sam.isTold("removed")

		sam.asks("purged")
		sure(ann.PurgeMailbox(ctx, "box", client.PurgeOptions{})) // It also removes the retained message.
		sam.isTold("removed")

		sam.asks("deleted")
		for m, err := range ann.Peek(ctx, client.PeekFilter{Mailbox: "box"}) {
			sure(ann.DeleteMessages(ctx, "box", []uint64{sure(m, err).Seq}, client.DeleteOptions{}))
		}
		sam.isTold("removed")

		large := strings.NewReader(strings.Repeat("x", wire.BodyBytes+1))
		sure(sam.SendReader(ctx, "box", large, client.ReceiptTo("told"), client.TTL(time.Minute)))
		sam.asks("first", client.OrderKey("k"), client.TTL(time.Minute))
		sam.asks("behind", client.OrderKey("k"), client.TTL(time.Minute))
		sam.asks("urgent", client.WithPriority(client.PriorityUrgent), client.TTL(time.Minute))
		cluster.Advance(2 * time.Hour)
		sam.isTold("expired", "expired", "expired", "expired")
	})
}

// An owner destroys a replaced key after a day. A signed receipt that waits must prevent that, and one of the cluster's
// must not.
func TestReceiptsAndReplacedKeys(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := tellingAnn(t, cluster, client.SignedReceiptsSetting(true))
		keyringBytes := func(after time.Duration) int {
			cluster.Advance(after)
			sure(sam.Receive(ctx, "told")) // A receiving owner renews and destroys its keys.
			return len(sure(files.ReadFile(sure(files.Glob(sam.file("keyring"), "*.keys"))[0])))
		}
		cluster.Advance(5 * oneDay)
		sam.asks("expires", client.TTL(time.Minute))
		cluster.Advance(2*oneDay - 6*time.Hour)
		sure(sam.SetMailbox(ctx, "told", client.PauseSetting(true, false)))
		sam.asks("signed")
		ann.gets("signed")
		keyringBytes(12 * time.Hour)
		both := keyringBytes(2 * time.Hour)
		if keyringBytes(2*oneDay) < both {
			t.Fatal("the key of a waiting receipt was destroyed")
		}
		sure(sam.SetMailbox(ctx, "told", client.PauseSetting(false, false)))
		time.Sleep(10 * time.Second)
		receipts := sure(sam.ReceiveReceipts(ctx, "told", client.Max(9)))
		if len(receipts) != 2 || receipts[0].Proof != nil || receipts[1].Proof == nil {
			t.Fatalf("the receipts are %+v", receipts)
		}
		sure(0, receipts[1].Ack(ctx))
		if keyringBytes(2*time.Hour) >= both {
			t.Error("a receipt of the cluster keeps a replaced key")
		}
	})
}

func TestExportOfAReceiptMailbox(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := tellingAnn(t, cluster, client.SignedReceiptsSetting(true))
		sam.asks("signed")
		ann.gets("signed")
		id := sam.asks("later", client.After(time.Hour))
		sure(sam.CancelSent(ctx, "box", id))
		time.Sleep(time.Second)
		export := sam.export()
		peeked := sure(client.Collect(sam.Peek(ctx, client.PeekFilter{Mailbox: "told"})))
		if len(peeked) != 2 || peeked[0].Message == nil || peeked[1].Message != nil {
			t.Errorf("a peek shows %+v", peeked)
		}

		var items []string
		sure(0, client.Unpack(ctx, cluster.Identity("sam"), bytes.NewReader(export), client.TransferOptions{},
			func(m *client.Unpacked) error {
				if r := m.Receipt; r != nil && (r.ID != id || m.Body != nil || m.Sender != "") {
					return errors.New("the cluster's receipt is wrong, or looks like a message")
				}
				items = append(items, fmt.Sprint(m.Sender, m.Receipt != nil))
				return m.Err
			}))
		if want := []string{"annfalse", "true"}; !slices.Equal(items, want) {
			t.Errorf("the export has %q, want %q", items, want)
		}
		sure(0, sam.DeleteMailbox(ctx, "told"))
		sure(0, sam.imports(export, ""))
		sam.isTold("acknowledged signed", "removed")
	})
}
