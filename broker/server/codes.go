package server

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// wireCodes translates the machine's codes into those that clients get. Nothing else translates them.
var wireCodes = [...]wire.Code{
	machine.CodeOK:             wire.CodeOK,
	machine.CodeDied:           wire.CodeOK,
	machine.CodeUnsupported:    wire.CodeUnsupported,
	machine.CodeMalformed:      wire.CodeBadRequest,
	machine.CodeNoMailbox:      wire.CodeMailboxGone,
	machine.CodeExists:         wire.CodeExists,
	machine.CodeSessionUnknown: wire.CodeSessionUnknown,
	machine.CodeSessionLimit:   wire.CodeSessionLimit,
	machine.CodeIDConflict:     wire.CodeIDConflict,
	machine.CodeTooOld:         wire.CodeIDTooOld,
	machine.CodeProducerWindow: wire.CodeOverloaded,
	machine.CodeExpired:        wire.CodeExpired,
	machine.CodeEpochLimit:     wire.CodeFull,
	machine.CodeLeaseLost:      wire.CodeLeaseLost,
	machine.CodeLeaseConflict:  wire.CodeUnavailable,
	machine.CodeNotOwner:       wire.CodePermissionDenied,
	machine.CodePrecondition:   wire.CodePreconditionFailed,
	machine.CodeNotFound:       wire.CodeNotFound,
	machine.CodeFull:           wire.CodeFull,
	machine.CodeNotDue:         wire.CodeLeaseLost,
	machine.CodeNoAllowance:    wire.CodeRateLimited,
	machine.CodePaused:         wire.CodePaused,
	machine.CodeTooLarge:       wire.CodeTooLarge,
	machine.CodeEndsBeforeDue:  wire.CodeBadRequest,
	machine.CodePredecessor:    wire.CodePredecessorFailed,
}

// wireCode returns the code that a client receives for a code of the state machine.
func wireCode(c machine.Code) wire.Code {
	if int(c) < len(wireCodes) {
		return wireCodes[c]
	}
	return wire.CodeInternal
}

// requestError rejects a request with a code for the client.
type requestError struct {
	code   wire.Code
	detail string
	wait   time.Duration // until the request can succeed, if that is known
}

func (e *requestError) Error() string { return e.code.String() + ": " + e.detail }

// refusal returns an error that rejects a request with a code and a formatted detail for the client.
func refusal(code wire.Code, format string, args ...any) error {
	return &requestError{code: code, detail: fmt.Sprintf(format, args...)}
}

// rateLimited rejects a request and tells the client how long to wait.
func rateLimited(wait time.Duration, detail string) error {
	return &requestError{code: wire.CodeRateLimited, detail: detail, wait: wait}
}

// waitMillis rounds a wait up for a client. The minimum keeps the client from retrying for every single message.
func waitMillis(wait time.Duration) uint32 {
	return uint32(max(wait.Milliseconds()+1, retryAfterMillis))
}

// hinted is an error with its own hint, because the client's default hint for the code would be wrong.
type hinted struct {
	error
	hint string
}

func (h *hinted) Unwrap() error { return h.error }

// copyHint copies the hint of an error, if any, to its failure.
func copyHint(f *wire.Failure, err error) *wire.Failure {
	if h, ok := errors.AsType[*hinted](err); ok {
		f.SetHint(h.hint)
	}
	return f
}

// codeError returns the error for a command that the machine has refused as a whole.
func codeError(c machine.Code) error {
	switch c {
	case machine.CodeNoAllowance:
		return errNoAllowance
	case machine.CodeNotOwner:
		return notOwner("only the owner of the mailbox can make this request")
	}
	return refusal(wireCode(c), "%s", c)
}

// outcomeError returns the error of a completed command, or nil if the state machine accepted the command.
func outcomeError(o *machine.Outcome, err error) error {
	if err == nil && o.Code != machine.CodeOK {
		return codeError(o.Code)
	}
	return err
}

// retryAfterMillis is how long clients are told to wait before they try again, where that helps.
const retryAfterMillis = 100

// pausedMillis is the wait for a paused mailbox. A pause lasts longer, and every attempt goes through the log.
const pausedMillis = 2000

// retryAfter returns how long a client waits after a code.
func retryAfter(code wire.Code) uint32 {
	if code == wire.CodePaused {
		return pausedMillis
	}
	return retryAfterMillis
}

// waitHelps reports whether a request that failed with the code may succeed if the client only waits and tries again.
func waitHelps(code wire.Code) bool {
	switch code {
	case wire.CodeUnavailable, wire.CodeOverloaded, wire.CodeRateLimited, wire.CodeFull, wire.CodePaused:
		return true
	}
	return false
}

// toFailure converts an error into the failure that a client receives. An unexpected error is logged, and the client
// receives only the code internal.
func (s *Server) toFailure(g Group, err error) *wire.Failure {
	if refused, ok := errors.AsType[node.BackupRefusal](err); ok {
		err = refusal(wire.CodePreconditionFailed, "%s", plainText(string(refused)))
	}
	if refused, ok := errors.AsType[layout.Refusal](err); ok {
		err = refusal(wire.CodePreconditionFailed, "%s", plainText(string(refused)))
	}
	if refused, ok := errors.AsType[*names.Refusal](err); ok {
		err = refusal(refused.Code, "%s", refused.Detail)
	}
	var r *requestError
	switch {
	case errors.As(err, &r):
		f := &wire.Failure{Code: r.code, Detail: clipText(r.detail)}
		if waitHelps(r.code) {
			f.RetryAfterMillis = waitMillis(r.wait)
		}
		return copyHint(f, err)
	case errors.Is(err, storage.ErrAbsent), errors.Is(err, node.ErrNoHolder):
		if mail, ok := g.(*mailGroup); ok && mail != nil && !mail.Held() {
			return s.toFailure(g, node.ErrNotLeader)
		}
		return s.toFailure(g, refusal(wire.CodeUnavailable, "a mail group that the request needs is not on this node"))
	case errors.Is(err, node.ErrNotYet):
		// This usually ends with the next commit, so the client's own backoff fits better than retryAfterMillis.
		return &wire.Failure{Code: wire.CodeUnavailable, Detail: clipText(err.Error())}
	case errors.Is(err, node.ErrBelowFloor):
		return &wire.Failure{Code: wire.CodeUnavailable, Detail: err.Error(), RetryAfterMillis: retryAfterMillis}
	case errors.Is(err, node.ErrNotLeader):
		leader := s.leaderHint(g)
		if leader.Node == s.o.Node {
			return s.toFailure(g, node.ErrNotYet)
		}
		return &wire.Failure{Code: wire.CodeNotLeader, Leader: leader}
	case errors.Is(err, node.ErrLeadershipLost), errors.Is(err, node.ErrOutcomeLost):
		return &wire.Failure{Code: wire.CodeLeadershipLost, Leader: s.leaderHint(g)}
	case errors.Is(err, node.ErrStopping):
		return &wire.Failure{Code: wire.CodeShuttingDown}
	case errors.Is(err, node.ErrBusy):
		return &wire.Failure{Code: wire.CodeOverloaded, RetryAfterMillis: retryAfterMillis}
	case errors.Is(err, node.ErrTooLarge):
		return &wire.Failure{Code: wire.CodeTooLarge}
	}
	s.repeated.Error("request failed", "err", err)
	return &wire.Failure{Code: wire.CodeInternal}
}

// leaderHint returns the hint for a client that has asked a node that does not lead the group.
func (s *Server) leaderHint(g Group) wire.Leader {
	leader := g.Leader()
	return wire.Leader{Node: leader, Address: s.clientAddressOf(leader)}
}

// decodeError converts an error from decoding a request into a refusal for the client.
func decodeError(err error) error {
	code, _ := wire.CodeOf(err)
	return refusal(code, "%s", err)
}

// clipText shortens a detail to the protocol's limit.
func clipText(s string) string {
	if len(s) > wire.TextBytes {
		s = strings.ToValidUTF8(s[:wire.TextBytes], "")
	}
	return s
}

// printable converts arbitrary text into text that the protocol allows, and collapses unprintable characters.
func printable(text string) string {
	return clipText(strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool {
		return !unicode.IsPrint(r)
	}), " "))
}

// plainText converts a message from a backup destination into text that the protocol allows.
func plainText(s string) string {
	return clipText(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s))
}

// formatUnixMillis formats a time in Unix milliseconds as RFC 3339 in UTC.
func formatUnixMillis(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

// millis converts milliseconds into a duration.
func millis(n uint64) time.Duration { return time.Duration(n) * time.Millisecond }
