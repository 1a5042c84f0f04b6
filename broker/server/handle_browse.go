package server

import (
	"cmp"
	"errors"
	"io"
	"math"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// followCheckEvery is how often a waiting replay checks what no wake-up tells it: whether it still has its permissions,
// and whether its connection is about to close.
const followCheckEvery = time.Second

// browse is one request to read messages without a lease.
type browse struct {
	*request
	*wire.Browse
	mail  *mailGroup
	row   *storage.Mailbox
	needs wire.Actions
	from  uint64 // From as it is stored; at least 1
}

// handleBrowse serves a peek or a replay. A request that may wait counts as a subscription, and any other as a job.
func handleBrowse(r *request, m *wire.Browse) (wire.Message, error) {
	b := &browse{request: r, Browse: m, needs: wire.ActionStat, from: max(r.server.numbers.toStored(m.From), 1)}
	if m.Bodies {
		b.needs |= wire.ActionPeek
	}
	var err error
	b.mail, b.row, err = r.mailboxByID(m.Mailbox, b.needs)
	if err != nil {
		return nil, err
	}
	if created, ok := m.Created(); ok && created != b.row.CreatedMillis {
		return nil, refusal(wire.CodeMailboxGone, "the mailbox was deleted and imported again")
	}
	if m.SinceMillis != 0 && (m.From != 0 || m.Continues) || m.WaitMillis > 0 && !m.Continues {
		return nil, refusal(wire.CodeBadRequest, "only a first request can have a time, and only a later one can wait")
	}
	release := func() { r.account.jobs.Add(-1) }
	if m.WaitMillis > 0 {
		if err := r.server.shares.subscribe(r.account); err != nil {
			return nil, err
		}
		release = func() { r.server.shares.unsubscribe(r.account) }
	} else if r.account.jobs.Add(1) > jobsPerPrincipal {
		release()
		return nil, errTooManyJobs
	}
	r.jobs.all.Go(func() {
		defer release()
		r.finish(nil, b.serve())
	})
	return nil, nil
}

// serve waits for a message if the request asks for that, reads one page and responds with it. If it returns an error,
// it has not responded.
func (b *browse) serve() error {
	end, err := b.confirmNextSeq()
	if err == nil && b.WaitMillis > 0 && b.from == end {
		end, err = b.awaitMessage()
	}
	if err != nil {
		return err
	}
	if b.Continues && b.from >= end && !b.isBeforeRestore() { // an idle follower costs no snapshot
		b.respond(&wire.BrowseReply{Next: b.From, End: b.server.numbers.toClient(end)})
		return nil
	}
	if b.Continues {
		if err := b.awaitRows(); err != nil {
			return err
		}
	}
	// A connection reads one page at a time, so a client that does not take its replies gets no more.
	select {
	case b.browseSlot <- struct{}{}:
		defer func() { <-b.browseSlot }()
	case <-b.ctx.Done():
		return errStopping
	}
	if b.awaitWritable() != nil {
		return errStopping
	}
	pace := b.listingPace()
	reply, err := b.readSnapshotPage()
	if err == nil {
		err = b.authorizeReply(reply)
	}
	if err != nil {
		return err
	}
	b.respond(reply)
	if !b.Bodies || b.States != 0 { // these can examine much more than they transfer
		pace.chargeAndPause()
	}
	return nil
}

// authorizeReply returns an error unless a reply may be sent, and commits an access record if the mailbox is audited.
// While the reply was read, the permission may have been removed, the mailbox deleted, or its access records turned on.
func (b *browse) authorizeReply(reply wire.Message) error {
	mb, err := b.authorizeMailbox(b.mail, b.row.ID, b.needs)
	page, ok := reply.(*wire.BrowseReply)
	if err != nil || !ok || !b.Bodies {
		return err
	}
	var seqs []uint64
	for i := range page.Items {
		seqs = append(seqs, page.Items[i].Seq)
	}
	if b.IsReplay() {
		return b.recordReading(b.mail, mb, machine.ReadReplay, seqs...)
	}
	return b.recordReading(b.mail, mb, machine.ReadPeek, seqs...)
}

// confirmNextSeq returns the number that the mailbox's next message gets. A node that has lost its leadership without
// knowing it would report old states, and would take a position that the new leader has given out for the future. So a
// first request, and one beyond the end, waits until a majority has confirmed that this node is up to date.
func (b *browse) confirmNextSeq() (uint64, error) {
	if b.Continues {
		if end, err := b.readNextSeq(); err != nil || b.from <= end {
			return end, err
		}
	}
	if b.mail.CatchUp(b.ctx) != nil {
		return 0, cmp.Or(b.mail.MustLead(),
			refusal(wire.CodeUnavailable, "this node cannot confirm with a majority that it still leads the group"))
	}
	end, err := b.readNextSeq()
	switch {
	case err != nil, b.CompleteFrom == 0:
	case b.from > end:
		err = withFutureHint(refusal(wire.CodePreconditionFailed,
			"position %d is in the future: the next message gets the number %d", b.From,
			b.server.numbers.toClient(end)))
	case b.SinceMillis > b.mail.NowMillis()+clockSkewMinutes*60_000:
		err = withFutureHint(refusal(wire.CodePreconditionFailed,
			"the start time is in the future: the cluster's time is %s", formatUnixMillis(b.mail.NowMillis())))
	}
	return end, err
}

// withFutureHint adds advice to the error for a start position or time that lies in the future.
func withFutureHint(err error) error {
	return &hinted{err, "Start earlier. A position is valid only for the mailbox that it was read from, and not for " +
		"a new or imported mailbox with the same name"}
}

// readNextSeq returns the number that the mailbox's next message gets, if this node still leads the group and the
// caller still has its permissions.
func (b *browse) readNextSeq() (uint64, error) {
	if err := b.mail.MustLead(); err != nil {
		return 0, err
	}
	if _, err := b.authorizeMailbox(b.mail, b.row.ID, b.needs); err != nil {
		return 0, err
	}
	end, err := b.mail.NextSeq(b.row.Number)
	return end, notFoundAsGone(err)
}

// notFoundAsGone converts the error for missing rows into errNoMailbox, because the mailbox was just deleted. It
// returns other errors unchanged.
func notFoundAsGone(err error) error {
	if errors.Is(err, storage.ErrNotFound) && !errors.Is(err, storage.ErrDamaged) {
		return errNoMailbox
	}
	return err
}

// awaitMessage waits until the mailbox has given out the number from, or the request's wait is over. It returns the
// mailbox's next number.
func (b *browse) awaitMessage() (uint64, error) {
	until := time.Now().Add(time.Duration(b.WaitMillis) * time.Millisecond)
	for {
		woken, stop := b.mail.followers.watch(b.row.ID)
		end, err := b.readNextSeq()
		left := time.Until(until)
		if err != nil || end > b.from || left <= 0 {
			stop()
			return end, err
		}
		select {
		case <-woken:
		case <-time.After(min(left, followCheckEvery)):
		case <-b.ctx.Done():
		}
		stop()
		if b.ctx.Err() != nil || b.leaving.Load() {
			return 0, errStopping
		}
	}
}

// awaitRows waits until the store has the message from. Only a reader that has caught up with the store waits.
func (b *browse) awaitRows() error {
	state, err := b.mail.Rows().MailboxState(b.row.Number)
	if err != nil || b.from < state.Next {
		return notFoundAsGone(err)
	}
	return b.mail.writeOuts.await(b.mail.WriteOut)
}

// isBeforeRestore reports whether the request has a position from before a restore, which means nothing any more.
func (b *browse) isBeforeRestore() bool {
	base := uint64(b.server.numbers)
	return b.From != 0 && b.From <= base && (b.CompleteFrom != 0 || b.Continues)
}

// readSnapshotPage waits for one of the principal's slots for listings of messages, and reads one page from a snapshot.
func (b *browse) readSnapshotPage() (wire.Message, error) {
	if !b.account.messageLists.acquire(b.ctx.Done(), time.Time{}) {
		return nil, errStopping
	}
	defer b.account.messageLists.release()
	rows, closer, err := b.openSnapshot()
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	reply, err := b.buildPage(rows)
	return reply, notFoundAsGone(err)
}

// openSnapshot returns a snapshot of the group's messages. Only a first request makes the group write its pending
// changes before.
func (b *browse) openSnapshot() (storage.Reader, io.Closer, error) {
	if !b.Continues {
		return b.mail.Messages()
	}
	rows, closer := b.mail.WrittenMessages()
	return rows, closer, nil
}

// buildPage reads the request's page from rows. The page ends before the first message that a replay has lost. If that
// leaves it empty, the result is a position_gone failure.
func (b *browse) buildPage(rows storage.Reader) (wire.Message, error) {
	g, numbers := b.mail, b.server.numbers
	log, err := newLogView(rows, b.row, confirmedNow(g), b.IsStrict())
	if err != nil {
		return nil, err
	}
	q := storage.Query{From: b.from, Limit: int(b.Limit), States: storedStates(b.States), Retention: log.retention}
	complete := uint64(math.MaxUint64) // messages from this number on must not be missed
	if b.CompleteFrom != 0 {
		complete = numbers.toStored(b.CompleteFrom)
	}
	oldest, err := log.oldestPosition(!b.Continues)
	if err == nil && b.IsReplay() && b.CompleteFrom == 0 { // The later requests will be complete from oldest on.
		oldest, err = log.afterExpiredDead(oldest)
	}
	missed := false
	if err == nil && b.SinceMillis != 0 {
		q.From, missed, err = log.positionAt(b.SinceMillis)
	}
	if err != nil {
		return nil, err
	}
	if missed && b.CompleteFrom != 0 || b.isBeforeRestore() {
		return b.positionGoneReply(log, q.From)
	}
	page := browsePage{group: g, mailbox: b.row, bodies: b.Bodies}
	page.reply.Oldest = numbers.toClient(oldest)
	if log.strict {
		oldest = log.state.Next
	}
	if max(q.From, complete) < oldest {
		q.States |= storage.StatesOf(storage.SpanPiece) // Their numbers are not gaps.
	}
	found, next, err := log.browse(q)
	if err != nil {
		return nil, err
	}
	before := uint64(math.MaxUint64)
	if b.Before != 0 {
		before = numbers.toStored(b.Before)
	}
	next = min(next, before)
	// Some messages below oldest may have outlasted their neighbours. The rows do not say why a number is missing
	// between those, so each such gap counts as a loss.
	at := q.From
	lostBefore := func(seq uint64) bool { return max(at, complete) < min(seq, oldest) }
	for i := 0; i < len(found) && found[i].Seq < before; i++ {
		p := &found[i]
		missed = lostBefore(p.Seq) || log.isLost(p) && p.Seq >= complete
		if missed {
			break
		}
		if p.State != storage.SpanPiece && !log.isExpired(p) && !page.addMessage(p) {
			next = p.Seq
			break
		}
		at = p.Seq + 1
	}
	if missed || lostBefore(next) {
		next = at
		if len(page.reply.Items) == 0 {
			return b.positionGoneReply(log, at)
		}
	}
	reply := &page.reply
	reply.Next, reply.End = numbers.toClient(max(next, q.From)), numbers.toClient(log.state.Next)
	return reply, page.addSessions()
}

// positionGoneReply returns the failure for a replay that would miss messages from a number on.
func (b *browse) positionGoneReply(log *logView, from uint64) (wire.Message, error) {
	oldest, err := log.nextUnexpired(from)
	if err != nil {
		return nil, err
	}
	f := b.reportFailure(b.mail, refusal(wire.CodePositionGone, "messages at or after this position have been removed"))
	f.SetOldest(b.server.numbers.toClient(oldest))
	if b.isBeforeRestore() {
		f.Detail = "the cluster was restored from a backup, which has given the messages new numbers"
	}
	return f, nil
}

// readUnleasedPiece returns a piece of a large message to a caller that may peek at its mailbox.
func readUnleasedPiece(r *request, m *wire.PieceGet) (wire.Message, error) {
	const needs = wire.ActionPeek | wire.ActionStat
	g, mb, err := r.mailboxByID(m.Mailbox, needs)
	if err != nil {
		return nil, err
	}
	piece, err := findPiece(g, mb, m)
	if errors.Is(err, storage.ErrNotFound) { // after a failover, the store may not have the message yet
		if err = g.writeOuts.await(g.WriteOut); err == nil {
			piece, err = findPiece(g, mb, m)
		}
	}
	if errors.Is(err, storage.ErrNotFound) {
		return nil, refusal(wire.CodePositionGone, "the large message is no longer in its mailbox")
	} else if err != nil {
		return nil, err
	}
	reply, err := g.buildPeekReply(mb,
		[]storage.Peeked{{Message: storage.Message{Seq: piece.Seq, Address: piece.Address}}})
	if err == nil { // the permission may have been removed during the read
		mb, err = r.authorizeMailbox(g, mb.ID, needs)
	}
	if err != nil {
		return nil, err
	}
	return reply, r.recordReading(g, mb, machine.ReadPeek, m.Seq)
}

// findPiece returns the row of the requested piece of a large message, without regard to leases.
func findPiece(g *mailGroup, mb *storage.Mailbox, m *wire.PieceGet) (storage.Parked, error) {
	rows, closer := g.WrittenMessages()
	defer closer.Close()
	retention := machine.RetentionOf(mb, confirmedNow(g))
	p, err := rows.Find(mb.Number, g.server.numbers.toStored(m.Seq), retention)
	switch {
	case err != nil:
		return storage.Parked{}, err
	case p.State == storage.SpanPiece || m.Index >= p.Link.Pieces:
		return storage.Parked{}, refusal(wire.CodeNotFound, "the message has no piece %d", m.Index)
	}
	return rows.Piece(mb.Number, p.Link.Name(m.Index))
}
