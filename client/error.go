package client

import (
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// Code is a machine-readable error code, and its underlying type is string. Code implements error, so you can test for
// a code with [errors.Is]:
//
//	if errors.Is(err, client.CodeFull) {
//
// There is a constant for every code in docs/reference/protocol.md and for every code that only the client returns.
type Code = errs.Code

// Error codes that nodes return.
const (
	CodePermissionDenied   Code = "permission_denied"   // no grant allows the request; the mailbox may not exist
	CodeUnauthenticated    Code = "unauthenticated"     // a certificate was rejected
	CodeNotFound           Code = "not_found"           // no such mailbox or grant
	CodeExists             Code = "exists"              // a mailbox with this name already exists
	CodePreconditionFailed Code = "precondition_failed" // the state changed after it was read
	CodeTooLarge           Code = "too_large"           // a size limit was exceeded
	CodeExpired            Code = "expired"             // the message's TTL has passed
	CodePaused             Code = "paused"              // sending to the mailbox is paused
	CodeFull               Code = "full"                // the mailbox or the cluster is at capacity
	CodeIDConflict         Code = "id_conflict"         // the idempotency key was used with a different body
	CodeIDTooOld           Code = "id_too_old"          // the node can no longer tell if the message was stored
	CodeLeaseLost          Code = "lease_lost"          // the lease expired, so the message may be redelivered
	CodeClockSkew          Code = "clock_skew"          // the client's and cluster's clocks differ too much
	CodeMailboxGone        Code = "mailbox_gone"        // the mailbox was deleted while it was in use
	CodeNoKey              Code = "no_key"              // a key needed to seal or open a message is missing
	CodeUnsupported        Code = "unsupported"         // the cluster does not support the requested feature
	CodeBadRequest         Code = "bad_request"         // an argument is invalid
	CodeInternal           Code = "internal"            // an internal error in the client or a node
	CodeRateLimited        Code = "rate_limited"        // a grant's rate limit was exceeded; see Error.RetryAfter
	CodeSessionLimit       Code = "session_limit"       // only nodes below feature level 3 sent it
	CodePlainRefused       Code = "plain_refused"       // the message is not sealed
	CodeWrongCluster       Code = "wrong_cluster"       // the node belongs to another cluster
	CodeUnsupportedVersion Code = "unsupported_version" // client and node have no protocol version in common
	CodePositionGone       Code = "position_gone"       // messages to replay are no longer retained
	CodePredecessorFailed  Code = "predecessor_failed"  // an earlier message with the same ordering key failed

	CodeReceiptMailbox       Code = "receipt_mailbox"       // the receipt mailbox is gone or has another owner
	CodeReceiptUndeliverable Code = "receipt_undeliverable" // the settings allow no kind of receipt
)

// Transient error codes that nodes return. The client retries automatically, and returns one of these codes only if the
// condition lasts until the deadline.
const (
	CodeNotLeader      Code = "not_leader"      // no leader was found; the cluster may have no quorum
	CodeUnavailable    Code = "unavailable"     // the node is temporarily unavailable
	CodeOverloaded     Code = "overloaded"      // the node is overloaded
	CodeShuttingDown   Code = "shutting_down"   // the node is stopping
	CodeLeadershipLost Code = "leadership_lost" // the node lost leadership before the request completed
	CodeSessionUnknown Code = "session_unknown" // the node does not have the message's session header
	CodeIdle           Code = "idle"            // the node closed an idle connection
)

// Error codes that only the client returns.
const (
	// CodeUnreachable means that the client could not reach any node, or could not reach the leader.
	CodeUnreachable Code = "unreachable"
	// CodeTimeout means that the call timed out. The error wraps the context's error, unless the call stopped because a
	// message could no longer be resent safely; see [Sender.Send].
	CodeTimeout Code = "timeout"
	// CodeKeyChanged means that an identity's key differs from its pinned key ([KeyChangedError]), that a mailbox's
	// owner has changed ([OwnerChangedError]), or that an identity was refused for another reason ([NameError]).
	CodeKeyChanged Code = "key_changed"
	// CodeBadSeal means that the seal of a message, or the signature of a mailbox's keys, does not verify.
	CodeBadSeal Code = "bad_seal"
	// CodeClosed means that the client was closed.
	CodeClosed Code = "closed"
	// CodePanic means that a handler panicked.
	CodePanic Code = "panic"
	// CodeDead means that a message was moved to the dead-letter queue; see [EventDead].
	CodeDead Code = "dead"
	// CodeConfig means that the client's options or local files are invalid or unusable.
	CodeConfig Code = "config"
)

// Outcome tells whether a failed request may have taken effect. It is either [Definite] or [Unknown]. Its String method
// returns "definite" or "unknown".
type Outcome = wire.Outcome

// The outcomes of a failed request.
const (
	// Definite means that the request certainly had no effect.
	Definite = wire.Definite
	// Unknown means that the request may have taken effect. After a send, the message may be stored, so resending it is
	// safe only if both sends use the same idempotency [Key].
	Unknown = wire.Unknown
)

// Error is the type of the errors that [Client] methods return. Test for a [Code] with [errors.Is], or use [errors.As]
// to read these fields:
//
//	Code       Code          // what went wrong
//	Outcome    Outcome       // whether the request may have taken effect
//	Retryable  bool          // whether the same call may succeed later
//	RetryAfter time.Duration // the delay that the node requested before a retry, or 0
//	Detail     string        // a human-readable description
//	Hint       string        // a human-readable suggestion for fixing the problem; may be empty
//	Err        error         // the underlying cause, or nil
//
// *Error implements error. Its Unwrap method returns Err, and its Is method reports whether the target equals Code.
type Error = errs.Error

// IsOutage reports whether a call has failed because the cluster was unreachable, had no leader or did not answer in
// time. The call may still have had its effect; see [Error.Outcome].
func IsOutage(err error) bool {
	return errs.Is(err, CodeUnreachable) || errs.Is(err, CodeTimeout) || errs.Is(err, CodeNotLeader) ||
		errs.Is(err, CodeUnavailable) || errs.Is(err, CodeShuttingDown)
}
