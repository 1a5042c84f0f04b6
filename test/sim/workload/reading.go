package workload

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	lastErrorRead    = world.Declare("last error read")
	largeRead        = world.Declare("large message read without a lease")
	retainedForMonth = world.DeclareRare("retained message read after more than a month")
	messageFollowed  = world.Declare("message seen by a follower")
	positionGone     = world.Declare("replay refused with position_gone")
	messagePurged    = world.Declare("message purged")
	sentDuringPurge  = world.Declare("message sent between the count and the purge")
)

// states has the states of the client in the order of the model's bits.
var states = []client.MessageState{client.StateReady, client.StateLeased, client.StateDelayed, client.StateWaiting,
	client.StateDead, client.StateRetained}

var readIn = func() map[client.MessageState]world.Event {
	events := map[client.MessageState]world.Event{}
	for _, s := range states {
		events[s] = world.Declare("message read in the state " + string(s))
	}
	return events
}()

func clientStates(set model.States) (all []client.MessageState) {
	for i, s := range states {
		if set&(1<<i) != 0 {
			all = append(all, s)
		}
	}
	return all
}

// someStates returns all states, or a random set of them.
func (t *turn) someStates() model.States {
	if t.chance(40) {
		return model.AllStates
	}
	return 1 + model.States(t.rng.IntN(int(model.AllStates)))
}

var errUnavailable = errors.New("a body cannot be read")

// saw records a message that a reader has seen. It returns errUnavailable if a fault keeps it from reading the body.
func (t *turn) saw(ctx context.Context, r *model.Reading, s *client.StoredMessage) error {
	seen := model.Stored{ID: s.ID.String(), Seq: s.Seq, State: 1 << slices.Index(states, s.State), Attempts: s.Attempts}
	defer func() { r.Saw(seen) }()
	if t.failed(s.Err, "open %s %d", s.Mailbox, s.Seq) {
		seen.Unopened = s.Err.Error()
		if e, ok := errors.AsType[*client.Error](s.Err); ok {
			seen.Unopened = string(e.Code)
		}
		if errors.Is(s.Err, client.CodeUnavailable) {
			return errUnavailable
		}
		return nil
	}
	m := s.Message
	body, err := readBody(ctx, m)
	if t.failed(err, "read %s %d", s.Mailbox, s.Seq) {
		seen.Unopened = string(client.CodeUnavailable)
		return errUnavailable
	}
	seen.Label, seen.Sender, seen.Content = label(body), m.Sender, digest(body, m.Headers, m.Priority)
	if s.LastError != nil && s.LastError.Text != "" {
		seen.LastError = s.LastError.Text
		t.world.Count(lastErrorRead)
	}
	if t.world.Count(readIn[s.State]); m.IsLarge() {
		t.world.Count(largeRead)
	}
	if s.State == client.StateRetained && time.Since(m.SentAt) > 31*day {
		t.world.Count(retainedForMonth)
	}
	return nil
}

// readBody returns the body of a message, which it fetches if the message is large.
func readBody(ctx context.Context, m *client.Message) ([]byte, error) {
	if !m.IsLarge() {
		return m.Body, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	reader := m.Open(ctx)
	defer reader.Close()
	return io.ReadAll(reader)
}

// read peeks at b or replays it, and returns the numbers that it has seen. It fails unless it has reached the end and
// could fetch every body.
func (t *turn) read(ctx context.Context, b *mailbox, q model.Query) (seqs []uint64, err error) {
	r, c := t.model.Read(b.name, q), b.owner.client()
	var all iter.Seq2[*client.StoredMessage, error]
	if q.Replay {
		all = c.Replay(ctx, b.name, client.ReplayOptions{From: q.From})
	} else {
		all = c.Peek(ctx, client.PeekFilter{Mailbox: b.name, States: clientStates(q.States)})
	}
	var unread error
	for s, failure := range all {
		if err = failure; err == nil {
			seqs, unread = append(seqs, s.Seq), errors.Join(unread, t.saw(ctx, r, s))
		}
	}
	t.endReading(r, b, err)
	return seqs, errors.Join(err, unread)
}

func (t *turn) endReading(r *model.Reading, b *mailbox, err error) {
	if t.failed(err, "read %s", b.name) && errors.Is(err, client.CodePositionGone) {
		r.Gone()
		t.world.Count(positionGone)
	}
	r.End(outcome(err))
}

// readAll requires that a healthy cluster shows every message of b with its body.
func (t *turn) readAll(b *mailbox) {
	t.insist("read "+b.name, func(ctx context.Context) error {
		_, err := t.read(ctx, b, model.Query{Replay: t.chance(30)})
		return err
	})
}

// browse reads b with the deadline of one call.
func (t *turn) browse(b *mailbox, q model.Query) []uint64 {
	ctx, cancel := t.deadline()
	defer cancel()
	seqs, _ := t.read(ctx, b, q)
	return seqs
}

func peek(t *turn) {
	t.browse(pick(t, t.all()), model.Query{States: t.someStates()})
}

// purge deletes the messages of b that are in some states. It calls between after the count, unless that is nil.
func (t *turn) purge(b *mailbox, set model.States, between func()) {
	call := t.model.Purge(b.name, set)
	purged, err := b.owner.client().PurgeMailbox(t.ctx, b.name, client.PurgeOptions{
		States: clientStates(set), Timeout: pick(t, []time.Duration{time.Second, 15 * time.Second}),
		Confirm: func(client.Purged) bool {
			if call.Counted(); between != nil {
				between()
			}
			return true
		}})
	call.End(outcome(err))
	t.failed(err, "purge %v of %s", clientStates(set), b.name)
	t.world.Add(messagePurged, int(purged.Removed))
}

// purgeStanding purges one state of a mailbox in the middle of its traffic.
func purgeStanding(t *turn) { t.purge(pick(t, t.pulled), 1<<t.rng.IntN(len(states)), nil) }

// inspectAndPurge brings the messages of a new mailbox into several states, and reads it before and after a purge.
func inspectAndPurge(t *turn) {
	s := model.Settings{TTL: longTTL, Lease: 10 * time.Second, Failures: 1 + t.rng.IntN(2), Signs: t.chance(50),
		Keep: pick(t, []time.Duration{time.Minute, day}), KeepMessages: t.rng.IntN(3)}
	b, ok := t.create(t.owners[1], "inbox", s)
	if !ok {
		return
	}
	for sent := 0; sent < 3 && t.send(t.anySender(), b); {
		sent++
	}
	t.sendEvents(b, 3)
	learned := time.Now()
	seqs := t.browse(b, model.Query{})
	t.receive(b)
	t.receive(b)
	t.browse(b, model.Query{States: t.someStates()})
	if !t.pause(0, 10*time.Second) {
		return
	}
	t.purge(b, t.someStates(), func() {
		if t.sendPlain(t.anySender(), b) {
			t.world.Count(sentDuringPurge)
		}
	})
	if len(seqs) > 0 {
		t.browse(b, model.Query{Replay: true, From: pick(t, seqs), Learned: learned})
	}
}

// fallBehind replays a new mailbox from a position that its retention has passed.
func fallBehind(t *turn) {
	b, ok := t.create(t.owners[1], "short-log", model.Settings{TTL: longTTL, Keep: day, KeepMessages: 1})
	for sent := 0; sent < 3; sent++ {
		if !ok || !t.sendPlain(t.anySender(), b) {
			return
		}
	}
	learned := time.Now()
	seqs := t.browse(b, model.Query{})
	all, _ := t.pull(b.owner, model.Request{From: b.name, Max: 2 + t.rng.IntN(2)}, time.Second)
	for _, d := range all {
		t.conclude(d, model.Ack, 0)
	}
	if len(seqs) > 0 && t.pause(0, 5*time.Second) {
		t.browse(b, model.Query{Replay: true, From: seqs[t.rng.IntN(min(2, len(seqs)))], Learned: learned})
	}
}

// follow replays the log until ctx ends. It sometimes takes a break, and resumes at its position.
func (t *turn) follow(ctx context.Context) {
	b := t.log
	for q := (model.Query{Replay: true}); ctx.Err() == nil; {
		began := time.Now()
		r := t.model.Read(b.name, q)
		err := t.followFrom(ctx, r, q.From)
		t.endReading(r, b, err)
		q = model.Query{Replay: true}
		if gone, ok := errors.AsType[*client.PositionGoneError](err); ok && t.chance(70) {
			q.From, q.Learned = gone.Oldest, began
		}
		world.Sleep(ctx, time.Second)
	}
}

// followFrom continues one reading until its position is gone or ctx ends.
func (t *turn) followFrom(ctx context.Context, r *model.Reading, position uint64) (err error) {
	b := t.log
	for rest := time.Duration(0); world.Sleep(ctx, rest); {
		rest = time.Second
		options := client.ReplayOptions{From: position, Follow: true}
		for s, err := range b.owner.client().Replay(ctx, b.name, options) {
			if errors.Is(err, client.CodePositionGone) {
				return err
			} else if err != nil {
				t.checkGaveUp(ctx, "the follower of "+b.name, err)
				break
			}
			t.saw(ctx, r, s)
			t.world.Count(messageFollowed)
			if position = s.Seq + 1; s.Err == nil {
				t.followed.Store(label(s.Message.Body), true)
			}
			if t.stop.Err() == nil && t.chance(15) {
				rest = t.between(time.Second, 40*time.Second)
				break
			}
		}
	}
	return ctx.Err()
}

// probeFollower checks that the follower, which has run through all faults, sees a new message.
func (t *turn) probeFollower() {
	l := t.write(t.anySender(), keyed())
	if t.insist("send to "+t.log.name, func(context.Context) error { return t.post(l, t.log) }) &&
		!world.Poll(t.ctx, workerPatience, func() bool { _, seen := t.followed.Load(l.Label); return seen }) &&
		t.ctx.Err() == nil {
		t.judge(t.log)
		t.world.Failf("no progress: the follower of %s did not see %s within %v", t.log.name, l.Label, workerPatience)
	}
}
