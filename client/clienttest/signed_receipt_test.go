package clienttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/files"
)

var toReceipts = client.ReceiptTo("receipts")

// signingAnn has ann own "box", for which she signs receipts, and sam own "receipts".
func signingAnn(t *testing.T, cluster *clienttest.Cluster) (ann, sam *service) {
	ann, sam = serviceOf(t, cluster, "ann"), serviceOf(t, cluster, "sam")
	sure(ann.CreateMailbox(t.Context(), "box",
		client.With(client.SignedReceiptsSetting(true), client.OpensSetting(client.OpensAll))))
	sure(sam.CreateMailbox(t.Context(), "receipts", client.With(client.OpensSetting(client.OpensReceipts))))
	return ann, sam
}

// receipts receives and acknowledges n receipts.
func (s *service) receipts(n int) (all []*client.Receipt) {
	s.t.Helper()
	for len(all) < n {
		more, err := s.ReceiveReceipts(s.t.Context(), "receipts", client.Max(1000), client.Wait(time.Minute))
		if len(more) == 0 || len(all)+len(more) > n {
			s.t.Fatalf("%d receipts, want %d: %v", len(all)+len(more), n, err)
		}
		for _, r := range more {
			sure(0, r.Ack(s.t.Context()))
		}
		all = append(all, more...)
	}
	return all
}

// proofs receives a receipt for each body, and checks that by has signed it.
func (s *service) proofs(by *service, bodies ...string) (all []*envelope.Receipt) {
	s.t.Helper()
	for _, r := range s.receipts(len(bodies)) {
		if r.Proof == nil {
			s.t.Fatalf("the receipt is only the cluster's word: %+v", r)
		}
		proof := sure(envelope.ParseReceipt(r.Proof.Marshal()))
		i := slices.IndexFunc(bodies, func(b string) bool { return proof.VerifyBody(strings.NewReader(b)) == nil })
		if i < 0 || proof.VerifySigner(by.id().Fingerprint()) != nil || r.Outcome != client.ReceiptAcknowledged ||
			proof.Sender != s.name || fmt.Sprintf("%x", proof.Cluster) != s.Cluster() || proof.MessageID != r.ID ||
			s.cluster.Now().Sub(r.At).Abs() > time.Hour {
			s.t.Fatalf("wrong receipt: %+v", proof)
		}
		all, bodies = append(all, proof), slices.Delete(slices.Clone(bodies), i, i+1)
	}
	return all
}

func (s *service) onlyWord(outcome client.ReceiptOutcome) {
	s.t.Helper()
	if r := s.receipts(1)[0]; r.Proof != nil || r.Outcome != outcome || r.Mailbox != "box" {
		s.t.Fatalf("want the cluster's word %q, got %+v", outcome, r)
	}
}

func TestEveryAckSigns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ann, sam := signingAnn(t, cluster)
		// Each handler stops its subscription before it returns, and spoils the message.
		each := func(stop func()) client.Handler {
			return func(_ context.Context, m *client.Message) error {
				stop()
				clear(m.Body)
				m.Sender, m.ID = "nobody", client.MessageID{}
				return nil
			}
		}
		for name, receive := range map[string]func(ctx context.Context, stop func()) error{
			"Ack": func(ctx context.Context, _ func()) error { return sure(ann.Receive(ctx, "box"))[0].Ack(ctx) },
			"AckAll": func(ctx context.Context, _ func()) error {
				return ann.AckAll(ctx, sure(ann.Receive(ctx, "*", client.Wait(time.Minute)))...)[0]
			},
			"Work":      func(ctx context.Context, stop func()) error { return ann.Work(ctx, "box", each(stop)) },
			"pattern":   func(ctx context.Context, stop func()) error { return ann.Work(ctx, ">", each(stop)) },
			"Subscribe": func(ctx context.Context, stop func()) error { return ann.Subscribe(ctx, "box", each(stop)) },
			"WorkBatch": func(ctx context.Context, stop func()) error {
				return ann.WorkBatch(ctx, "box", func(context.Context, []*client.Message) error { stop(); return nil })
			},
		} {
			ann.restart() // so that it has to fetch the keys of the receipt mailbox
			sam.send(name, toReceipts)
			ctx, stop := context.WithCancel(t.Context())
			if err := receive(ctx, stop); err != nil && !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", name, err)
			}
			stop()
			sam.proofs(ann, name)
		}

		// The messages of an ordering key share a lease, and only some of them ask for a receipt.
		var order []string
		for i, ask := range []client.SendOption{toReceipts, nil, toReceipts} {
			sam.send(fmt.Sprint(i), ask, client.OrderKey("k"))
		}
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		ann.Subscribe(ctx, "box", func(_ context.Context, m *client.Message) error {
			order = append(order, string(m.Body))
			return nil
		})
		if sam.proofs(ann, "0", "2"); strings.Join(order, "") != "012" {
			t.Errorf("handled %v", order)
		}

		sam.send("by handle", toReceipts)
		sure(0, ann.Handles(sure(ann.Receive(t.Context(), "box"))[0].Handle()).Ack(t.Context())[0])
		sam.onlyWord(client.ReceiptAcknowledged)

		// A lost answer repeats the ack, but not the receipt. A dead letter is signed for when it is acknowledged.
		sam.send("dead", toReceipts)
		m := sure(ann.Receive(t.Context(), "box"))[0]
		sure(0, m.Nack(t.Context(), client.Final()))
		sam.onlyWord(client.ReceiptDead)
		sure(ann.Requeue(t.Context(), "box", m.Seq))
		lost := cluster.Inject(clienttest.Fault{On: clienttest.Ack, Identity: "ann", LoseAnswer: true, Times: 1})
		if ann.gets("dead"); lost() != 1 {
			t.Error("no answer was lost")
		}
		sam.proofs(ann, "dead")

		sure(ann.SetMailbox(t.Context(), "box", client.SignedReceiptsSetting(false)))
		sam.send("unsigned", toReceipts)
		ann.gets("unsigned")
		sam.onlyWord(client.ReceiptAcknowledged)
	})
}

func TestReceiptsForEveryKindOfSend(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := signingAnn(t, cluster)
		text := strings.Repeat("compressible ", 100)
		sam.send(text, toReceipts, client.Compress())
		sam.send("", toReceipts, client.WithPriority(client.PriorityLow))
		ann.gets(text, "")
		sam.proofs(ann, text, "")

		// A fan-out shares its body with one mailbox, copies it for another, and is refused by a third.
		sure(ann.CreateMailbox(ctx, "copy", client.Signed(), client.With(client.SignedReceiptsSetting(true))))
		sure(ann.CreateMailbox(ctx, "silent"))
		sure(sam.SetMailbox(ctx, "receipts", client.OpensSetting(0)))
		results, _ := sam.Fanout(ctx, []string{"box", "copy", "silent"}, []byte("all"), toReceipts)
		if wantCode(t, results[2].Err, client.CodeReceiptUndeliverable); !results[0].Shared || results[1].Shared {
			t.Errorf("%+v", results)
		}
		ann.gets("all")
		sure(0, sure(ann.Receive(ctx, "copy"))[0].Ack(ctx))
		for _, p := range sam.proofs(ann, "all", "all") {
			if want := results[strings.Count(p.Mailbox, "copy")]; p.Mailbox != want.Mailbox || p.MessageID != want.ID {
				t.Errorf("%+v is not for %+v", p, want)
			}
		}

		// A large body is attested only if one reader has come to its end.
		large := strings.Repeat("0123456789", 110_000)
		_, err := sam.SendReader(ctx, "silent", strings.NewReader(large[:10]), toReceipts)
		wantCode(t, err, client.CodeReceiptUndeliverable)
		sure(sam.SetMailbox(ctx, "receipts", client.OpensSetting(client.OpensReceipts)))
		for _, read := range []int{len(large), len(large) - 1} {
			sure(sam.SendReader(ctx, "box", strings.NewReader(large), toReceipts))
			m := sure(ann.Receive(ctx, "box", client.Large()))[0]
			for _, n := range []int{1, read} {
				body := m.Open(ctx)
				sure(io.ReadFull(body, make([]byte, n)))
				body.Close()
			}
			if sure(0, m.Ack(ctx)); read == len(large) {
				sam.proofs(ann, large)
			} else {
				sam.onlyWord(client.ReceiptAcknowledged)
			}
		}

		// One batch has the receipts of two senders, more than fit into a frame, between messages without any.
		tom := serviceOf(t, cluster, "tom")
		sure(tom.CreateMailbox(ctx, "tom.receipts"))
		var bodies []string
		sender := sam.Sender("box")
		for i := range 70 {
			bodies = append(bodies, fmt.Sprint(i))
			sender.Send(ctx, []byte(bodies[i]), toReceipts)
		}
		sure(0, sender.Flush(ctx))
		tom.send("none")
		tom.send("tom", client.ReceiptTo("tom.receipts"))
		sure(0, errors.Join(ann.AckAll(ctx, sure(ann.Receive(ctx, "box", client.Max(100)))...)...))
		sam.proofs(ann, bodies...)
		if r := sure(tom.ReceiveReceipts(ctx, "tom.*", client.Wait(time.Minute))); len(r) != 1 || r[0].Proof == nil {
			t.Errorf("tom got %v", r)
		}
	})
}

func TestRefusedReceiptRequests(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := signingAnn(t, cluster)
		try := func(to string) error {
			_, err := sam.Send(ctx, "box", nil, client.ReceiptTo(to))
			return err
		}
		wantCode(t, try("missing"), client.CodeReceiptMailbox)
		wantCode(t, try("box"), client.CodeReceiptMailbox)
		wantCode(t, try(""), client.CodeBadRequest)
		wantCode(t, try("receipts.*"), client.CodeBadRequest)
		for _, on := range []bool{true, false} {
			_, err := sam.SetMailbox(ctx, "box", client.SignedReceiptsSetting(on))
			wantCode(t, err, client.CodePermissionDenied)
		}

		// Another process creates the receipt mailbox anew.
		sam.send("orphan", toReceipts)
		other := cluster.Connect(cluster.Identity("sam"))
		sure(0, other.DeleteMailbox(ctx, "receipts"))
		sure(other.CreateMailbox(ctx, "receipts"))
		wantCode(t, try("receipts"), client.CodeReceiptMailbox)
		sam.send("next", toReceipts)
		ann.gets("orphan", "next")

		// Receipts and messages each wait for their own kind of receiver.
		time.Sleep(time.Second)
		_, err := sam.Receive(ctx, "receipts")
		wantCode(t, err, client.CodeConfig)
		sure(ann.Send(ctx, "receipts", []byte("hello")))
		_, err = sam.ReceiveReceipts(ctx, "receipts")
		wantCode(t, err, client.CodeConfig)
		cluster.Advance(2 * time.Minute)
		sam.proofs(ann, "next")
		cluster.Advance(2 * time.Minute)
		if m := sure(sam.Receive(ctx, "receipts")); len(m) != 1 || string(m[0].Body) != "hello" {
			t.Errorf("got %v", m)
		}
	})
}

func TestReceiptsOutlastKeys(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := signingAnn(t, cluster)
		sam.send("first", toReceipts)
		ann.gets("first")
		first, firstKey := sam.proofs(ann, "first")[0], ann.id().Fingerprint()
		sam.send("waits", toReceipts)
		export := ann.export()

		// Both get new keys while a message waits.
		ann.rekey()
		sam.rekey()
		spec := client.MailboxSpec{Name: "box", Settings: []client.Setting{client.SignedReceiptsSetting(true)}}
		if sure(ann.EnsureMailboxes(ctx, spec))[0].Changed {
			t.Error("the new key has not signed the consent")
		}
		sam.send("new", toReceipts)
		ann.gets("waits", "new")
		for _, p := range sam.proofs(ann, "waits", "new") {
			sure(0, p.VerifySigner(firstKey))
		}
		if first.VerifySigner(ann.id().Fingerprint()) == nil {
			t.Error("the old receipt knows the new key")
		}
		sure(0, sure(sam.UpdateReceipt(ctx, first)).VerifySigner(ann.id().Fingerprint()))

		// An export by the former key brings its consent along.
		moved := ann.in(startInMemory(t))
		if sure(0, moved.imports(export, firstKey)); !sure(moved.SignsReceipts(ctx, "box")) {
			t.Error("the import has lost the consent")
		}

		// A message that is discarded unread is not reported as acknowledged.
		sam.send("lost", toReceipts)
		sam.send("lost too")
		ann.replace("keyring")
		if n := sure(ann.DiscardUnreadable(ctx, "box")); n != 2 || sure(ann.ShowMailbox(ctx, "box")).Dead != 0 {
			t.Errorf("discarded %d", n)
		}
		sam.onlyWord(client.ReceiptDead)

		// A new identity has agreed to nothing, until it says so.
		if _, err := ann.UpdateReceipt(ctx, first); sure(ann.SignsReceipts(ctx, "box")) ||
			!errors.Is(err, client.CodeKeyChanged) {
			t.Errorf("a new identity inherits the consent or the receipts: %v", err)
		}
		if !sure(ann.EnsureMailboxes(ctx, spec))[0].Changed || !sure(ann.SignsReceipts(ctx, "box")) ||
			sure(ann.EnsureMailboxes(ctx, spec))[0].Changed {
			t.Error("EnsureMailboxes does not sign the setting exactly once")
		}
	})
}

func TestReceiptTracker(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := signingAnn(t, cluster)
		dir := sam.file("tracker")
		open := func() *client.ReceiptTracker { return sure(client.OpenReceiptTracker(dir)) }
		want := func(list string) []client.Unconfirmed {
			t.Helper()
			all, text := sure(open().Unconfirmed(ctx)), ""
			for _, u := range all {
				text += u.Key + ":" + string(u.Outcome) + " "
			}
			if text != list {
				t.Fatalf("unconfirmed: %q, want %q", text, list)
			}
			return all
		}
		tracker := open()
		tracker.RequireProof = true
		for _, key := range []string{"signed", "word", "expires", "waits", "unsent", "waits"} {
			sure(0, tracker.Expect(ctx, sam.Client, "box", key))
			if time.Sleep(time.Second); key != "unsent" {
				sam.send(key, toReceipts, client.Key(key), client.TTL(map[bool]time.Duration{
					true: time.Minute, false: oneDay}[key == "expires"]))
			}
		}
		messages := sure(ann.Receive(ctx, "box", client.Max(2)))
		sure(0, errors.Join(messages[0].Ack(ctx), ann.Handles(messages[1].Handle()).Ack(ctx)[0]))
		cluster.Advance(time.Hour)
		time.Sleep(time.Second) // for the receipts to arrive

		sam.restart()
		working, stop := context.WithCancel(ctx)
		var worker sync.WaitGroup
		worker.Go(func() { sam.WorkReceipts(working, "receipts", tracker.Note, client.Concurrency(3)) })
		cluster.WaitIdle("receipts")
		stop()
		worker.Wait()
		all := want("word:acknowledged expires:expired waits: unsent: ")

		// Another recipient's signature confirms nothing, and the cluster's word is enough by default.
		tracker = open()
		for _, r := range []client.Receipt{
			{Mailbox: "other", ID: all[2].ID, Outcome: client.ReceiptAcknowledged, Proof: new(envelope.Receipt)},
			{Mailbox: "box", ID: all[1].ID, Outcome: client.ReceiptDead},
			{Mailbox: "box", ID: all[0].ID, Outcome: client.ReceiptAcknowledged},
			{ID: all[2].ID, Outcome: client.ReceiptRemoved},
		} {
			sure(0, tracker.Note(ctx, &r))
		}
		sure(0, errors.Join(tracker.Forget(ctx, all[3]), tracker.Forget(ctx, all[3])))
		want("expires:expired waits:removed ")

		path := sure(files.Glob(dir, "receipts-*"))[0]
		sure(0, files.WriteFile(path, bytes.ToUpper(sure(files.ReadFile(path))), 0o600))
		_, err := tracker.Unconfirmed(ctx)
		wantCode(t, err, client.CodeConfig)
	})
}
