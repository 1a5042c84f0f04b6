package wire

import "strconv"

// Code is the result of a request, or of one item of a request. The number and name of a code never change.
type Code uint16

// The result codes. docs/reference/protocol.md describes when a node sends each code and how a client should react.
const (
	CodeOK                 Code = 0
	CodeInternal           Code = 1
	CodeBadRequest         Code = 2
	CodeUnsupportedVersion Code = 3
	CodeUnsupported        Code = 4
	CodeTooLarge           Code = 5
	CodeUnauthenticated    Code = 6
	CodePermissionDenied   Code = 7
	CodeNotFound           Code = 8
	CodeExists             Code = 9
	CodePreconditionFailed Code = 10
	CodeNotLeader          Code = 11
	CodeUnavailable        Code = 12
	CodeOverloaded         Code = 13
	CodeRateLimited        Code = 14
	CodeFull               Code = 15
	CodeShuttingDown       Code = 16
	CodeTimeout            Code = 17
	CodeLeadershipLost     Code = 18
	CodeClockSkew          Code = 19
	CodeSessionUnknown     Code = 20
	CodeSessionLimit       Code = 21
	CodeMailboxGone        Code = 22
	CodeIDConflict         Code = 23
	CodeIDTooOld           Code = 24
	CodeLeaseLost          Code = 25
	CodeNoKey              Code = 26
	CodePlainRefused       Code = 27
	CodeWrongCluster       Code = 28
	CodeIdle               Code = 29
	CodeExpired            Code = 30
	CodePaused             Code = 31
	CodePredecessorFailed  Code = 32
	CodePositionGone       Code = 33

	CodeReceiptMailbox       Code = 34
	CodeReceiptUndeliverable Code = 35
)

// Outcome tells whether a failed request may have taken effect.
type Outcome uint8

const (
	// Definite means that the request had no effect.
	Definite Outcome = 1
	// Unknown means that the request may have taken effect, or may still do so.
	Unknown Outcome = 2
)

// String returns the outcome's name.
func (o Outcome) String() string {
	switch o {
	case Definite:
		return "definite"
	case Unknown:
		return "unknown"
	}
	return "outcome_" + strconv.Itoa(int(o))
}

type codeInfo struct {
	name      string
	outcome   Outcome
	retryable bool
}

var codes = [...]codeInfo{
	CodeOK:                 {"ok", Definite, false},
	CodeInternal:           {"internal", Unknown, false},
	CodeBadRequest:         {"bad_request", Definite, false},
	CodeUnsupportedVersion: {"unsupported_version", Definite, false},
	CodeUnsupported:        {"unsupported", Definite, false},
	CodeTooLarge:           {"too_large", Definite, false},
	CodeUnauthenticated:    {"unauthenticated", Definite, false},
	CodePermissionDenied:   {"permission_denied", Definite, false},
	CodeNotFound:           {"not_found", Definite, false},
	CodeExists:             {"exists", Definite, false},
	CodePreconditionFailed: {"precondition_failed", Definite, false},
	CodeNotLeader:          {"not_leader", Definite, true},
	CodeUnavailable:        {"unavailable", Definite, true},
	CodeOverloaded:         {"overloaded", Definite, true},
	CodeRateLimited:        {"rate_limited", Definite, true},
	CodeFull:               {"full", Definite, true},
	CodeShuttingDown:       {"shutting_down", Definite, true},
	CodeTimeout:            {"timeout", Unknown, true},
	CodeLeadershipLost:     {"leadership_lost", Unknown, true},
	CodeClockSkew:          {"clock_skew", Definite, false},
	CodeSessionUnknown:     {"session_unknown", Definite, true},
	CodeSessionLimit:       {"session_limit", Definite, false},
	CodeMailboxGone:        {"mailbox_gone", Definite, false},
	CodeIDConflict:         {"id_conflict", Definite, false},
	CodeIDTooOld:           {"id_too_old", Definite, false},
	CodeLeaseLost:          {"lease_lost", Definite, false},
	CodeNoKey:              {"no_key", Definite, false},
	CodePlainRefused:       {"plain_refused", Definite, false},
	CodeWrongCluster:       {"wrong_cluster", Definite, false},
	CodeIdle:               {"idle", Definite, true},
	CodeExpired:            {"expired", Definite, false},
	CodePaused:             {"paused", Definite, true},
	CodePredecessorFailed:  {"predecessor_failed", Definite, false},
	CodePositionGone:       {"position_gone", Definite, false},

	CodeReceiptMailbox:       {"receipt_mailbox", Definite, false},
	CodeReceiptUndeliverable: {"receipt_undeliverable", Definite, false},
}

// info returns the row of c in codes. A code from a newer version has an unknown outcome and is not retried.
func (c Code) info() codeInfo {
	if int(c) < len(codes) {
		return codes[c]
	}
	return codeInfo{"code_" + strconv.Itoa(int(c)), Unknown, false}
}

// String returns the code's name in snake_case.
func (c Code) String() string { return c.info().name }

// Outcome returns whether a request that failed with c may have taken effect. It has no meaning for [CodeOK].
func (c Code) Outcome() Outcome { return c.info().outcome }

// Retryable reports whether the same request may succeed later. docs/reference/protocol.md describes what a client must
// do before it retries.
func (c Code) Retryable() bool { return c.info().retryable }

// Codes returns the number of defined codes. They are numbered from 0 to Codes()-1.
func Codes() int { return len(codes) }

// NackCode is the reason why a receiver returns a message instead of acknowledging it.
type NackCode uint8

// The nack codes. A number never changes its meaning.
const (
	NackNoKey      NackCode = 1 // the receiver lacks the epoch's key; send no more of that epoch on this connection
	NackBadSeal    NackCode = 2 // the receiver has the key, but the seal does not verify; dead-letter immediately
	NackNoSession  NackCode = 3 // the receiver lacks the session header; redeliver with the header
	NackRetry      NackCode = 4 // redeliver immediately; counts as an attempt, not as a failure
	NackRetryAfter NackCode = 5 // redeliver after DelayMillis; counts as an attempt, not as a failure
	NackReject     NackCode = 6 // the handler failed; redeliver after DelayMillis and count a failure
	NackRelease    NackCode = 7 // not processed; redeliver as if the message had never been delivered
)

var nackNames = [...]string{
	NackNoKey: "no_key", NackBadSeal: "bad_seal", NackNoSession: "no_session", NackRetry: "retry",
	NackRetryAfter: "retry_after", NackReject: "reject", NackRelease: "release",
}

// String returns the nack code's name.
func (c NackCode) String() string {
	if c.valid() {
		return nackNames[c]
	}
	return "nack_" + strconv.Itoa(int(c))
}

func (c NackCode) valid() bool { return c != 0 && int(c) < len(nackNames) }
