package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// mailSpy watches and disturbs what the server asks of its mail groups.
type mailSpy struct {
	writeOuts atomic.Int64
	lost      atomic.Uint32 // bodies of this length cannot be read
	deposed   atomic.Bool   // the node has missed the last message, and no majority confirms it
}

func (s *mailSpy) install(o *broker.Options) {
	o.Testing.WrapMail = func(g server.Mail) server.Mail { return spiedMail{g, s} }
}

type spiedMail struct {
	server.Mail
	spy *mailSpy
}

func (g spiedMail) WriteOut() error {
	g.spy.writeOuts.Add(1)
	return g.Mail.WriteOut()
}

func (g spiedMail) Messages() (storage.Reader, io.Closer, error) {
	g.spy.writeOuts.Add(1)
	return g.Mail.Messages()
}

func (g spiedMail) Body(a storage.Address) ([]byte, error) {
	if a.Length == g.spy.lost.Load() {
		return nil, io.ErrUnexpectedEOF
	}
	return g.Mail.Body(a)
}

func (g spiedMail) NextSeq(mailbox uint64) (uint64, error) {
	next, err := g.Mail.NextSeq(mailbox)
	if g.spy.deposed.Load() {
		next--
	}
	return next, err
}

func (g spiedMail) CatchUp(ctx context.Context) error {
	if g.spy.deposed.Load() {
		return io.ErrUnexpectedEOF
	}
	return g.Mail.CatchUp(ctx)
}

func (b largeBox) peek(states ...client.MessageState) []*client.StoredMessage {
	b.t.Helper()
	return try(client.Collect(b.c.Peek(b.t.Context(), client.PeekFilter{Mailbox: b.name, States: states}))).in(b.t)
}

func (b largeBox) replay(o client.ReplayOptions) got[[]*client.StoredMessage] {
	return try(client.Collect(b.c.Replay(b.t.Context(), b.name, o)))
}

// wantStored compares messages with their short descriptions: the state, the first word of the body or the code of the
// error, and the last error.
func wantStored(t *testing.T, all []*client.StoredMessage, want string) {
	t.Helper()
	var got []string
	for _, m := range all {
		text := string(m.State)
		if e, ok := errors.AsType[*client.Error](m.Err); ok {
			text += " !" + string(e.Code)
		} else if m.Message != nil {
			text += " " + strings.Fields(string(readBody(t.Context(), m.Message).in(t)))[0]
		}
		if e := m.LastError; e != nil {
			text += fmt.Sprintf(" (%d %s)", e.Code, e.Text)
		}
		got = append(got, text)
	}
	if strings.Join(got, ", ") != want {
		t.Fatalf("got  %s\nwant %s", strings.Join(got, ", "), want)
	}
}

func wantGone(t *testing.T, err error, oldest uint64) {
	t.Helper()
	gone, ok := errors.AsType[*client.PositionGoneError](err)
	if !ok || !errors.Is(err, client.CodePositionGone) || gone.Oldest != oldest {
		t.Fatalf("%v, want the oldest position %d", err, oldest)
	}
}

// padded returns a body of a size that begins with a word.
func padded(word string, size int) []byte { return fmt.Appendf(nil, "%-*s", size, word) }

func TestPeek(t *testing.T) { simulate(t, testPeek) }

func testPeek(t *testing.T) {
	var spy mailSpy
	s := newSite(t, 1, 1, withSmallPieces, spy.install, func(o *broker.Options) { o.Testing.Level = 3 })
	ctx, b := t.Context(), s.largeBox(t, "jobs")
	say := func(word string, opts ...client.SendOption) { b.send([]byte(word), io.EOF, opts...).in(t) }
	because := func(text string) client.NackOption { return client.Cause(errors.New(text)) }

	// Before the upgrade is finished, nothing can be read and no error is stored. The client needs no restart.
	say("old")
	check(t, b.next().Nack(ctx, client.Final(), client.Fail(1), because("too early")))
	try(client.Collect(s.owner.Peek(ctx, client.PeekFilter{Mailbox: "jobs"}))).fails(t, client.CodeUnsupported)
	b.replay(client.ReplayOptions{}).fails(t, client.CodeUnsupported)
	check(t, s.admin.FinishUpgrade(ctx))
	b.set(client.KeepSetting(time.Hour))

	// Every state, and every form of body.
	b.send(padded("large", 3*smallPiece), io.EOF).in(t)
	check(t, b.next().Ack(ctx))
	say("declined", client.Header("order", "7"))
	check(t, b.next().Nack(ctx, client.Fail(1), because("first")))
	check(t, b.next().Nack(ctx, client.Final(), client.Fail(402), because("card declined")))
	say("held")
	held := b.next(client.Lease(time.Hour))
	say("returned")
	check(t, b.next().Nack(ctx, because("busy")))
	say("later", client.After(time.Hour))
	b.send(padded("compressed", 900), io.EOF, client.Compress()).in(t)
	s.largeBox(t, "other")
	try(s.owner.Fanout(ctx, []string{"jobs", "other"}, padded("shared", 900))).in(t)
	const all = "dead old, retained large, dead declined (402 card declined), leased held, ready returned (0 busy), " +
		"delayed later, ready compressed, ready shared"
	before := b.show()
	wantStored(t, b.peek(), all)
	wantStored(t, b.replay(client.ReplayOptions{From: 1}).in(t), all)
	wantStored(t, b.peek(client.StateDelayed, client.StateRetained), "retained large, delayed later")
	if after := b.show(); after.Ready != before.Ready || after.Leased != 1 {
		t.Errorf("reading has changed %+v to %+v", before, after)
	}
	stored := b.peek()
	dead, leased, delayed := stored[2], stored[3], stored[5]
	if dead.Attempts != 2 || dead.DeadReason != "verdict" || dead.Message.Headers["order"] != "7" ||
		!dead.LastError.At.Equal(dead.LastFailed) || leased.ID != held.ID ||
		leased.Until.Sub(held.LeaseEnds()).Abs() > time.Second || time.Until(delayed.Until) < 59*time.Minute {
		t.Errorf("%+v\n%+v\n%+v", dead, leased, delayed)
	}
	try(0, dead.Message.Ack(ctx)).fails(t, client.CodeConfig)
	page := client.PeekFilter{Mailbox: "jobs", After: dead.Seq, Limit: 2, Metadata: true}
	wantStored(t, try(client.Collect(s.owner.Peek(ctx, page))).in(t), "leased, ready")
	page.States = []client.MessageState{"odd"}
	try(client.Collect(s.owner.Peek(ctx, page))).fails(t, client.CodeBadRequest)

	// The lists have the same ids, and an operator sees those but nothing that is sealed.
	letters := try(client.Collect(s.admin.DeadMessages(ctx, client.DeadFilter{Mailbox: "jobs"}))).in(t)
	scheduled := try(client.Collect(s.admin.ScheduledMessages(ctx, client.ScheduledFilter{Mailbox: "jobs"}))).in(t)
	seen := largeBox{t, s.admin, "jobs"}.peek(client.StateDead)[1]
	if letters[1].ID != dead.ID || scheduled[0].ID != delayed.ID || seen.ID != dead.ID || seen.Err == nil ||
		seen.Message != nil || seen.LastError != nil {
		t.Errorf("%+v\n%+v\n%+v", letters, scheduled, seen)
	}
	stranger := s.connect("stranger", local.Service)
	try(client.Collect(stranger.Peek(ctx, client.PeekFilter{Mailbox: "jobs"}))).fails(t, client.CodePermissionDenied)

	// A body that no node can read is shown as such, and hides no other. A replay waits a little for it.
	spy.lost.Store(uint32(delayed.Bytes))
	wantStored(t, b.peek()[4:7], "ready returned (0 busy), delayed !unavailable, ready compressed")
	wantStored(t, b.replay(client.ReplayOptions{From: delayed.Seq}).in(t)[:2], "delayed !unavailable, ready compressed")
	time.AfterFunc(2*time.Second, func() { spy.lost.Store(0) })
	wantStored(t, b.replay(client.ReplayOptions{From: delayed.Seq}).in(t)[:1], "delayed later")

	// The last error survives a requeue and an import. A large message that is removed meanwhile is not a forgery.
	try(s.owner.Requeue(ctx, "jobs", dead.Seq)).in(t)
	file := b.export()
	b.set(client.KeepSetting(0))
	readBody(ctx, stored[1].Message).fails(t, client.CodePositionGone)
	b.remove()
	b.load(file).in(t)
	wantStored(t, b.peek(), strings.NewReplacer("dead d", "ready d", "leased", "ready").Replace(all))

	// A message that waits behind its key has a state of its own. A receipt that the cluster wrote has no body.
	keyed := s.largeBox(t, "keyed")
	try(s.owner.CreateMailbox(ctx, "receipts", client.With(client.OpensSetting(client.OpensReceipts)))).in(t)
	keyed.send([]byte("pay"), io.EOF, client.OrderKey("7"), client.ReceiptTo("receipts")).in(t)
	keyed.send([]byte("cancel"), io.EOF, client.OrderKey("7")).in(t)
	check(t, keyed.next().Nack(ctx, client.Final(), because("no funds")))
	wantStored(t, keyed.peek(), "dead pay (0 no funds), waiting cancel")
	wantStored(t, keyed.peek(client.StateWaiting), "waiting cancel")
	time.Sleep(time.Second)
	wantStored(t, largeBox{t, s.owner, "receipts"}.peek(), "ready !unsupported")

	if strings.Contains(s.logs.String(), "card declined") {
		t.Error("a node has logged an error text")
	}
}

func TestReplayPositions(t *testing.T) { simulate(t, testReplayPositions) }

func testReplayPositions(t *testing.T) {
	testkit.NotInShortRace(t)
	s := newSite(t, 1, 1)
	ctx, b := t.Context(), s.largeBox(t, "log", client.KeepSetting(time.Hour), client.KeepMessagesSetting(3))
	from := func(seq uint64) got[[]*client.StoredMessage] { return b.replay(client.ReplayOptions{From: seq}) }
	since := func(at time.Time) got[[]*client.StoredMessage] { return b.replay(client.ReplayOptions{Since: at}) }
	wantStored(t, from(1).in(t), "")
	var times []time.Time
	for n := 1; n <= 7; n++ {
		time.Sleep(time.Second)
		times = append(times, time.Now())
		s.send("log", n, n+1, 1)
	}
	wantStored(t, since(time.Unix(1, 0)).in(t)[:1], "ready 1")
	check(t, b.next().Nack(ctx, client.Final()))
	s.consume("log", 5)

	// The messages 2 and 3 are gone. The dead letter before them is still there, and only a replay without a position
	// passes the gap.
	const rest = "retained 4, retained 5, retained 6, ready 7"
	wantStored(t, from(0).in(t), "dead 1, "+rest)
	wantStored(t, from(4).in(t), rest)
	wantStored(t, from(8).in(t), "")
	wantGone(t, from(3).err, 4)
	wantGone(t, from(1).err, 4)
	from(9).fails(t, client.CodePreconditionFailed)
	wantStored(t, since(times[3]).in(t), rest)
	wantStored(t, since(times[5]).in(t), "retained 6, ready 7")
	wantStored(t, since(time.Now()).in(t), "")
	wantGone(t, since(times[2]).err, 4)
	since(time.Now().Add(time.Hour)).fails(t, client.CodePreconditionFailed)
	b.replay(client.ReplayOptions{From: 4, Since: times[3]}).fails(t, client.CodeBadRequest)

	// A follower that falls behind is told so, and skips nothing. It has fetched three pages at most.
	next, sent := uint64(4), 7
	for m, err := range s.owner.Replay(ctx, "log", client.ReplayOptions{From: next, Follow: true}) {
		if err != nil {
			wantGone(t, err, uint64(sent-2))
			break
		}
		if m.Seq != next || int(next) == sent && sent > 7 {
			t.Fatalf("message %d came in the place of %d, of %d", m.Seq, next, sent)
		}
		for next++; sent < 17; sent++ {
			s.send("log", sent+1, sent+2, 1)
			if time.Sleep(time.Second); sent == 16 {
				s.consume("log", 11)
			}
		}
	}

	// A restore gives the messages new numbers, so no earlier position is valid.
	s.backUp()
	s, _ = s.lose()
	b.c = s.owner
	all := from(0).in(t)
	wantStored(t, all, "dead 1, retained 15, retained 16, retained 17")
	wantGone(t, from(16).err, all[0].Seq)
	wantStored(t, from(all[2].Seq).in(t), "retained 16, retained 17")
}

// A log without a consumer loses messages by their TTL or to its size limit, with or without keep.
func TestReplayOfUnconsumedLogs(t *testing.T) { simulate(t, testReplayOfUnconsumedLogs) }

func testReplayOfUnconsumedLogs(t *testing.T) {
	testkit.NotInShortRace(t)
	s := newSite(t, 1, 1)
	keep, ttl := client.KeepSetting(time.Hour), client.LifeSetting(time.Minute)
	aging := []largeBox{s.largeBox(t, "plain", ttl), s.largeBox(t, "kept", ttl, keep)}
	bounded := s.largeBox(t, "bounded", keep, client.MaxMessagesSetting(2),
		client.Setting{Setting: wire.SettingOverflow, Value: 1})
	s.send("bounded", 1, 6, 1)
	var expires time.Time
	for _, b := range aging {
		s.send(b.name, 1, 4, 1)
		expires = b.peek()[2].Expires
	}
	time.Sleep(time.Until(expires) + time.Second) // the messages are not removed yet
	for _, b := range aging {
		s.send(b.name, 4, 6, 1)
		later := &wire.Browse{
			Mailbox: wire.MailboxRef{Slot: wire.SlotOf(b.name), ID: b.show().ID}, From: 2, CompleteFrom: 1, Limit: 9,
			Continues: true,
		}
		if f := refused(t, s.leading(t, siteOwner, b.name).call(later), wire.CodePositionGone); f.Oldest() != 4 {
			t.Errorf("a reader of %s that has fallen behind is sent to %d", b.name, f.Oldest())
		}
	}
	for _, b := range append(aging, bounded) {
		wantGone(t, b.replay(client.ReplayOptions{From: 3}).err, 4)
		wantStored(t, b.replay(client.ReplayOptions{From: 4}).in(t), "ready 4, ready 5")
		wantStored(t, b.replay(client.ReplayOptions{}).in(t), "ready 4, ready 5")
	}
}

func TestFollowers(t *testing.T) { simulate(t, testFollowers) }

func testFollowers(t *testing.T) {
	testkit.NotInShortRace(t)
	var spy mailSpy
	s := newSite(t, 3, 1, spy.install)
	b := s.largeBox(t, "log", client.KeepSetting(time.Hour))
	s.create("other")
	var positions [8]atomic.Uint64
	ended := make(chan error)
	for i := range positions {
		go func() {
			var last error
			for m, err := range s.owner.Replay(t.Context(), "log", client.ReplayOptions{From: 1, Follow: true}) {
				if last = err; err == nil && (m.Err != nil || m.Seq != positions[i].Add(1) ||
					string(bytes.TrimSpace(m.Message.Body)) != fmt.Sprint(m.Seq)) {
					t.Errorf("follower %d at %d got %+v", i, positions[i].Load(), m)
				}
			}
			ended <- last
		}()
	}
	allReach := func(seq uint64) (took time.Duration) {
		t.Helper()
		began := time.Now()
		for i := range positions {
			eventually(t, "the followers", func() bool { return positions[i].Load() == seq })
		}
		return time.Since(began)
	}
	s.send("log", 1, 201, 1)
	s.consume("log", 200)
	allReach(200)

	// Idle followers cause no write-outs, and busy ones share a few.
	time.Sleep(time.Second)
	spy.writeOuts.Store(0)
	s.send("other", 0, 1, 1)
	if time.Sleep(25 * time.Second); spy.writeOuts.Load() != 0 {
		t.Errorf("idle followers have caused %d write-outs", spy.writeOuts.Load())
	}
	began := time.Now()
	for n := 201; n <= 240; n++ {
		s.send("log", n, n+1, 1)
	}
	if late := allReach(240); late > 200*time.Millisecond {
		t.Errorf("the followers were not woken, and are %v late", late)
	}
	if n, most := spy.writeOuts.Load(), int64(time.Since(began)/(50*time.Millisecond))+2; n > most {
		t.Errorf("%d write-outs, want at most %d", n, most)
	}

	// A leader that has missed messages calls no position the future, and does not end a replay early.
	ref := wire.MailboxRef{Slot: wire.SlotOf("log"), ID: b.show().ID}
	conn := s.leading(t, siteOwner, "log")
	spy.deposed.Store(true)
	for _, continues := range []bool{false, true} {
		m := &wire.Browse{Mailbox: ref, From: 241, CompleteFrom: 1, Limit: 1, Continues: continues}
		refused(t, conn.call(m), wire.CodeUnavailable)
	}
	spy.deposed.Store(false)
	refused(t, conn.call(&wire.Browse{Mailbox: ref, Limit: 1, WaitMillis: 1}), wire.CodeBadRequest)

	// Followers outlast a failover, and an outage that is longer than a request's timeout.
	leader := s.leaderOf(t, 1)
	s.kill(leader)
	s.send("log", 241, 245, 1)
	allReach(244)
	s.kill()
	time.Sleep(time.Minute)
	check(t, s.start("n1", "n2", "n3"))
	s.send("log", 245, 250, 1)
	allReach(249)

	// They do not go on in another mailbox with the same name.
	b.remove()
	s.create("log")
	for range positions {
		if err := <-ended; !errors.Is(err, client.CodeMailboxGone) {
			t.Errorf("a follower ends with %v", err)
		}
	}
}
