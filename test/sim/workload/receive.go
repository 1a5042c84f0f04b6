package workload

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	redelivered     = world.Declare("message redelivered")
	leaseAbandoned  = world.Declare("lease abandoned")
	leaseExtended   = world.Declare("lease extended")
	leaseLost       = world.Declare("lease lost")
	sqsReceived     = world.Declare("message received under the SQS rules")
	patternReceived = world.Declare("message received through a pattern")
	settledAs       = [...]world.Event{
		model.Ack: world.Declare("ack confirmed"), model.Nack: world.Declare("nack confirmed"),
		model.Reject: world.Declare("reject confirmed"), model.Final: world.Declare("final reject confirmed"),
		model.Release: world.Declare("release confirmed"),
	}
)

// A delivery is a message that the application holds, with its record in the model.
type delivery struct {
	*client.Message
	label     string
	record    *model.Delivery
	confirmed bool // the cluster has confirmed a verdict
}

// got reads the body of m and records its delivery. It returns nil if the body is large and cannot be read now.
func (t *turn) got(ctx context.Context, r *model.Receiver, m *client.Message) *delivery {
	body, err := readBody(ctx, m)
	if t.failed(err, "read %s %d", m.Mailbox, m.Seq) {
		r.Missed()
		return nil
	}
	handle, err := client.ParseHandle(m.Handle())
	t.failed(err, "parse the handle of %s %d", m.Mailbox, m.Seq)
	d := &delivery{Message: m, label: label(body)}
	d.record = r.Got(model.Received{Mailbox: m.Mailbox, Label: d.label, Sender: m.Sender,
		Content: digest(body, m.Headers, m.Priority), ID: m.ID.String(), Incarnation: handle.Incarnation, Seq: m.Seq,
		Attempt: m.Attempt, Failures: m.Failures, LastTry: m.LastTry, Expires: m.Expires})
	if slices.ContainsFunc(t.all(), func(b *mailbox) bool { return b.audited && b.name == m.Mailbox }) {
		t.receptions.add(reception{m.Mailbox, handle.Incarnation, m.Seq, int(m.Attempt)})
	}
	if a, first := t.arrivals.LoadAndDelete(d.label); first {
		for _, e := range a.(*arrival).events {
			t.world.Count(e)
		}
		close(a.(*arrival).done)
	}
	if m.Attempt > 1 {
		t.world.Count(redelivered)
	}
	if r.SQS {
		t.world.Count(sqsReceived)
	}
	if client.IsPattern(r.From) {
		t.world.Count(patternReceived)
	}
	return d
}

// pull calls Receive once.
func (t *turn) pull(owner *service, q model.Request, wait time.Duration) (all []*delivery, err error) {
	ctx, cancel := context.WithTimeout(t.ctx, wait+t.between(time.Second, 10*time.Second))
	defer cancel()
	options := []client.ReceiveOption{client.Max(q.Max), client.Wait(wait), client.Large()}
	if q.Lease > 0 {
		options = append(options, client.Lease(q.Lease))
	}
	if q.Expired {
		options = append(options, client.Expired())
	}
	if q.PerKey > 0 {
		options = append(options, client.PerKey(q.PerKey))
	}
	if q.SQS {
		options = append(options, client.SQSRules())
	}
	q.Principal = owner.name
	r := t.model.Receive(q)
	unopened := t.world.Unopened(owner.name)
	messages, err := owner.client().Receive(ctx, q.From, options...)
	if t.world.Unopened(owner.name) > unopened {
		r.Missed()
	}
	for _, m := range messages {
		if d := t.got(t.ctx, r, m); d != nil {
			all = append(all, d)
		} else if q.PerKey > 1 { // the later messages may have its key, so they must not be handled
			break
		}
	}
	r.End(outcome(err))
	t.failed(err, "receive from %s", q.From)
	return all, err
}

// receive receives once from b, treats each message at random, and returns how many it got.
func (t *turn) receive(b *mailbox) int { return t.receiveFrom(b.owner, b.name) }

// receiveFrom is like receive, for a name or a pattern.
func (t *turn) receiveFrom(owner *service, from string) int {
	q := model.Request{From: from, Max: pick(t, []int{1, 3, 10})}
	if t.chance(30) {
		q.Lease = t.between(time.Second, 10*time.Second)
	}
	if q.Max > 1 && t.chance(10) {
		q.PerKey = 3
	}
	q.SQS = q.PerKey == 0 && !client.IsPattern(from) && t.chance(20)
	return t.receiveWith(owner, q)
}

// receiveWith is like receive, for any request.
func (t *turn) receiveWith(owner *service, q model.Request) int {
	all, _ := t.pull(owner, q, t.between(0, time.Second))
	each(t, t.groupByKey(all), func(t *turn, run []*delivery) {
		for len(run) > 0 && t.treat(run[0]) {
			run = run[1:]
		}
	})
	return len(all)
}

// treat settles or abandons a message at random, and reports whether it is acknowledged.
func (t *turn) treat(d *delivery) bool {
	if t.chance(8) {
		t.world.Count(leaseAbandoned)
		return false
	}
	if t.chance(10) {
		t.extend(d, t.between(time.Second, 10*time.Second))
	}
	if t.chance(15) { // this often outlasts the lease
		t.pause(time.Second, 8*time.Second)
	}
	t.answer(d)
	verdict, delay := t.verdict(d)
	return t.conclude(d, verdict, delay) && verdict == model.Ack
}

// consume receives once from b, acknowledges all messages, and returns how many it got.
func (t *turn) consume(b *mailbox) int {
	all, _ := t.pull(b.owner, model.Request{From: b.name, Max: 100}, time.Second)
	t.ackAll(b, all)
	return len(all)
}

func (t *turn) ackAll(b *mailbox, all []*delivery) {
	if len(all) == 0 {
		return
	}
	ctx, cancel := t.deadline()
	defer cancel()
	var messages []*client.Message
	var calls []*model.Call
	for _, d := range all {
		messages, calls = append(messages, d.Message), append(calls, d.record.Settle(model.Ack, 0))
	}
	for i, err := range b.owner.client().AckAll(ctx, messages...) {
		calls[i].End(outcome(err))
		t.concluded(all[i], model.Ack, err)
	}
}

// verdict decides how to settle a message.
func (t *turn) verdict(d *delivery) (v model.Verdict, delay time.Duration) {
	if t.chance(50) {
		delay = t.between(time.Second, 6*time.Second)
	}
	switch n := t.rng.IntN(100); {
	case d.Headers[fate] == failing || n < 10:
		return model.Reject, delay
	case n < 18:
		return model.Nack, delay
	case n < 22:
		return model.Final, 0
	case n < 26:
		return model.Release, 0
	}
	return model.Ack, 0
}

// conclude settles a message, and reports whether the cluster confirmed that.
func (t *turn) conclude(d *delivery, v model.Verdict, delay time.Duration) bool {
	call := d.record.Settle(v, delay)
	err := t.sendVerdict(d, v, delay)
	call.End(outcome(err))
	return err == nil
}

func (t *turn) sendVerdict(d *delivery, v model.Verdict, delay time.Duration) (err error) {
	ctx, cancel := t.deadline()
	defer cancel()
	if v == model.Ack {
		err = d.Ack(ctx)
	} else {
		options := d.nackOptions(v, delay)
		if v == model.Reject {
			options = append(options, client.Delay(delay)) // The model has this delay, even if it is 0.
		}
		err = d.Nack(ctx, options...)
	}
	t.concluded(d, v, err)
	return err
}

func (t *turn) concluded(d *delivery, v model.Verdict, err error) {
	if !t.failed(err, "%v %s of %s", v, d.label, d.Mailbox) {
		d.confirmed = true
		t.world.Count(settledAs[v])
	} else if errors.Is(err, client.CodeLeaseLost) {
		t.world.Count(leaseLost)
	}
}

// cause returns the error that the application reports for a message.
func (d *delivery) cause() error { return errors.New(d.record.Cause()) }

func (d *delivery) nackOptions(v model.Verdict, delay time.Duration) []client.NackOption {
	options := map[model.Verdict][]client.NackOption{
		model.Reject:  {client.Fail(7), client.Cause(d.cause())},
		model.Final:   {client.Final(), client.Cause(d.cause())},
		model.Release: {client.Release()},
	}[v]
	if delay > 0 {
		options = append(options, client.Delay(delay))
	}
	return options
}

func (t *turn) extend(d *delivery, lease time.Duration) {
	ctx, cancel := t.deadline()
	defer cancel()
	call := d.record.Extend(lease)
	err := d.Extend(ctx, lease)
	call.End(outcome(err))
	if !t.failed(err, "extend %s of %s", d.label, d.Mailbox) {
		t.world.Count(leaseExtended)
	}
}

// answer replies to a request.
func (t *turn) answer(d *delivery) {
	if d.ReplyTo == "" {
		return
	}
	ctx, cancel := context.WithTimeout(t.ctx, 5*time.Second)
	defer cancel()
	_, err := d.Reply(ctx, []byte(replyTo(d.label)))
	t.failed(err, "reply to %s", d.label)
}

func replyTo(label string) string { return "reply to " + label }

// backoff returns the least delay after the first failure of a handler.
func (b *mailbox) backoff() time.Duration { return cmp.Or(b.settings.Backoff, time.Second) * 3 / 4 }
