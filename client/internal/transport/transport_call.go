package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/wire"
)

// Call is a request with one answer.
type Call struct {
	message wire.Message
	Done    chan struct{}

	// Written before done is closed.
	Type    wire.Type
	payload []byte
	Err     error
	sent    bool // the frame may have reached the node
}

var _ Source = (*Call)(nil)
var _ Waiter = (*Call)(nil)

// NewCall returns a call that is ready for [Conn.Enqueue].
func NewCall(m wire.Message) *Call { return &Call{message: m, Done: make(chan struct{})} }

// Frame, Dropped, Answer and Subscribed implement [Source] and [Waiter].
func (c *Call) Frame(dst []byte, _ *Conn, request uint32) ([]byte, Waiter, bool) {
	return wire.AppendFrame(dst, request, c.message), c, false
}

func (c *Call) Dropped(_ *Conn, err error) {
	c.Err = err
	close(c.Done)
}

func (c *Call) Answer(_ *Conn, t wire.Type, payload []byte, err error) {
	c.Type, c.Err = t, err
	c.sent = !errors.Is(err, errs.ErrNotSent)
	c.payload = append(c.payload, payload...)
	close(c.Done)
}

func (c *Call) Subscribed() bool { return false }

// Result decodes the answer into reply, or returns an error. The error is definite if the request certainly had no
// effect.
func (c *Call) Result(reply wire.Message) error {
	switch {
	case c.Err != nil:
		e := errs.Unreachable(c.Err, "the connection was lost before the reply arrived")
		if c.sent && !isReadOnly(c.message) {
			e.Outcome = wire.Unknown
		}
		return e
	case c.Type == reply.Type():
		if err := reply.Decode(c.payload); err != nil {
			return &errs.Error{Code: errs.CodeInternal, Outcome: wire.Unknown, Err: err}
		}
		return nil
	case c.Type == wire.TypeFailure:
		var f wire.Failure
		if err := f.Decode(c.payload); err != nil {
			return &errs.Error{Code: errs.CodeInternal, Outcome: wire.Unknown, Err: err}
		}
		e := errs.FromFailure(&f)
		errs.SetFailure(e, &f)
		if isReadOnly(c.message) {
			e.Outcome = wire.Definite
		}
		return e
	}
	return &errs.Error{Code: errs.CodeInternal, Outcome: wire.Unknown,
		Err: fmt.Errorf("the node replied with %v", c.Type)}
}

// isReadOnly reports whether a request changes nothing, so that a lost answer certainly means no effect. A Pull counts
// as such a request: if its answer is lost, the lease that it took ends by itself.
func isReadOnly(m wire.Message) bool {
	switch m.Type() {
	case wire.TypeBackupStatus, wire.TypeKeyStatus, wire.TypePeek, wire.TypeErasureGet,
		wire.TypeUploadShow, wire.TypePieceGet, wire.TypeUploadList, wire.TypeConnectionList,
		wire.TypeNodeShow, wire.TypeMailboxExplain, wire.TypeMailboxSurvey,
		wire.TypeSlotMap, wire.TypeClusterStatus, wire.TypeResolve, wire.TypeMailboxShow, wire.TypeMailboxList,
		wire.TypeKeyLookup, wire.TypeGrantList, wire.TypeDeadList, wire.TypeSessionGet, wire.TypePull,
		wire.TypeBrowse, wire.TypeAuditList, wire.TypeNodeList, wire.TypeAddressList, wire.TypeQuotaList,
		wire.TypeMetadataGet, wire.TypeAccountList:
		return true
	}
	restart, ok := m.(*wire.NodeRestart)
	return ok && restart.Step != wire.RestartNow
}

// ToGroup sends a request to the leader of a group, and retries it until it succeeds, fails permanently, or ctx is
// done. The request must be safe to repeat: it has an id of its own, names the state that it expects, or changes
// nothing. The exception is a purge that is not idempotent, which fails after the first unknown outcome.
func (t *Transport) ToGroup(ctx context.Context, group uint16, m, reply wire.Message) error {
	return t.Retry(ctx, func(ctx context.Context) error {
		conn, err := t.routes.LeaderOf(ctx, group)
		if err != nil {
			return err
		}
		err = conn.RoundTrip(ctx, m, reply)
		t.NoteRoute(group, conn, err)
		if purge, ok := m.(*wire.MailboxPurge); ok && err != nil && !purge.Idempotent() {
			if e := *errs.As(err); e.Outcome == wire.Unknown {
				e.Retryable, e.Hint = false, "Some messages may have been deleted. Count the rest, and purge again"
				return &e
			}
		}
		if _, ok := m.(*wire.StatementPut); ok && org.IsFullShelf(err) {
			e := *errs.As(err)
			e.Retryable, e.Hint = false, "Withdraw some of the titles first"
			return &e
		}
		return err
	})
}

// ToSlot is ToGroup for the group of a mailbox's slot.
func (t *Transport) ToSlot(ctx context.Context, slot uint16, m, reply wire.Message) error {
	var group uint16
	err := t.Retry(ctx, func(ctx context.Context) (err error) {
		group, err = t.routes.GroupOf(ctx, slot)
		return err
	})
	if err != nil {
		return err
	}
	return t.ToGroup(ctx, group, m, reply)
}

// NoteRoute learns from an error which node leads a group, or that a node no longer does.
func (t *Transport) NoteRoute(group uint16, conn *Conn, err error) {
	var e *errs.Error
	if !errors.As(err, &e) {
		return
	}
	if errs.Failure(e) != nil && errs.Failure(e).Code == wire.CodeNotLeader {
		t.routes.handleLeaderHint(group, conn.Node, errs.Failure(e).Leader)
	} else if e.Code == errs.CodeUnreachable || e.Code == errs.CodeShuttingDown ||
		e.Code == errs.CodeLeadershipLost {
		t.routes.ForgetLeader(group, conn.Node)
	}
}

// Retry runs attempt until it succeeds, fails permanently, or ctx is done. The context of attempt ends with Retry.
func (t *Transport) Retry(ctx context.Context, attempt func(context.Context) error) error {
	if err := t.Usable(ctx); err != nil {
		return err
	}
	ctx, stop := t.UntilClose(ctx)
	defer stop()
	if context.Cause(ctx) == errs.ErrClosed {
		return errs.New(errs.CodeClosed, errs.ErrClosed, "")
	}
	var wait pace.Backoff
	var last *errs.Error
	unknown := false
	for {
		err := attempt(ctx)
		if err == nil {
			return nil
		}
		e := errs.As(err)
		unknown = unknown || e.Outcome == wire.Unknown
		if !e.Retryable {
			return errs.WithOutcome(e, unknown)
		}
		// If this attempt only ran out of time, the previous error says more.
		if errs.RanOut(e) && e.Detail == "" && last != nil {
			e = last
		}
		last = e
		if ctx.Err() != nil {
			return t.TimeIsUp(ctx, e, unknown)
		}
		if gone := t.Hopeless(ctx); gone != nil {
			return errs.WithOutcome(gone, unknown)
		}
		// Follow the first hint at another leader without waiting.
		if errs.Failure(e) != nil && errs.Failure(e).Leader.Node != "" && wait.Attempts == 0 {
			wait.Attempts++
			continue
		}
		if beat.Sleep(ctx, wait.Next(e.RetryAfter)) != nil {
			return t.TimeIsUp(ctx, e, unknown)
		}
	}
}

// TimeIsUp returns the error of a call whose context is done. last is the error of its last attempt.
func (t *Transport) TimeIsUp(ctx context.Context, last *errs.Error, unknown bool) *errs.Error {
	if gone := t.Hopeless(ctx); gone != nil {
		return errs.WithOutcome(gone, unknown)
	}
	if last == nil || errs.RanOut(last) && last.Detail == "" {
		last = cmp.Or(t.routes.blameDial(), last)
	}
	return errs.Ended(context.Cause(ctx), last, unknown)
}

// Hopeless returns the error to give up with, or nil if it makes sense to keep trying. A call gives up if every node
// has refused connections for as long as GiveUpRefused says, or if every node is still refusing when the call's time
// is up.
func (t *Transport) Hopeless(ctx context.Context) *errs.Error {
	if t.GiveUpRefused <= 0 || errors.Is(ctx.Err(), context.Canceled) {
		return nil
	}
	since, why := t.routes.allRefusingSince()
	if since.IsZero() || ctx.Err() == nil && time.Since(since) < t.GiveUpRefused {
		return nil
	}
	return allRefusedError(why)
}

// LacksOn makes a permission error name the permission that the call itself needs on a mailbox. If any of several
// permissions allows a request, a node names only the first one.
func (t *Transport) LacksOn(mailbox string, action wire.Actions, err error) error {
	if !errs.Is(err, errs.CodePermissionDenied) {
		return err
	}
	e := *errs.As(err)
	if f := errs.Failure(&e); f != nil && f.Hint() != "" { // no grant would help
		return err
	}
	e.Detail = fmt.Sprintf("%s has no grant for %s", t.Hello().Principal, action)
	e.Hint = advice.ForMissingGrant(t.Hello().Principal, action, mailbox)
	return &e
}

// Nodes asks the cluster for its members, and returns them in random order.
func (t *Transport) Nodes(ctx context.Context) ([]*Node, error) {
	if err := t.Retry(ctx, func(ctx context.Context) error { return t.Refresh(ctx) }); err != nil {
		return nil, err
	}
	return t.Members(), nil
}

// FirstPage is short, because many loops end early.
const FirstPage = 128

// Paged makes a list of pages that follow a place. The last page returns the zero place as next. Each page has the
// default time to itself.
func Paged[T any, Place comparable](ctx context.Context, from Place,
	page func(ctx context.Context, after Place, limit int) (items []T, next Place, err error),
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		var end Place
		for after, limit := from, FirstPage; ; limit = wire.PageItems {
			ctx, stop := pace.WithDeadline(ctx)
			items, next, err := page(ctx, after, limit)
			stop()
			if err != nil {
				yield(none, err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			after = next
			if after == end {
				return
			}
		}
	}
}
