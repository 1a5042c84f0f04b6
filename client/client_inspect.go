package client

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/wire"
)

// DeadMessage holds the metadata of a message in a mailbox's dead-letter queue. [Client.Peek] reads its body and its
// last error.
type DeadMessage struct {
	Seq      uint64 // sequence number in the mailbox
	Reason   string // failures, verdict, bad_seal or expired
	Attempts int    // number of deliveries
	Failures int
	Stored   time.Time
	Expires  time.Time // when the dead letter is deleted
	Bytes    int       // stored size
	// FirstFailed and LastFailed are the times of the first and last failure, or zero if the cluster did not record
	// them. The message became a dead letter at LastFailed.
	FirstFailed, LastFailed time.Time
	Mailbox                 string    // the mailbox that contains the message
	ID                      MessageID // zero if the node cannot read the message
}

// DeadFilter selects the dead letters that [Client.DeadMessages] lists.
type DeadFilter struct {
	Mailbox string // a name or a wildcard pattern; see [IsPattern]
	After   uint64 // list only higher sequence numbers; not allowed with a pattern
}

// DeadMessages lists a mailbox's dead-letter queue in order of sequence number. The principal must own the mailbox or
// have the stat permission. With a wildcard pattern, it lists the dead letters of each matching mailbox that
// [Client.Mailboxes] returns, one mailbox at a time.
func (c *Client) DeadMessages(ctx context.Context, f DeadFilter) iter.Seq2[DeadMessage, error] {
	if IsPattern(f.Mailbox) {
		return c.listDeadByPattern(ctx, f)
	}
	page := func(ctx context.Context, after uint64, limit int) ([]DeadMessage, uint64, error) {
		return c.fetchDeadPage(ctx, f.Mailbox, after, limit)
	}
	return transport.Paged(ctx, f.After, page)
}

// listDeadByPattern iterates over the dead letters of all mailboxes that match the filter's pattern.
func (c *Client) listDeadByPattern(ctx context.Context, f DeadFilter) iter.Seq2[DeadMessage, error] {
	return func(yield func(DeadMessage, error) bool) {
		if f.After != 0 {
			yield(DeadMessage{}, errs.New(CodeBadRequest, nil,
				"DeadFilter.After cannot be used with a wildcard pattern"))
			return
		}
		for box, err := range c.Mailboxes(ctx, MailboxFilter{Pattern: f.Mailbox}) {
			if err != nil {
				yield(DeadMessage{}, err)
				return
			}
			if box.Dead == 0 {
				continue
			}
			for m, err := range c.DeadMessages(ctx, DeadFilter{Mailbox: box.Name}) {
				if errs.Is(err, CodeNotFound) { // it was deleted meanwhile
					break
				}
				if !yield(m, err) || err != nil {
					return
				}
			}
		}
	}
}

// fetchDeadPage returns up to limit dead letters after a sequence number, and where the next page begins.
func (c *Client) fetchDeadPage(ctx context.Context, mailbox string, after uint64, limit int,
) (all []DeadMessage, next uint64, err error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return nil, 0, err
	}
	m := &wire.DeadList{Name: mailbox, After: after, Limit: uint32(limit)}
	var reply wire.DeadListReply
	if err := c.callSlot(ctx, box.slot, m, &reply); err != nil {
		return nil, 0, c.explainDenial(mailbox, wire.ActionStat, err)
	}
	for i := range reply.Items {
		it := &reply.Items[i]
		m := DeadMessage{
			Seq: it.Seq, Reason: it.Reason.String(), Attempts: int(it.Attempts), Failures: int(it.Failures),
			Stored: transport.TimeOf(it.StoredMillis), Expires: time.Unix(int64(it.NotAfterMinutes)*60, 0).UTC(),
			Bytes: int(it.Bytes), Mailbox: mailbox, ID: it.ID(),
		}
		if first, last := it.Failed(); last != 0 {
			m.FirstFailed, m.LastFailed = time.Unix(int64(first), 0).UTC(), time.Unix(int64(last), 0).UTC()
		}
		all = append(all, m)
	}
	return all, reply.Next, nil
}

// Requeued is the result of [Client.Requeue].
type Requeued struct {
	Messages int // number of dead letters that are ready for delivery again
	// Expired counts the requeued messages that only receivers with the [Expired] option accept. It is the nodes'
	// estimate.
	Expired int
}

// Requeue moves dead letters back into their mailbox for redelivery, like a redrive in SQS. The messages keep their
// sequence numbers, and their failure counts are reset. Each message is retained until its original expiry time or
// until the dead letter would have been deleted, whichever is later.
//
// Sequence numbers that are not in the dead-letter queue are ignored. The principal must own the mailbox or have the
// manage permission.
func (c *Client) Requeue(ctx context.Context, mailbox string, seqs ...uint64) (r Requeued, err error) {
	r.Messages, err = c.moveDead(ctx, mailbox, false, seqs, func(reply *wire.LeaseReply) {
		expired, _, _ := reply.Requeued()
		r.Expired += int(expired)
	})
	return r, err
}

// RequeueDead is like [Client.Requeue], but returns only the number of requeued messages.
func (c *Client) RequeueDead(ctx context.Context, mailbox string, seqs ...uint64) (int, error) {
	r, err := c.Requeue(ctx, mailbox, seqs...)
	return r.Messages, err
}

// DiscardDead deletes messages from the dead-letter queue and returns how many it deleted. The principal must own the
// mailbox or have the manage permission.
func (c *Client) DiscardDead(ctx context.Context, mailbox string, seqs ...uint64) (int, error) {
	return c.moveDead(ctx, mailbox, true, seqs, nil)
}

// moveDead requeues dead letters, or deletes them if remove is set, and returns how many. seen gets each reply, unless
// it is nil.
func (c *Client) moveDead(ctx context.Context, mailbox string, remove bool, seqs []uint64, seen func(*wire.LeaseReply),
) (moved int, err error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	return box.requestForSeqs(ctx, seqs, func(ref wire.MailboxRef, seqs []wire.SeqRange) wire.Message {
		return &wire.DeadMove{Mailbox: ref, Remove: remove, Seqs: seqs}
	}, seen)
}

// countAccepted returns the number of messages for which a reply reports success.
func countAccepted(reply *wire.LeaseReply) (n int) {
	for _, run := range reply.Runs {
		if run.Code == wire.CodeOK {
			n += int(run.Count)
		}
	}
	return n
}

// ScheduledMessage holds the metadata of a delayed message that is not due yet. See [After] and [At].
type ScheduledMessage struct {
	Seq     uint64 // sequence number in the mailbox
	Due     time.Time
	Stored  time.Time
	Expires time.Time // when the message is deleted if it has not been acknowledged
	Bytes   int       // stored size
	ID      MessageID // zero if the node cannot read the message
}

// ScheduledFilter selects the delayed messages that [Client.ScheduledMessages] lists.
type ScheduledFilter struct {
	Mailbox string
	After   ScheduledMessage // resume after this message; only Due and Seq are used
}

// ScheduledMessages lists the delayed messages that are not due yet, in order of due time. The principal must own the
// mailbox or have the stat permission.
func (c *Client) ScheduledMessages(ctx context.Context, f ScheduledFilter) iter.Seq2[ScheduledMessage, error] {
	type place = wire.ScheduledPlace
	var from place
	if f.After.Seq != 0 {
		from = place{DueMillis: f.After.Due.UnixMilli(), Seq: f.After.Seq}
	}
	page := func(ctx context.Context, after place, limit int) ([]ScheduledMessage, place, error) {
		return c.fetchScheduledPage(ctx, &wire.ScheduledList{Name: f.Mailbox, After: after, Limit: uint32(limit)})
	}
	return transport.Paged(ctx, from, page)
}

// fetchScheduledPage returns one page of a mailbox's delayed messages, and where the next page begins.
func (c *Client) fetchScheduledPage(ctx context.Context, m *wire.ScheduledList,
) (all []ScheduledMessage, next wire.ScheduledPlace, err error) {
	box, err := c.mailbox(m.Name)
	if err != nil {
		return nil, next, err
	}
	var reply wire.ScheduledListReply
	if err := c.callSlot(ctx, box.slot, m, &reply); err != nil {
		return nil, next, c.explainDenial(m.Name, wire.ActionStat, err)
	}
	for i := range reply.Items {
		it := &reply.Items[i]
		all = append(all, ScheduledMessage{
			Seq: it.Place.Seq, Due: transport.TimeOf(it.Place.DueMillis), Stored: transport.TimeOf(it.StoredMillis),
			Expires: time.Unix(int64(it.NotAfterMinutes)*60, 0).UTC(), Bytes: int(it.Bytes), ID: it.ID(),
		})
	}
	return all, reply.Next, nil
}

// CancelScheduled deletes delayed messages that are not due yet, and returns how many it deleted. It ignores messages
// that are already due or do not exist. The principal must own the mailbox or have the manage permission. Other senders
// can cancel their own messages with [Client.CancelSent].
func (c *Client) CancelScheduled(ctx context.Context, mailbox string, seqs ...uint64) (int, error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	return box.requestForSeqs(ctx, seqs, func(ref wire.MailboxRef, seqs []wire.SeqRange) wire.Message {
		return &wire.ScheduledCancel{Mailbox: ref, Seqs: seqs}
	}, nil)
}

// CancelSent deletes delayed messages that this principal sent, identified by the IDs in [Sent]. It returns how many it
// deleted, and ignores messages that are already due or do not exist.
func (c *Client) CancelSent(ctx context.Context, mailbox string, ids ...MessageID) (n int, err error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var known wire.ResolveReply
	if err := c.callSlot(ctx, box.slot, &wire.Resolve{Name: mailbox}, &known); err != nil {
		return 0, c.explainDenial(mailbox, wire.ActionSend, err)
	}
	for chunk := range slices.Chunk(ids, wire.BatchItems) {
		m := &wire.ScheduledCancel{Mailbox: wire.MailboxRef{Slot: box.slot, ID: known.ID}}
		for _, id := range chunk {
			m.IDs = append(m.IDs, id)
		}
		var reply wire.LeaseReply
		if err := c.callSlot(ctx, box.slot, m, &reply); err != nil {
			return n, c.explainDenial(mailbox, wire.ActionSend, err)
		}
		n += countAccepted(&reply)
	}
	return n, nil
}

// UnfinishedUpload describes a large message of which only some pieces are stored. The sender may still be running, or
// may resume the upload later. See [Client.SendReader].
type UnfinishedUpload struct {
	Seq       uint64 // sequence number of the first piece, which identifies the upload
	Pieces    int
	Bytes     int64     // stored size
	LastPiece time.Time // when the newest piece was stored
	Expires   time.Time // when the upload is deleted unless another piece arrives
}

// UploadFilter selects the uploads that [Client.UnfinishedUploads] lists.
type UploadFilter struct {
	Mailbox string
	After   uint64 // list only higher sequence numbers
}

// UnfinishedUploads lists unfinished uploads in order of sequence number. The principal must own the mailbox or have
// the stat permission.
func (c *Client) UnfinishedUploads(ctx context.Context, f UploadFilter) iter.Seq2[UnfinishedUpload, error] {
	page := func(ctx context.Context, after uint64, limit int) ([]UnfinishedUpload, uint64, error) {
		return c.fetchUploadPage(ctx, &wire.UploadList{Name: f.Mailbox, After: after, Limit: uint32(limit)})
	}
	return transport.Paged(ctx, f.After, page)
}

// fetchUploadPage returns one page of a mailbox's unfinished uploads, and where the next page begins.
func (c *Client) fetchUploadPage(ctx context.Context, m *wire.UploadList,
) (all []UnfinishedUpload, next uint64, err error) {
	box, err := c.mailbox(m.Name)
	if err != nil {
		return nil, 0, err
	}
	var reply wire.UploadListReply
	if err := c.callSlot(ctx, box.slot, m, &reply); err != nil {
		return nil, 0, c.explainDenial(m.Name, wire.ActionStat, err)
	}
	for _, it := range reply.Items {
		all = append(all, UnfinishedUpload{
			Seq: it.Seq, Pieces: int(it.Pieces), Bytes: int64(it.Bytes), LastPiece: transport.TimeOf(it.StoredMillis),
			Expires: timeOfMinutes(it.NotAfterMinutes),
		})
	}
	return all, reply.Next, nil
}

// DiscardUploads deletes unfinished uploads and returns how many it deleted. It ignores uploads that are complete or do
// not exist. A sender that is still uploading fails with [CodePreconditionFailed], and a sender that resumes later
// uploads all pieces again. The principal must own the mailbox or have the manage permission.
func (c *Client) DiscardUploads(ctx context.Context, mailbox string, seqs ...uint64) (int, error) {
	box, err := c.mailbox(mailbox)
	if err != nil {
		return 0, err
	}
	return box.requestForSeqs(ctx, seqs, func(ref wire.MailboxRef, seqs []wire.SeqRange) wire.Message {
		return &wire.UploadDiscard{Mailbox: ref, Seqs: seqs}
	}, nil)
}

// uploadsHint says what to do if unfinished uploads fill a mailbox.
func uploadsHint(mailbox string) string {
	return "Try again later: an upload that gets no new piece for five minutes can be evicted. The mailbox owner can " +
		"list unfinished uploads with sealmq upload ls " + mailbox + ", and remove them with sealmq upload discard"
}

func timeOfMinutes(unixMinutes uint32) time.Time { return time.Unix(int64(unixMinutes)*60, 0).UTC() }

// Condition describes the state of a mailbox's messages and receivers. Its main fields are:
//
//	Name                         string
//	Troubles                     wire.Troubles // why the mailbox is unhealthy; 0 if it is healthy
//	Ready, Leased, Delayed, Dead uint64        // message counts by state
//	Bytes                        uint64
//	Receivers                    uint64        // number of waiting receivers
//	Seq, WaitedMillis            uint64        // the message that has waited longest
//
// See [wire.MailboxCondition] for all fields and methods.
type Condition = wire.MailboxCondition

// ExplainMailbox reports why the messages of a mailbox are not being processed. It requires the stat permission.
func (c *Client) ExplainMailbox(ctx context.Context, name string) (Condition, error) {
	if err := wire.CheckName(name); err != nil {
		return Condition{}, errs.BadName(name)
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	var reply Condition
	err := c.callSlot(ctx, wire.SlotOf(name), &wire.MailboxExplain{Name: name}, &reply)
	return reply, err
}

// SurveyOptions selects and sorts the mailboxes that [Client.SurveyMailboxes] returns.
type SurveyOptions struct {
	Prefix   string        // only names that start with this prefix
	After    string        // only names that sort after this name
	Troubles wire.Troubles // only mailboxes with at least one of these problems; 0 selects all
	By       wire.Order    // sort order; by name by default
	Limit    int           // maximum number of mailboxes to return, from 1 to 1,024
	// OneByOne asks about each mailbox that the client may list, and does not first try to survey whole groups. A
	// client without the stat permission on ">" thus causes no refusal in the audit log.
	OneByOne bool
}

// Survey is the result of [Client.SurveyMailboxes].
type Survey struct {
	First  []Condition              // the first matching mailboxes, in the requested order
	Found  uint64                   // total number of matching mailboxes, regardless of the limit
	Counts map[wire.Troubles]uint64 // number of matching mailboxes with each problem
}

// SurveyMailboxes scans all non-empty mailboxes for which the principal has the stat permission, typically to find
// unhealthy ones. If the principal has stat on ">", the nodes run the scan. Otherwise the client makes one request per
// mailbox. A scan for [wire.SendTroubles] includes empty mailboxes, but the client asks about only 1,000 of them.
func (c *Client) SurveyMailboxes(ctx context.Context, o SurveyOptions) (*Survey, error) {
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	o.Limit = min(max(o.Limit, 1), wire.PageItems)
	if o.OneByOne {
		return c.surveyListed(ctx, o)
	}
	s, err := c.surveyAll(ctx, o)
	if errs.Is(err, CodePermissionDenied) {
		return c.surveyListed(ctx, o)
	}
	return s, err
}

// add merges a partial result into the survey, and keeps only the first o.Limit mailboxes.
func (s *Survey) add(part *wire.MailboxSurveyReply, o SurveyOptions) {
	s.First = o.By.First(append(s.First, part.Items...), o.Limit)
	s.Found += part.Found
	for bit, n := range part.Counts {
		s.Counts[1<<bit] += n
	}
}

// surveyAll asks each mail group to survey its mailboxes, and merges the results.
func (c *Client) surveyAll(ctx context.Context, o SurveyOptions) (*Survey, error) {
	s := &Survey{Counts: map[wire.Troubles]uint64{}}
	err := c.forEachGroup(ctx, func(group uint16) error {
		m := wire.MailboxSurvey{
			Group: group, Prefix: o.Prefix, After: o.After, Troubles: o.Troubles, By: o.By, Limit: uint32(o.Limit),
		}
		for {
			var part wire.MailboxSurveyReply
			if err := c.callGroup(ctx, group, &m, &part); err != nil {
				return err
			}
			s.add(&part, o)
			if part.Rest <= m.From {
				return nil
			}
			m.From = part.Rest
		}
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// surveyedEmpty limits the empty mailboxes about which a survey asks one by one.
const surveyedEmpty = 1000

// surveyListed surveys the mailboxes that the client may list, one by one. It serves a client that may not survey whole
// groups.
func (c *Client) surveyListed(ctx context.Context, o SurveyOptions) (*Survey, error) {
	s := &Survey{Counts: map[wire.Troubles]uint64{}}
	emptyLeft := surveyedEmpty
	for after := o.After; ; {
		boxes, next, err := c.fetchMailboxPage(ctx, o.Prefix, after, wire.PageItems)
		if err != nil {
			return nil, err
		}
		var part wire.MailboxSurveyReply
		for _, box := range boxes {
			if box.Bytes == 0 {
				if o.Troubles&wire.SendTroubles == 0 || emptyLeft == 0 {
					continue
				}
				emptyLeft--
			}
			switch found, err := c.ExplainMailbox(ctx, box.Name); {
			case errs.Is(err, CodeNotFound), errs.Is(err, CodePermissionDenied): // deleted meanwhile
			case err != nil:
				return nil, err
			case o.Troubles == 0 || found.Troubles&o.Troubles != 0:
				part.Count(found.Troubles)
				part.Items = append(part.Items, found)
			}
		}
		s.add(&part, o)
		after = next
		if after == "" {
			return s, nil
		}
	}
}
