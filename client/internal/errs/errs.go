// Package errs defines the error type of the client, and builds the errors that its packages share.
package errs

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/wire"
)

// Code identifies the cause of an error.
type Code string

func (c Code) Error() string { return string(c) }

// The codes that this package and its siblings use. The full list is documented in package client.
const (
	CodeBadRequest         Code = "bad_request"
	CodeBadSeal            Code = "bad_seal"
	CodeClockSkew          Code = "clock_skew"
	CodeClosed             Code = "closed"
	CodeConfig             Code = "config"
	CodeInternal           Code = "internal"
	CodeKeyChanged         Code = "key_changed"
	CodeLeadershipLost     Code = "leadership_lost"
	CodeNoKey              Code = "no_key"
	CodeNotFound           Code = "not_found"
	CodeNotLeader          Code = "not_leader"
	CodePermissionDenied   Code = "permission_denied"
	CodePreconditionFailed Code = "precondition_failed"
	CodeShuttingDown       Code = "shutting_down"
	CodeTimeout            Code = "timeout"
	CodeUnauthenticated    Code = "unauthenticated"
	CodeUnavailable        Code = "unavailable"
	CodeUnreachable        Code = "unreachable"
	CodeUnsupported        Code = "unsupported"
	CodeWrongCluster       Code = "wrong_cluster"
)

// Outcome says what is known about a request that failed.
type Outcome = wire.Outcome

// Error is the error of every call of a client. Users see it as client.Error, so every exported field and method is
// part of the public API.
type Error struct {
	Code       Code
	Outcome    Outcome
	Retryable  bool          // the same call may succeed later
	RetryAfter time.Duration // the wait that the node requested, or 0
	Detail     string        // human-readable description of what happened
	Hint       string        // human-readable advice on what to do; may be empty
	Err        error         // the cause, if there is one

	failure *wire.Failure // the node's answer, if it gave one
	ranOut  bool          // the call's time was up
}

func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(string(e.Code))
	if e.Detail != "" {
		b.WriteString(": ")
		b.WriteString(e.Detail)
	}
	if e.Err != nil {
		b.WriteString(": ")
		b.WriteString(e.Err.Error())
	}
	if e.Outcome == wire.Unknown {
		b.WriteString(" (outcome unknown)")
	}
	if e.Hint != "" {
		b.WriteString(". ")
		b.WriteString(e.Hint)
	}
	return b.String()
}

func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is the error's [Code].
func (e *Error) Is(target error) bool { return target == e.Code }

// ErrConnLost means that a connection was lost after a request had been given to it.
var ErrConnLost = errors.New("the connection was lost before the reply arrived")

// ErrNotSent means that a connection ended before a request was written to it.
var ErrNotSent = errors.New("the connection was closed")

// ErrClosed ends connections and calls when the client is closed.
var ErrClosed = errors.New("the client was closed")

// ErrRestored ends connections and attempts that began before a restore.
var ErrRestored = errors.New("the cluster was restored from a backup")

// ErrStorage wraps the errors of a Storage. Unlike those of files, they are expected to pass.
var ErrStorage = errors.New("the storage failed")

// These are the causes for which the package postgres postpones a message. A report may have their texts.
var (
	ErrInboxLocked      = errors.New("another transaction has locked the message's inbox key")
	ErrInboxUnavailable = errors.New("the inbox's database cannot be used")
)

// New returns the error of a request that certainly had no effect. It is retryable if a Storage has failed.
func New(code Code, err error, detail string, args ...any) *Error {
	return &Error{
		Code: code, Outcome: wire.Definite, Detail: fmt.Sprintf(detail, args...), Err: err,
		Retryable: errors.Is(err, ErrStorage),
	}
}

// Unreachable returns the error of a node that cannot be reached at the moment.
func Unreachable(err error, detail string, args ...any) *Error {
	e := New(CodeUnreachable, err, detail, args...)
	e.Retryable = true
	return e
}

// ForOldNodes is the hint for a cluster that lacks something that the client needs.
const ForOldNodes = "The cluster needs an upgrade. For its steps, have an operator run this version of: sealmq doctor"

// hints say what to do about a code, for codes where that is always the same.
var hints = map[wire.Code]string{
	wire.CodePermissionDenied: "Ask an operator to run: sealmq grant add SUBJECT ACTION RESOURCE",
	wire.CodeNotLeader:        "Too few nodes may be running. Check them with: sealmq status",
	wire.CodeUnavailable:      "Too few nodes may be running. Check them with: sealmq status",
	wire.CodeExists:           "Choose another name, or use the existing mailbox: sealmq mailbox show NAME",
	wire.CodeUnauthenticated: "Check that the client's certificate is valid and was issued by the cluster's CA. If " +
		"the service was removed, see: sealmq service rm --help. To replace the TLS key and its certificate, run " +
		"this on the host that has the CA: sealmq service update FILE --new-key. For a directory of identities: " +
		"sealmq renew --new-keys NAME",
	wire.CodeNotFound: advice.ForMissingMailbox("NAME"),
	wire.CodeFull:     "Wait for receivers to catch up, raise the mailbox's limit, or free disk space on the nodes",
	wire.CodeTooLarge: "A body is limited to 1 MiB, and a mailbox may have a lower limit: sealmq mailbox show NAME",
	wire.CodePaused: "The owner of the mailbox has paused sending to it. Try again later, or have the owner run: " +
		"sealmq mailbox set NAME pause=none",
	wire.CodeIDConflict: "The first message with this key was stored. Use a new key only for a different message",
	wire.CodeLeaseLost: "The lease expired, or the message was settled under another lease. It will be redelivered " +
		"unless it was acknowledged or removed, for example by a purge. For slow work, request a longer lease or " +
		"extend the lease before it expires",
	wire.CodeUnsupportedVersion: "Update the older of the two programs",
	wire.CodeUnsupported:        ForOldNodes,
	wire.CodeWrongCluster:       "The node at this address belongs to a different cluster. Check the context",

	wire.CodeReceiptMailbox: "Receipts go only to an existing mailbox that the sender owns: sealmq mailbox show NAME",
	wire.CodeReceiptUndeliverable: "The recipient signs no receipts, or the keys of the receipt mailbox have " +
		"expired. Renew them with sealmq mailbox create NAME --ensure, or accept the cluster's receipts: sealmq " +
		"mailbox set NAME opens=receipts",
}

// FromCode turns a code of the protocol into an error.
func FromCode(code wire.Code, retryAfterMillis uint32, detail string) *Error {
	e := &Error{
		Code:       Code(code.String()),
		Outcome:    code.Outcome(),
		Retryable:  code.Retryable(),
		RetryAfter: time.Duration(retryAfterMillis) * time.Millisecond,
		Detail:     detail,
		Hint:       hints[code],
	}
	if code == wire.CodeRateLimited {
		e.Hint = fmt.Sprintf("Retry in %v. To see the rate limits, run: sealmq grant ls", e.RetryAfter)
	}
	return e
}

// FromFailure turns a failure into an error.
func FromFailure(f *wire.Failure) *Error {
	e := FromCode(f.Code, f.RetryAfterMillis, f.Detail)
	if hint := f.Hint(); hint != "" {
		e.Hint = hint
	}
	// A node can name only by its number what it does not know.
	var unknown wire.Type
	if _, err := fmt.Sscanf(f.Detail, "this node does not serve type_%d", &unknown); err == nil {
		e.Detail = fmt.Sprintf("the node runs an older version, which does not support the request %v", unknown)
	}
	return e
}

// Is reports whether err is an *Error with a code.
func Is(err error, code Code) bool {
	if err == nil { // the usual case, which must not allocate
		return false
	}
	var e *Error
	return errors.As(err, &e) && e.Code == code
}

// As returns err as an *Error. Any other error becomes an internal error of the client, with a definite outcome.
func As(err error) *Error {
	var e *Error
	if errors.As(err, &e) {
		return e
	}
	if errors.Is(err, ErrStorage) {
		return New(CodeConfig, err, "")
	}
	return &Error{Code: CodeInternal, Outcome: wire.Definite, Err: err}
}

// Ended returns the error of a call that ran out of time for cause. last is the error of its last attempt, or nil if
// none had failed. unknown says that an attempt may have had an effect.
func Ended(cause error, last *Error, unknown bool) *Error {
	e := &Error{Code: CodeTimeout, Outcome: wire.Definite, Retryable: true, Err: cause, ranOut: true}
	if unknown {
		e.Outcome = wire.Unknown
	}
	switch {
	case cause == ErrClosed:
		e.Code, e.Retryable, e.ranOut = CodeClosed, false, false
	case last == nil:
	case last.Code == CodeKeyChanged && last.Detail == "" && last.Err != nil: // Only Err says whose key it is.
		e.Code, e.Err, e.Hint = last.Code, last.Err, last.Hint
		if !errors.Is(last.Err, cause) {
			e.Err = fmt.Errorf("%w (%w)", last.Err, cause)
		}
	case last.ranOut:
		// last already says how the attempts went.
		e.Code, e.RetryAfter, e.Detail, e.Hint = last.Code, last.RetryAfter, last.Detail, last.Hint
	case last.failure != nil && last.failure.Code == wire.CodeNotLeader && last.failure.Leader.Node == "":
		e.Code, e.RetryAfter, e.Hint = last.Code, last.RetryAfter, "To see which nodes are down, run: sealmq status"
		e.Detail = "no leader: a majority of the group's replicas is unreachable"
	case last.Code != CodeTimeout:
		e.RetryAfter, e.Hint = last.RetryAfter, last.Hint
		e.Detail = "the last attempt failed with " + string(last.Code)
		if last.Code != CodeUnreachable { // the cluster gave a reason, so its code says more than a timeout
			e.Code, e.Detail = last.Code, "retried until the deadline"
		}
		if last.Detail != "" {
			e.Detail += " (" + last.Detail + ")"
		}
		if errors.Is(last.Err, ErrStorage) {
			e.Detail += ": " + last.Err.Error()
		}
	}
	return e
}

// WithOutcome returns e, with an unknown outcome if unknown says that an earlier attempt may have had an effect.
func WithOutcome(e *Error, unknown bool) *Error {
	if !unknown || e.Outcome == wire.Unknown {
		return e
	}
	c := *e
	c.Outcome = wire.Unknown
	return &c
}

// The following are functions because a method of Error would be part of the public API.

// Failure returns the node's reply that caused e, or nil if no node replied.
func Failure(e *Error) *wire.Failure { return e.failure }

// SetFailure records the node's reply that caused e.
func SetFailure(e *Error, f *wire.Failure) { e.failure = f }

// RanOut reports whether e is the error of a call that ran out of time.
func RanOut(e *Error) bool { return e.ranOut }

// WasDone reports whether a removal found nothing because an earlier attempt, whose answer was lost, may have
// succeeded.
func WasDone(err error, gone Code) bool {
	var e *Error
	return errors.As(err, &e) && e.Code == gone && e.Outcome == wire.Unknown
}

// NotConnected returns the error of a call on a client that is nil or does not come from Connect.
func NotConnected() *Error {
	return New(CodeClosed, nil, "the client was not created by a successful call to Connect")
}

// NoContext returns the error of a call whose context is nil.
func NoContext() *Error { return New(CodeConfig, nil, "the context is nil") }

// BadName returns the error for what is not the name of a mailbox.
func BadName(name string) *Error {
	e := New(CodeBadRequest, wire.ErrName, "the mailbox")
	e.Hint = fmt.Sprintf("Correct %.64q. A name consists of dot-separated parts of a-z, 0-9, - and _, such as "+
		"team.orders. Each part starts with a letter or digit. The maximum length is %d bytes", name, wire.NameBytes)
	if strings.ContainsAny(name, "*>") {
		e.Hint = fmt.Sprintf("Specify a single mailbox. %.64q is a pattern, which this call does not accept", name)
	}
	return e
}

// NoKey returns the error for a mailbox without a usable key. It says who can change that.
func NoKey(owner, detail string) *Error {
	e := New(CodeNoKey, nil, "%s", detail)
	if owner == "" {
		owner = "the owner"
	}
	e.Hint = "Ask " + owner + " to run a receiver for the mailbox, which creates and publishes new keys"
	return e
}
