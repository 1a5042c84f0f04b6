package client

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

const (
	// followWait is how long one request of a replay waits for a new message.
	followWait = 20 * time.Second
	// unreadableTries is how often a replay asks for a body that no node can read, a second apart, before it reports
	// the message as unreadable. The node that has the body may only be restarting.
	unreadableTries = 5
)

// A browser fetches the pages of one peek or replay. It runs ahead of the program, so that one page is transferred
// while an earlier one is opened or consumed.
type browser struct {
	box            *mailbox
	replay, follow bool
	anySender      bool    // senders are not judged, so the program must not get the messages
	left           int     // how many more messages are wanted; 0 for all
	position       *uint64 // see [ReplayOptions.Position]; only the program's goroutine writes to it
	cursor         *Cursor // likewise
	wantedTag      string  // that of the cursor at the start

	request    wire.Browse // the next one
	tag        string      // see cursorTagOf; it does not change after the first page
	closed     error       // why a peek that wanted bodies reads only metadata
	unreadable int         // how often the body at request.From was missing
	stale      bool        // the name was looked up again
	done       bool
}

// browse returns the iterator of a peek or replay. prepare checks the options and sets the first request.
func (c *Client) browse(ctx context.Context, name string, prepare func(*browser) error,
) iter.Seq2[*StoredMessage, error] {
	return func(yield func(*StoredMessage, error) bool) {
		b, err := new(browser), c.checkUsable(ctx)
		if err == nil {
			b.box, err = c.mailbox(name)
		}
		if err == nil {
			err = prepare(b)
		}
		if err == nil {
			err = b.visitMessages(ctx, func(m *StoredMessage) bool { return yield(m, nil) })
		}
		if err != nil && !(b.follow && ctx.Err() != nil) {
			yield(nil, err)
		}
	}
}

// visitMessages calls visit for every message. It returns nil as soon as visit returns false.
func (b *browser) visitMessages(ctx context.Context, visit func(*StoredMessage) bool) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	pages := make(chan *browsePage, 1)
	var failed error // set before pages is closed
	if !b.box.c.transport.Go(func() {
		defer close(pages)
		failed = b.fetchAll(ctx, pages)
	}) {
		return errs.New(CodeClosed, errs.ErrClosed, "")
	}
	for page := range pages {
		page.opening.Wait()
		b.storePosition(page, 0)
		for i := range page.messages {
			if ctx.Err() != nil {
				return errs.Ended(context.Cause(ctx), nil, false)
			}
			m, err := page.takeMessage(ctx, i)
			if err != nil {
				return err
			}
			b.storePosition(page, i+1)
			if !visit(m) {
				return nil
			}
			if b.replay && m.Message != nil {
				if err := m.Message.pinSender(ctx); err != nil {
					return err
				}
			}
		}
	}
	return failed
}

// storePosition sets the caller's Position and Cursor to what follows the first n messages of a page.
func (b *browser) storePosition(page *browsePage, n int) {
	next := page.reply.Next
	if n < len(page.reply.Items) {
		next = page.reply.Items[n].Seq
	}
	if b.position != nil {
		*b.position = next
	}
	if b.cursor != nil {
		*b.cursor = Cursor{next, b.tag}
	}
}

// fetchAll fetches the pages in order, and sends them to a channel until none is left. A follower outlasts outages.
func (b *browser) fetchAll(ctx context.Context, pages chan<- *browsePage) error {
	c := b.box.c
	for !b.done {
		page, err := b.fetchPage(ctx)
		if err != nil {
			if b.follow && errs.As(err).Retryable && beat.Sleep(ctx, pace.BackoffMost) == nil {
				continue // the client reports the outage as an event
			}
			return err
		}
		if len(page.messages) == 0 && b.position == nil && b.cursor == nil {
			continue
		}
		page.openAhead(ctx)
		select {
		case pages <- page:
		case <-ctx.Done():
			return errs.Ended(context.Cause(ctx), nil, false)
		case <-c.ctx.Done():
			return errs.New(CodeClosed, errs.ErrClosed, "")
		}
	}
	return nil
}

// fetchPage requests the next page, and prepares the request after it. A peek that may not read bodies falls back to
// metadata.
func (b *browser) fetchPage(ctx context.Context) (*browsePage, error) {
	c, m := b.box.c, &b.request
	if b.unreadable > 0 {
		beat.Sleep(ctx, time.Second)
	}
	if m.Continues { // the caller's deadline is for the whole iteration
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, pace.DefaultTimeout+time.Duration(m.WaitMillis)*time.Millisecond)
		defer stop()
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	page := &browsePage{mailbox: b.box.name, replay: b.replay, follow: b.follow, anySender: b.anySender}
	var err error
	if page.reader, err = b.resolveMailbox(ctx); err != nil {
		return nil, err
	}
	if b.replay && !m.Continues {
		if err := b.identifyMailbox(ctx); err != nil {
			return nil, err
		}
	}
	m.Limit = wire.BatchItems
	if b.left > 0 {
		m.Limit = uint32(min(b.left, wire.BatchItems))
	}
	err = c.callSlot(ctx, m.Mailbox.Slot, m, &page.reply)
	switch {
	case errs.Is(err, CodePermissionDenied) && m.Bodies && !b.replay:
		b.closed, m.Bodies = c.explainDenial(b.box.name, wire.ActionPeek, err), false
		return b.fetchPage(ctx)
	case errs.Is(err, CodeMailboxGone) && !m.Continues && m.Bodies && b.box.cachedView().Ref == m.Mailbox && !b.stale:
		b.box.markOutdated(m.Mailbox) // the mailbox may have been created again since this client looked it up
		b.stale = true
		return b.fetchPage(ctx)
	case err != nil && m.Bodies:
		return nil, withOldest(c.explainDenial(b.box.name, wire.ActionPeek|wire.ActionStat, err))
	case err != nil:
		return nil, c.explainDenial(b.box.name, wire.ActionStat, err)
	}
	if page.reader != nil && !page.acceptSessions() {
		if page.reader, err = b.freshReader(ctx); err != nil {
			return nil, err
		}
	}
	if err := b.advanceRequest(&page.reply); err != nil {
		return nil, errs.New(CodeInternal, err, "invalid reply from the node")
	}
	page.initMessages(b.closed)
	return page, nil
}

// resolveMailbox sets the mailbox of the request, and returns the reader for its reply if it has bodies. The reader is
// taken anew for each page, because a long replay outlasts key epochs and must renew the mailbox's keys as a receiver
// does.
func (b *browser) resolveMailbox(ctx context.Context) (*reader, error) {
	c, m := b.box.c, &b.request
	if m.Bodies {
		r, err := b.box.reader(ctx)
		if known := b.box.cachedView(); c.checkCanReceive() != nil ||
			errs.Is(err, CodeNoKey) && known != nil && known.Owner != c.Principal() && !b.box.keys.Owns(known) {
			err = b.notOwnerError()
		}
		switch {
		case err == nil && m.Continues && r.known.Ref != m.Mailbox:
			return nil, errs.FromCode(wire.CodeMailboxGone, 0, "the mailbox was deleted")
		case err == nil:
			m.Mailbox, r.large = r.known.Ref, true
			return r, nil
		case b.replay || m.Continues || errs.As(err).Retryable:
			return nil, err
		}
		b.closed, m.Bodies = err, false
	}
	if !m.Continues {
		var info wire.MailboxInfo
		if err := c.callSlot(ctx, b.box.slot, &wire.MailboxShow{Name: b.box.name}, &info); err != nil {
			return nil, c.explainDenial(b.box.name, wire.ActionStat, err)
		}
		m.Mailbox = wire.MailboxRef{Slot: b.box.slot, ID: info.ID}
	}
	return nil, nil
}

// identifyMailbox ties a replay to the mailbox that has the name now, and refuses the cursor of any other.
func (b *browser) identifyMailbox(ctx context.Context) error {
	c := b.box.c
	var info wire.MailboxInfo
	if err := c.callSlot(ctx, b.box.slot, &wire.MailboxShow{Name: b.box.name}, &info); err != nil {
		return c.explainDenial(b.box.name, wire.ActionPeek|wire.ActionStat, err)
	}
	b.tag = cursorTagOf(&info)
	if b.wantedTag != "" && b.wantedTag != b.tag {
		return foreignCursorError()
	}
	b.request.SetCreated(info.CreatedMillis)
	return nil
}

// notOwnerError returns the error for a client that does not have the identity of the mailbox's owner.
func (b *browser) notOwnerError() *Error {
	e := errs.New(CodePermissionDenied, nil, "only the mailbox's owner can open its messages")
	if b.replay {
		e.Code = CodeNoKey // as for a receiver
	}
	e.Hint = "Connect with the owner's identity and key store"
	if known := b.box.cachedView(); known != nil && known.Owner != b.box.c.Principal() {
		e.Hint = onlyOwnerHint(known.Owner)
	}
	return e
}

// freshReader returns a reader with the mailbox's present key record and keys. Those that the client remembers may be
// older than a message: another process can have created a key epoch, or rekeyed the identity.
func (b *browser) freshReader(ctx context.Context) (*reader, error) {
	known, err := b.box.resolve(ctx, 0)
	if err == nil {
		_, err = b.box.keys.LoadRing(ctx, known)
	}
	if err != nil {
		return nil, err
	}
	r, err := b.box.reader(ctx)
	if err != nil {
		return nil, err
	}
	r.large = true
	if r.known.Ref != b.request.Mailbox {
		return nil, errs.FromCode(wire.CodeMailboxGone, 0, "the mailbox was deleted")
	}
	return r, nil
}

// advanceRequest checks a reply and prepares the request that follows it.
func (b *browser) advanceRequest(reply *wire.BrowseReply) error {
	m := &b.request
	next := m.From
	for i := range reply.Items {
		if seq := reply.Items[i].Seq; seq < next || seq >= reply.Next || i >= int(m.Limit) {
			return errors.New("a message is out of order")
		}
		next = reply.Items[i].Seq + 1
	}
	if reply.Next < next {
		return errors.New("the position has moved back")
	}
	if b.replay {
		b.retryUnreadable(reply)
	}
	if !m.Continues {
		if !b.follow {
			m.Before = reply.End
		}
		if b.replay && m.CompleteFrom == 0 { // a few messages below it may have outlasted their neighbours
			m.CompleteFrom = max(reply.Oldest, 1)
		}
	}
	m.From, m.SinceMillis, m.Continues = reply.Next, 0, true
	if b.follow {
		m.WaitMillis = min(uint32(followWait.Milliseconds()), b.box.c.limits().WaitMillis)
	}
	b.done = !b.follow && m.From >= m.Before || b.left > 0 && b.left == len(reply.Items)
	b.left = max(b.left-len(reply.Items), 0)
	return nil
}

// retryUnreadable cuts a reply before a message without a body, unless that message has been requested often enough.
func (b *browser) retryUnreadable(reply *wire.BrowseReply) {
	i := slices.IndexFunc(reply.Items, func(it wire.BrowseItem) bool { return len(it.Body) == 0 })
	if i != 0 {
		b.unreadable = 0
	}
	if i < 0 {
		return
	}
	b.unreadable++
	if b.unreadable >= unreadableTries {
		b.unreadable = 0
		return
	}
	reply.Items, reply.Next = reply.Items[:i], reply.Items[i].Seq
}
