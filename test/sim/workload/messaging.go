package workload

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing/iotest"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	streamConfirmed  = world.Declare("asynchronous send confirmed")
	keyConflict      = world.Declare("idempotency key refused for another body")
	fanoutShared     = world.Declare("fan-out stored with a shared body")
	fanoutCopied     = world.Declare("fan-out stored as a copy")
	fanoutPartial    = world.Declare("fan-out succeeded in part")
	published        = world.Declare("message published to a topic")
	rateLimited      = world.Declare("sender slowed by its rate limit")
	requestAnswered  = world.Declare("request answered")
	poisonCrashed    = world.Declare("worker crashed by a poison message")
	poisonDead       = world.Declare("poison message isolated as a dead letter")
	serviceRestarted = world.Declare("service restarted")
)

func (t *turn) anySender() *service { return pick(t, t.senders) }

func sendOne(t *turn) { t.send(t.anySender(), t.anyMailbox()) }

// sendStream sends through a Sender, at once or in a trickle. Some streams outwait any outage.
func sendStream(t *turn) {
	from, b := t.anySender(), t.anyMailbox()
	letters := make([]*letter, 2+t.rng.IntN(5))
	for i := range letters {
		letters[i] = t.write(from, t.someFeatures()...)
	}
	limit, gap := 10*time.Second, pick(t, []time.Duration{0, 10 * time.Millisecond, time.Second})
	if !b.limited() && t.chance(50) {
		limit = 30 * time.Minute
	}
	ctx, cancel := context.WithTimeout(t.ctx, limit)
	defer cancel()
	how := pick(t, []pipelining{oneBatch, oneBatch, oneBatch, pipelined, gapless})
	t.world.Add(streamConfirmed, t.stream(ctx, letters, b, how, func() { t.pause(0, gap) }))
}

// addToBacklog stores a body that is long enough to fill journal segments, and that stays until the drain.
func addToBacklog(t *turn) {
	t.sendPlain(t.anySender(), t.backlog, append(t.someFeatures(), sized(4000+t.rng.IntN(20000)))...)
}

// repeatKey sends a message again, as a program does after an unknown outcome, and then reuses the key by mistake.
func repeatKey(t *turn) {
	b, l := t.anyMailbox(), t.write(t.anySender(), append(t.someFeatures(), keyed())...)
	t.post(l, b)
	for t.pause(0, 20*time.Second) && (t.post(l, b) != nil || t.chance(20)) && t.chance(75) {
	}
	if t.chance(30) {
		other := t.write(l.from, func(o *letter) { o.Key, o.conflicts = l.Key, true })
		if errors.Is(t.post(other, b), client.CodeIDConflict) {
			t.world.Count(keyConflict)
		}
	}
}

// fanOut sends one message to several mailboxes. If it has a key, a partial failure is repaired by repeating the call.
func fanOut(t *turn) {
	l, to := t.write(t.anySender(), t.someFeatures()...), append(t.served(), t.backlog)
	t.rng.Shuffle(len(to), func(i, j int) { to[i], to[j] = to[j], to[i] })
	to = to[:2+t.rng.IntN(3)]
	if !t.fanOut(l, to) && l.Key != "" && t.pause(0, 10*time.Second) {
		t.fanOut(l, to)
	}
}

func (t *turn) fanOut(l *letter, to []*mailbox) bool {
	ctx, cancel := t.deadline()
	defer cancel()
	var names []string
	ends := map[string]func(client.Sent, error){}
	for _, b := range to {
		names, ends[b.name] = append(names, b.name), t.beginSend(l, b)
	}
	results, err := l.from.client().Fanout(ctx, names, l.body, l.sendOptions()...)
	for _, r := range results {
		ends[r.Mailbox](r.Sent, r.Err)
		if r.Err == nil {
			t.world.Count(map[bool]world.Event{true: fanoutShared, false: fanoutCopied}[r.Shared])
		}
	}
	if err != nil && slices.ContainsFunc(results, func(r client.FanoutResult) bool { return r.Err == nil }) {
		t.world.Count(fanoutPartial)
	}
	return err == nil
}

// publish has one owner after the other subscribe to a new topic, and publishes a message after each.
func publish(t *turn) {
	suffix, from := fmt.Sprint("topic-", t.serial.Add(1)), t.anySender()
	var to []*mailbox
	for _, owner := range t.owners {
		b := t.declare(owner, suffix, model.Settings{TTL: 60 * 24 * time.Hour})
		if b.extended = true; !t.ensure(b) {
			return
		}
		to = append(to, b)
		t.publishTo("*."+suffix, t.write(from, t.someFeatures()...), to)
	}
}

// publishTo publishes a letter. Every subscriber must be a recipient.
func (t *turn) publishTo(topic string, l *letter, to []*mailbox) {
	ends := map[string]func(client.Sent, error){}
	for _, b := range to {
		ends[b.name] = t.beginSend(l, b)
	}
	ctx, cancel := t.deadline()
	defer cancel()
	result, err := l.from.client().Publish(ctx, topic, l.body, l.sendOptions()...)
	for _, r := range slices.Concat(result.Recipients, result.Skipped) {
		ends[r.Mailbox](r.Sent, r.Err)
		delete(ends, r.Mailbox)
	}
	for _, b := range to {
		if end := ends[b.name]; end != nil {
			if err == nil && !t.config.Restore { // A restore may have lost the mailbox.
				t.world.Failf("%s was left out of its topic", b.name)
			}
			end(client.Sent{}, cmp.Or[error](err, &client.Error{Code: client.CodeNotFound}))
		}
	}
	if err == nil {
		t.world.Count(published)
	}
}

// overflow fills a limited mailbox, and then fans out to it and to the backlog.
func overflow(t *turn) {
	b := pick(t, slices.DeleteFunc(t.served(), func(b *mailbox) bool { return b.settings.MaxMessages != smallLimit }))
	from, failFast := t.anySender(), option(client.FailFast())
	for i := 0; i < smallLimit && t.sendPlain(from, b, failFast); i++ {
	}
	t.fanOut(t.write(from, append(t.someFeatures(), failFast)...), []*mailbox{b, t.backlog})
}

// resumeUpload breaks off a large message after some pieces, and then resumes or abandons it.
func resumeUpload(t *turn) {
	b := t.anyMailbox()
	if b.plain {
		return
	}
	l := t.write(t.anySender(), append(t.someFeatures(), keyed(), sized(2*world.BodyBytes+world.BodyBytes/4))...)
	stall := readerFunc(func([]byte) (int, error) { t.pause(time.Second, time.Second); return 0, io.EOF })
	t.upload(l, b, io.MultiReader(bytes.NewReader(l.body[:l.Size-1]), stall, iotest.ErrReader(errBrokenSource)))
	if t.chance(60) && t.pause(0, 10*time.Second) {
		t.post(l, b)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// scheduleAndCancel cancels a delayed message shortly before or after it is due.
func scheduleAndCancel(t *turn) {
	b, l := t.anyMailbox(), t.write(t.anySender(), after(t.between(5*time.Second, 15*time.Second)))
	ctx, cancel := t.deadline()
	defer cancel()
	end := t.beginSend(l, b)
	sent, err := l.from.client().Send(ctx, b.name, l.body, l.sendOptions()...)
	if end(sent, err); err == nil && t.pause(0, l.Delay+time.Second) {
		t.actWith(b, model.Cancel, []uint64{sent.Seq}, func(ctx context.Context) (int, error) {
			return l.from.client().CancelSent(ctx, b.name, sent.ID)
		})
	}
}

// exceedRate sends more than the allowance of a period at once.
func exceedRate(t *turn) {
	from, letters := t.senders[0], make([]*letter, meteredCount+3)
	for i := range letters {
		letters[i] = t.write(from)
	}
	ctx, cancel := context.WithTimeout(t.ctx, 3*meteredPeriod)
	defer cancel()
	terms := t.terms(ctx)
	burst := t.model.Burst(t.metered.name, from.name, meteredCount, meteredPeriod)
	confirmed := t.stream(ctx, letters, t.metered, oneBatch, func() {})
	// The burst ends before the nodes are asked again. If one is down, the answers of the others arrive seconds late,
	// and say nothing about a failover in those seconds.
	burst.End(model.Unknown)
	if terms == nil || !slices.Equal(terms, t.terms(ctx)) {
		return
	}
	if burst.Resolve(model.Succeeded); confirmed > meteredCount {
		t.world.Count(rateLimited)
	}
}

// terms returns the Raft terms of all groups, or nil if some group has no leader.
func (t *turn) terms(ctx context.Context) (all []uint64) {
	status, err := admin.New(t.world.Admin()).Status(ctx)
	if err != nil {
		return nil
	}
	for _, g := range status.Groups {
		if g.Leader == "" {
			return nil
		}
		all = append(all, g.Term)
	}
	return append(all, t.world.Admin().Incarnation())
}

func request(t *turn) {
	l := t.write(t.senders[0], option(client.ReplyTo(replyMailbox)))
	ctx, cancel := t.deadline()
	defer cancel()
	end := t.beginSend(l, t.jobs)
	reply, err := l.from.client().Request(ctx, t.jobs.name, l.body, l.sendOptions()...)
	if end(client.Sent{}, err); err != nil {
		return
	}
	if string(reply.Body) != replyTo(l.Label) || reply.Sender != t.jobs.owner.name {
		t.world.Failf("wrong reply: the request %s got %q from %s", l.Label, reply.Body, reply.Sender)
	}
	t.world.Count(requestAnswered)
}

func receiveSome(t *turn) {
	if t.chance(10) { // compete with the workers
		t.receive(pick(t, t.served()))
	} else {
		t.receive(pick(t, t.pulled))
	}
}

func receiveWithPattern(t *turn) {
	t.receiveFrom(t.jobs.owner, pick(t, []string{feedPattern, "*.jobs", "billing.feed.>"}))
}

// clearDeadLetters requeues the dead letters of a mailbox, or discards them.
func clearDeadLetters(t *turn) {
	b := pick(t, append(t.served(), t.ordered...))
	ctx, cancel := t.deadline()
	defer cancel()
	if all, known, _ := t.deadLetters(ctx, b); t.chance(70) {
		t.act(b, model.Requeue, all...)
	} else {
		t.act(b, model.Discard, known...)
	}
}

// postponeUntilExpiry lets two messages expire. The one that a receiver has returned must become a dead letter.
func postponeUntilExpiry(t *turn) {
	b, ok := t.create(t.owners[1], "brief", model.Settings{TTL: time.Minute, Lease: 5 * time.Second})
	if !ok || !t.sendPlain(t.anySender(), b, withReceipt()) || !t.sendPlain(t.anySender(), b, withReceipt()) {
		return
	}
	all, _ := t.pull(b.owner, model.Request{From: b.name, Max: 1}, time.Second)
	for _, d := range all {
		t.conclude(d, model.Nack, time.Second)
	}
}

// requeueBeforeDeadKeep saves a dead letter by requeueing it. It must then outlive the dead-keep period.
func requeueBeforeDeadKeep(t *turn) {
	b, ok := t.create(t.owners[1], "saved", model.Settings{DeadKeep: time.Minute, Lease: 5 * time.Second})
	if !ok || !t.send(t.anySender(), b) {
		return
	}
	all, _ := t.pull(b.owner, model.Request{From: b.name, Max: 1}, time.Second)
	for _, d := range all {
		if t.conclude(d, model.Final, 0) && t.pause(0, 20*time.Second) {
			t.act(b, model.Requeue, d.Seq)
		}
	}
}

// poisonWorker gives a worker a message that crashes it while it handles other messages, until that message is dead.
func poisonWorker(t *turn) {
	s := t.fragile
	b, ok := t.create(s, "jobs", model.Settings{Lease: 2 * time.Second, Failures: 1, Turns: t.chance(50)})
	if !ok || !t.sendPlain(t.anySender(), b, header(fate, poison)) {
		return
	}
	for range 2 {
		t.sendPlain(t.anySender(), b)
	}
	for crashes := 0; crashes < 5 && t.stop.Err() == nil; crashes++ {
		if !t.workUntilCrash(b) {
			break
		}
		t.world.Count(poisonCrashed)
	}
	ctx, cancel := t.deadline()
	defer cancel()
	if dead, _, _ := t.deadLetters(ctx, b); len(dead) == 1 {
		t.world.Count(poisonDead)
	}
}

// workUntilCrash runs a worker on b, and reports whether a poison message killed its process within some seconds.
func (t *turn) workUntilCrash(b *mailbox) bool {
	ctx, cancel := context.WithTimeout(t.stop, 10*time.Second)
	defer cancel()
	crash, done := make(chan struct{}, 1), make(chan struct{})
	c, life := b.owner.client(), t.fork()
	go func() {
		defer close(done)
		life.work(ctx, worker{owner: b.owner, client: func() *client.Client { return c }, from: b.name,
			handle: func(t *turn, _ context.Context, d *delivery) error {
				if d.Headers[fate] == poison {
					time.Sleep(200 * time.Millisecond)
					select {
					case crash <- struct{}{}:
					default:
					}
				}
				time.Sleep(time.Second)
				return t.result(d, model.Ack, 0, true, nil)
			}})
	}()
	select {
	case <-crash:
		b.owner.restart(nil)
		<-done
		return true
	case <-done:
		return false
	}
}

// useTemporaryMailbox fills a mailbox with random settings and deletes it. Sometimes it creates the name again.
func useTemporaryMailbox(t *turn) {
	s := model.Settings{Lease: 3 * time.Second, Failures: 1 + t.rng.IntN(3), DropOldest: t.chance(50),
		Strict: t.chance(25), Continue: t.chance(50), Keep: pick(t, []time.Duration{0, day})}
	if t.chance(50) {
		s.MaxMessages = 1 + t.rng.IntN(3)
	} else {
		s.MaxBytes = 2 * world.BodyBytes
	}
	b, ok := t.create(pick(t, t.owners), "temporary", s)
	if !ok {
		return
	}
	from := t.anySender()
	for range 2 + t.rng.IntN(3) {
		t.send(from, b)
	}
	t.receive(b)
	if !t.pause(0, 20*time.Second) || !t.remove(b) {
		return
	}
	if t.world.Count(mailboxDeleted); t.chance(50) && t.ensure(b) {
		t.send(from, b)
		t.receive(b)
	}
}

func restartService(t *turn) {
	pick(t, slices.Concat(t.senders, t.owners)).restart(func() { t.pause(0, 3*time.Second) })
	t.world.Count(serviceRestarted)
}
