package clienttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// withLatency runs several tests on one cluster in virtual time. Requests take time, so that they overlap.
func withLatency(t *testing.T, nodes int, tests ...func(*testing.T, *clienttest.Cluster)) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{MinLatency: time.Millisecond})
		cluster := clienttest.StartWith(inMemory{t}, clienttest.Options{Nodes: nodes})
		for _, test := range tests {
			test(t, cluster)
		}
	})
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bodies receives and acknowledges all messages that can be delivered, and returns their bodies.
func (b box) bodies() string {
	b.t.Helper()
	var all []string
	for {
		messages, err := b.owner.Receive(b.t.Context(), b.name, client.Max(1024), client.PerKey(1024), client.Large())
		noError(b.t, errors.Join(err, errors.Join(b.owner.AckAll(b.t.Context(), messages...)...)))
		if len(messages) == 0 {
			return strings.Join(all, " ")
		}
		for _, m := range messages {
			if m.IsLarge() {
				m.Body = []byte("large")
			}
			all = append(all, string(m.Body))
		}
	}
}

func (b box) wantBodies(want string) {
	b.t.Helper()
	if got := b.bodies(); got != want {
		b.t.Fatalf("%s has %q, want %q", b.name, got, want)
	}
}

// pipeline sends messages with three keys, or with none, for 200 ms, and disturbs that every 40 ms. It checks that the
// messages of each key are stored once, and in the order of the calls.
func (b box) pipeline(keyed bool, disturb func()) {
	b.t.Helper()
	sender, keys := b.owner.Sender(b.name), 1 // the owner is told the sequence numbers
	if keyed {
		keys = 3
	}
	var all []*client.Pending
	for i := range 200 {
		var opts []client.SendOption
		if keyed {
			opts = append(opts, client.OrderKey(fmt.Sprint(i/4%keys)))
		}
		if i%5 == 0 {
			opts = append(opts, client.Key(fmt.Sprint(time.Now().UnixNano())))
		}
		if i%40 == 36 {
			disturb()
		}
		all = append(all, sender.Send(b.t.Context(), nil, opts...))
		time.Sleep(time.Millisecond)
	}
	noError(b.t, sender.Flush(b.t.Context()))
	last := make([]uint64, keys)
	for i, p := range all {
		sent, _ := p.Wait(b.t.Context())
		if sent.Seq <= last[i/4%keys] {
			b.t.Fatalf("%s: call %d is stored as %d, and its predecessor as %d", b.name, i, sent.Seq, last[i/4%keys])
		}
		if last[i/4%keys] = sent.Seq; sent.Seq > uint64(len(all)) {
			b.t.Fatalf("%s: call %d is stored as %d, so a message is stored twice", b.name, i, sent.Seq)
		}
	}
}

func TestSenderKeepsTheOrderOfCalls(t *testing.T) {
	withLatency(t, 1, orderSurvivesRefusals, orderSurvivesAFullMailbox, failureReachesQueuedMessages,
		deadlineReachesQueuedMessages, noGapsLastsUntilFlush, concurrentSendsFailAlone, keysGoWithEveryKindOfSend,
		runningSenderLearnsOfStrictOrder, keyKeepsItsOrderWhenTheSettingChanges, keyStaysFailedUntilTheProgramKnows)
}

func orderSurvivesRefusals(t *testing.T, cluster *clienttest.Cluster) {
	for i, f := range []clienttest.Fault{
		{Code: client.CodeOverloaded},
		{LoseAnswer: true},
		{Code: client.CodeMailboxGone}, // which makes the sender fetch the keys and seal its messages again
	} {
		f.On, f.Times = clienttest.Send, 1
		var ends []func() int
		disturb := func() {
			if f.Code != client.CodeMailboxGone || len(ends) < 3 { // a message is not repaired more often
				ends = append(ends, cluster.Inject(f))
			}
		}
		newBox(t, cluster, fmt.Sprint("refused", i)).pipeline(true, disturb)
		if i == 0 {
			newBox(t, cluster, "refused.strict", client.StrictOrderSetting(true)).pipeline(false, disturb)
		}
		hits := 0
		for _, end := range ends {
			hits += end()
		}
		if hits == 0 {
			t.Errorf("%+v has affected no request", f)
		}
	}
}

func runningSenderLearnsOfStrictOrder(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "becomes.strict")
	sender := b.sender.Sender(b.name)
	sure(sender.Send(t.Context(), []byte("1")).Wait(t.Context()))
	sure(b.owner.SetMailbox(t.Context(), b.name, client.StrictOrderSetting(true)))
	sure(sender.Send(t.Context(), []byte("2")).Wait(t.Context()))
	sure(sender.Send(t.Context(), []byte("3")).Wait(t.Context()))
	cluster.Inject(clienttest.Fault{On: clienttest.Send, Code: client.CodeOverloaded, Times: 1})
	for _, body := range []string{"4", "5"} {
		sender.Send(t.Context(), []byte(body))
		time.Sleep(100 * time.Microsecond)
	}
	noError(t, sender.Flush(t.Context()))
	b.wantBodies("1 2 3 4 5")
}

// The sender learns of the setting while messages with a key are queued, of which the last one does not fit.
func keyKeepsItsOrderWhenTheSettingChanges(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "changes", client.MaxBytesSetting(1<<20))
	large := strings.Repeat("x", 1000<<10)
	sender := b.sender.Sender(b.name)
	sure(sender.Send(t.Context(), []byte(large)).Wait(t.Context()))
	sure(b.owner.SetMailbox(t.Context(), b.name, client.StrictOrderSetting(true)))
	done, cancel := context.WithCancel(t.Context())
	cancel()
	var queued []*client.Pending
	for _, body := range []string{"1", "2", "3", large[:60<<10]} {
		queued = append(queued, sender.Send(t.Context(), []byte(body), client.OrderKey("a")))
		sender.Flush(done) // It closes the batch, so each message takes a round trip.
	}
	sure(queued[0].Wait(t.Context()))
	sender.Send(t.Context(), []byte("last"), client.OrderKey("a"))
	time.Sleep(time.Second)
	noError(t, b.receive(1)[0].Ack(t.Context()))
	noError(t, sender.Flush(t.Context()))
	if got := b.bodies(); got != "1 2 3 "+large[:60<<10]+" last" {
		t.Fatalf("got %.20q", got)
	}
}

// A small message fits where its larger predecessor does not.
func orderSurvivesAFullMailbox(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "tight", client.MaxBytesSetting(1<<20))
	large := strings.Repeat("x", 1000<<10)
	_, err := b.sender.Send(t.Context(), b.name, []byte(large))
	noError(t, err)
	sender := b.sender.Sender(b.name)
	sender.Send(t.Context(), []byte(large[:60<<10]), client.OrderKey("a"))
	sender.Send(t.Context(), []byte("second"), client.OrderKey("a"))
	time.Sleep(time.Second)
	noError(t, b.receive(1)[0].Ack(t.Context()))
	noError(t, sender.Flush(t.Context()))
	if got := b.bodies(); got != large[:60<<10]+" second" {
		t.Fatalf("got %.20q", got)
	}
}

func failureReachesQueuedMessages(t *testing.T, cluster *clienttest.Cluster) {
	for _, strict := range []bool{false, true} {
		b := newBox(t, cluster, fmt.Sprint("conflict.", strict), client.StrictOrderSetting(strict))
		b.send(client.Key("taken"))
		sender, a := b.sender.Sender(b.name), client.OrderKey("a")
		sender.Send(t.Context(), []byte("a1"), a)
		conflict := sender.Send(t.Context(), []byte("a2"), a, client.Key("taken"))
		var behind []*client.Pending
		for range 100 { // more than one batch
			behind = append(behind, sender.Send(t.Context(), []byte("lost"), a))
		}
		other := sender.Send(t.Context(), []byte("b1"), client.OrderKey("b"))
		wantCode(t, sender.Flush(t.Context()), client.CodeIDConflict)
		_, err := conflict.Wait(t.Context())
		wantCode(t, err, client.CodeIDConflict)
		want := "job a1 b1 a3"
		if strict {
			behind, want = append(behind, other), "job a1 a3"
		}
		for _, p := range behind {
			_, err := p.Wait(t.Context())
			wantCode(t, err, client.CodePredecessorFailed)
			if e := err.(*client.Error); e.Outcome != client.Definite || !strings.Contains(e.Detail, "id_conflict") {
				t.Fatal(err)
			}
		}
		sender.Send(t.Context(), []byte("a3"), a)
		noError(t, sender.Flush(t.Context()))
		b.wantBodies(want)
		if n := sender.Buffered(); n != 0 {
			t.Errorf("%d bytes are still buffered", n)
		}
	}
}

func deadlineReachesQueuedMessages(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "deadline")
	b.send()
	end := cluster.Inject(clienttest.Fault{On: clienttest.Send, Code: client.CodeFull})
	short, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	sender, a := b.sender.Sender(b.name), client.OrderKey("a")
	sender.Send(t.Context(), []byte("a1"), a)
	sender.Send(short, []byte("a2"), a)
	behind := sender.Send(t.Context(), []byte("a3"), a)
	time.Sleep(2 * time.Second)
	sender.Send(t.Context(), []byte("a4"), a)
	end()
	wantCode(t, sender.Flush(t.Context()), client.CodeFull)
	_, err := behind.Wait(t.Context())
	wantCode(t, err, client.CodePredecessorFailed)
	b.wantBodies("job a1")
}

func keyStaysFailedUntilTheProgramKnows(t *testing.T, cluster *clienttest.Cluster) {
	ctx, a, tooLarge := t.Context(), client.OrderKey("a"), make([]byte, 2<<20)
	for _, strict := range []bool{false, true} {
		b := newBox(t, cluster, fmt.Sprint("unnoticed.", strict), client.StrictOrderSetting(strict))
		sender := b.sender.Sender(b.name)
		isRefused := func() {
			t.Helper()
			_, err := sender.Send(ctx, []byte("lost"), a).Wait(ctx)
			wantCode(t, err, client.CodePredecessorFailed)
		}
		isStored := func(body string, options ...client.SendOption) {
			t.Helper()
			sure(sender.Send(ctx, []byte(body), options...).Wait(ctx))
		}
		failed := sender.Send(ctx, tooLarge, a)
		sender.Send(ctx, tooLarge, a) // Only the first failure counts.
		isRefused()
		isRefused()
		want := "waited told flushed"
		if !strict {
			isStored("other", client.OrderKey("b"))
			want = "other " + want
		}
		failed.Wait(ctx)
		isStored("waited", a, client.Key("taken"))

		told := make(chan error, 1)
		sender.Send(ctx, nil, a, client.Key("taken"), client.Then(func(_ client.Sent, err error) { told <- err }))
		wantCode(t, <-told, client.CodeIDConflict)
		time.Sleep(time.Millisecond) // The callback returns.
		isStored("told", a)

		// The failure that comes later is that of the earlier message.
		sender.Send(ctx, nil, a, client.Key("taken"))
		later := sender.Send(ctx, tooLarge, a)
		time.Sleep(time.Second)
		later.Wait(ctx)
		isRefused()
		wantCode(t, sender.Flush(ctx), client.CodeTooLarge)
		isStored("flushed", a)
		b.wantBodies(want)
	}
}

func noGapsLastsUntilFlush(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "gaps")
	sender, a := b.sender.Sender(b.name, client.NoGaps()), client.OrderKey("a")
	sender.Send(t.Context(), make([]byte, 2<<20), a).Wait(t.Context())
	_, err := sender.Send(t.Context(), []byte("a2"), a).Wait(t.Context())
	wantCode(t, err, client.CodePredecessorFailed)
	sender.Send(t.Context(), []byte("b1"), client.OrderKey("b"))
	wantCode(t, sender.Flush(t.Context()), client.CodeTooLarge)
	sender.Send(t.Context(), []byte("a3"), a)
	noError(t, sender.Flush(t.Context()))
	b.wantBodies("b1 a3")
}

// Calls of Client.Send share batches, but the failure of one is not that of another.
func concurrentSendsFailAlone(t *testing.T, cluster *clienttest.Cluster) {
	b := newBox(t, cluster, "concurrent", client.StrictOrderSetting(true))
	b.send(client.Key("taken"))
	var calls sync.WaitGroup
	for i := range 30 {
		calls.Go(func() {
			key := "taken"
			if i%10 > 0 {
				key = fmt.Sprint(i)
			}
			_, err := b.sender.Send(t.Context(), b.name, []byte("x"), client.Key(key))
			if key == "taken" && !errors.Is(err, client.CodeIDConflict) || key != "taken" && err != nil {
				t.Errorf("call %d: %v", i, err)
			}
		})
	}
	calls.Wait()
	b.wantBodies("job" + strings.Repeat(" x", 27))
}

func keysGoWithEveryKindOfSend(t *testing.T, cluster *clienttest.Cluster) {
	shared := newBox(t, cluster, "kinds.shared", client.OpensSetting(client.OpensAll))
	copied, a := newBox(t, cluster, "kinds.copied"), client.OrderKey("a")
	fanout := func(body string, opts ...client.SendOption) error {
		_, err := shared.sender.Fanout(t.Context(), []string{shared.name, copied.name}, []byte(body), opts...)
		return err
	}
	upload := func(opts ...client.SendOption) error {
		_, err := shared.sender.SendReader(t.Context(), shared.name, bytes.NewReader(make([]byte, 1<<20+1)), opts...)
		return err
	}
	for _, bad := range []string{"", strings.Repeat("k", 256)} {
		wantCode(t, shared.try(client.OrderKey(bad)), client.CodeBadRequest)
		wantCode(t, fanout("bad", client.OrderKey(bad)), client.CodeBadRequest)
		wantCode(t, upload(client.OrderKey(bad)), client.CodeBadRequest)
	}
	noError(t, fanout("delayed", a, client.After(5*time.Second)))
	noError(t, upload(a))
	noError(t, fanout("fanout", a))
	shared.send(a)
	copied.send(a)
	noError(t, fanout("other", client.OrderKey(strings.Repeat("k", 255))))
	shared.wantBodies("other")
	copied.wantBodies("other")
	time.Sleep(6 * time.Second)
	copied.wantBodies("delayed fanout job")

	// Receive refuses the large message without the option Large, and must not return those behind it.
	for _, name := range []string{shared.name, "kinds.*"} {
		messages, _ := shared.owner.Receive(t.Context(), name, client.Max(9), client.PerKey(9))
		if len(messages) != 1 || string(messages[0].Body) != "delayed" {
			t.Fatalf("%s: %d messages", name, len(messages))
		}
		noError(t, messages[0].Nack(t.Context(), client.Release()))
		cluster.Advance(2 * time.Minute)
	}
	shared.wantBodies("delayed large fanout job")
}
