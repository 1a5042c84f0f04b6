package client

import (
	"errors"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// fixesMost is how often a node may reject a message for reasons that the client can repair immediately, such as a
// missing session header. The next such rejection is final. A session that ends before the message is sealed
// counts too.
const fixesMost = 4

// newSessionAfter is the number of repairs after which a session that the node still does not know is given up. An
// import may have stored its header, which then belongs to no sender.
const newSessionAfter = 2

// A sendDecision is what a failed attempt means for a message.
type sendDecision struct {
	retry  sendRetry
	repair sendRepair // also done if retry is retryNever, for the benefit of later messages
	err    *Error     // the error to report
}

// sendRetry tells when a message is tried again.
type sendRetry uint8

const (
	retryNever sendRetry = iota
	retryNow             // after the repair
	retryLater           // after a backoff of at least err.RetryAfter
)

// sendRepair tells what must change before the next attempt.
type sendRepair uint8

// From repairNewSession on, the message must be sealed again.
const (
	repairNothing       sendRepair = iota
	repairSessionHeader            // send the session's header again
	repairNewSession               // open another session
	repairResolve                  // look up the mailbox again, and open another session
)

// classifyFailure decides what an error means for a message, for senders, fan-outs and uploads alike. e comes from a
// node, from the connection or from sealing, and is not modified. s is the session of the attempt, or nil if none was
// open.
//
// classifyFailure records in p that the outcome is unknown, and how many repairs were tried. It changes nothing else,
// except that it drops what is known of a receipt mailbox that a node has refused.
func (p *Pending) classifyFailure(e *Error, box *mailbox, s *sendSession) sendDecision {
	p.unknown = p.unknown || e.Outcome == Unknown
	d, o, code := sendDecision{err: new(*e)}, p.extra, wire.CodeOK
	if f := errs.Failure(e); f != nil {
		code = f.Code
	}
	switch {
	case s == nil:

	// A node rejected the message.
	case code == wire.CodeSessionUnknown && p.fixed == newSessionAfter:
		d.retry, d.repair = retryNow, repairNewSession
	case code == wire.CodeSessionUnknown:
		d.retry, d.repair = retryNow, repairSessionHeader
	case code == wire.CodeMailboxGone: // it may have been created again, or have other keys or another TTL
		d.retry, d.repair = retryNow, repairResolve
	case code == wire.CodeExpired: // the session or the message; sealing it again fails if it was the message
		d.retry, d.repair = retryNow, repairNewSession
		d.err.Hint = "The TTL has passed according to the cluster's clock. Check that clock with: sealmq status"
	case code == wire.CodeClockSkew: // a clock or the mailbox's TTL has changed
		d.retry, d.repair = retryNow, repairResolve
	case code == wire.CodePreconditionFailed && o != nil && o.piece: // the previous piece is retried first
		d.retry = retryNow
	case code == wire.CodeReceiptMailbox && o != nil && o.receipt != nil:
		o.receipt.forgetMailbox(box.c)
	case code == wire.CodeBadRequest && o != nil && o.priority != PriorityNormal:
		d.err = priorityRefused(o.due > 0)
	case code == wire.CodeBadRequest && o != nil && o.due > 0:
		d.err = errs.New(CodeBadRequest, nil, "the message would expire before it is due")
		d.err.Hint = "Choose a shorter delay, or ask the mailbox's owner to set a longer TTL"

	// Sealing failed.
	case errors.Is(e, envelope.ErrSessionExhausted) && p.fixed < fixesMost:
		p.fixed++
		d.retry, d.repair = retryNow, repairNewSession
	case errors.As(e, new(expiresFirstError)) && !p.rechecked:
		d.retry, d.repair, p.rechecked = retryNow, repairResolve, true // the mailbox's TTL may have been raised
	case e.Code == CodeKeyChanged && !p.rechecked && o.requiredOwner() != nil && o.owner.Name == s.owner.Name:
		d.retry, d.repair, p.rechecked = retryNow, repairResolve, true // the owner may have a new key
	case errors.Is(e, errOtherTarget) && !p.rechecked:
		d.retry, d.repair, p.rechecked = retryNow, repairResolve, true // the session may be the outdated one
	case e.Code == CodeClockSkew && !p.rechecked:
		d.retry, d.repair, p.rechecked = retryNow, repairNewSession, true // opening it compares the clocks again
	}
	switch {
	case d.retry == retryNow && code != wire.CodeOK:
		p.fixed++
		if p.fixed > fixesMost {
			d.retry = retryNever
		}
	case d.retry == retryNever && d.err.Retryable && !o.failsFast(e):
		d.retry = retryLater
	}
	if d.retry == retryNever {
		d.err = errs.WithOutcome(d.err, p.unknown)
	}
	return d
}

// apply does the repair for the mailbox and the session of a failed attempt. It does not block.
func (r sendRepair) apply(box *mailbox, s *sendSession) {
	switch r {
	case repairSessionHeader:
		s.markHeaderLost()
	case repairNewSession:
		box.dropSession(s)
	case repairResolve:
		box.markOutdated(s.mailbox)
	}
}

// itemError returns the error of one message in a node's reply.
func itemError(code wire.Code, retryAfterMillis uint32) *Error {
	e := errs.FromCode(code, retryAfterMillis, "")
	errs.SetFailure(e, &wire.Failure{Code: code})
	return e
}

// wrongResults returns the error of a message for which a node's reply has no result.
func wrongResults() *Error {
	return errs.WithOutcome(errs.Unreachable(nil, "the node did not return a result for each message"), true)
}
