package fail

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/wire"
)

// NodeExits maps the error codes of nodes to exit codes. An unknown outcome gives ExitUnknown instead.
var NodeExits = map[wire.Code]int{
	wire.CodeInternal:           ExitFailure,
	wire.CodeBadRequest:         ExitUsage,
	wire.CodeUnsupportedVersion: ExitFailure,
	wire.CodeUnsupported:        ExitFailure,
	wire.CodeTooLarge:           ExitUsage,
	wire.CodeUnauthenticated:    ExitDenied,
	wire.CodePermissionDenied:   ExitDenied,
	wire.CodeNotFound:           ExitNotFound,
	wire.CodeExists:             ExitConflict,
	wire.CodePreconditionFailed: ExitConflict,
	wire.CodeNotLeader:          ExitUnreachable,
	wire.CodeUnavailable:        ExitUnreachable,
	wire.CodeOverloaded:         ExitUnreachable,
	wire.CodeRateLimited:        ExitUnreachable,
	wire.CodeFull:               ExitUnreachable,
	wire.CodeShuttingDown:       ExitUnreachable,
	wire.CodeTimeout:            ExitUnreachable,
	wire.CodeLeadershipLost:     ExitFailure,
	wire.CodeClockSkew:          ExitConflict,
	wire.CodeSessionUnknown:     ExitFailure,
	wire.CodeSessionLimit:       ExitConflict,
	wire.CodeMailboxGone:        ExitNotFound,
	wire.CodeIDConflict:         ExitConflict,
	wire.CodeIDTooOld:           ExitConflict,
	wire.CodeLeaseLost:          ExitConflict,
	wire.CodeNoKey:              ExitConflict,
	wire.CodePlainRefused:       ExitFailure,
	wire.CodeWrongCluster:       ExitDenied,
	wire.CodeIdle:               ExitUnreachable,
	wire.CodeExpired:            ExitConflict,
	wire.CodePaused:             ExitUnreachable,
	wire.CodePositionGone:       ExitNotFound,
	wire.CodePredecessorFailed:  ExitConflict,

	wire.CodeReceiptMailbox:       ExitNotFound,
	wire.CodeReceiptUndeliverable: ExitConflict,
}

// clientExits are the exit codes for codes that only the client gives.
var clientExits = map[client.Code]int{
	client.CodeUnreachable: ExitUnreachable,
	client.CodeKeyChanged:  ExitIntegrity,
	client.CodeBadSeal:     ExitIntegrity,
	client.CodeClosed:      ExitFailure,
	client.CodePanic:       ExitFailure,
	client.CodeConfig:      ExitUsage,
}

// exitFor returns the exit code for a code of the client. The client uses the names of the nodes' codes. A code that
// only a newer node knows is an unexpected failure.
func exitFor(code client.Code) int {
	if exit, own := clientExits[code]; own {
		return exit
	}
	for answer, exit := range NodeExits {
		if answer.String() == string(code) {
			return exit
		}
	}
	return ExitFailure
}

// explainRemote turns an error of the client into a [Problem], with an exit code and a hint. An unknown outcome
// overrides the exit code.
func explainRemote(e *client.Error) Problem {
	p := Problem{
		Exit: exitFor(e.Code), Code: string(e.Code), Hint: e.Hint, Outcome: e.Outcome.String(), Retryable: e.Retryable,
	}
	plain := *e
	plain.Hint = ""
	p.Message = plain.Error()
	switch {
	case e.Outcome == client.Unknown:
		p.Exit = ExitUnknown
		p.Hint = strings.TrimSuffix("the request may have taken effect: check before you retry\n"+p.Hint, "\n")
	case p.Hint != "":
	case e.Code == client.CodeUnreachable, e.Code == client.CodeTimeout:
		p.Hint = "is the cluster running? To start one on this machine: sealmq dev"
	case p.Exit == ExitUnreachable:
		p.Hint = "the cluster is reachable but cannot handle the request now: check `sealmq status`, then try again"
	case errors.Is(e, wire.ErrName):
		p.Hint = "a name consists of dot-separated parts of a-z, 0-9, - and _, such as team.orders"
	case e.Code == client.CodeConfig:
		p.Hint = "fix the problem above and try again"
	}
	return p
}

// CodeOf returns the code of an error as documents show it.
func CodeOf(err error) string {
	var e *client.Error
	if errors.As(err, &e) {
		return string(e.Code)
	}
	return Explain(err).Code
}

// Temporary reports whether a retry may succeed: the error is retryable, no node was reachable, or the request timed
// out.
func Temporary(err error) bool {
	var e *client.Error
	return errors.As(err, &e) && (e.Retryable || e.Code == client.CodeUnreachable || e.Code == client.CodeTimeout ||
		errors.Is(err, context.DeadlineExceeded))
}

// The prefixes of the principals of operators, of viewers with a certificate, and of people with an account.
const (
	OperatorPrefix = "operator/"
	ViewerPrefix   = "viewer/"
	PersonPrefix   = "person/"
)

// HasRole reports whether a principal is an operator, a viewer or a person. Their rights do not come from grants.
func HasRole(principal string) bool {
	return strings.HasPrefix(principal, OperatorPrefix) || strings.HasPrefix(principal, ViewerPrefix) ||
		strings.HasPrefix(principal, PersonPrefix)
}

// Needs adds a hint to a permission error on how to get the permission that the command needs. It also names the
// mailbox in the hint for a missing one.
func Needs(action wire.Actions, mailbox string, c *client.Client, err error) error {
	name := c.Principal()
	switch {
	case err == nil:
		return nil
	case Explain(err).Hint == advice.ForMissingMailbox("NAME"):
		return Advise(err, "%s", advice.ForMissingMailbox(mailbox))
	case needsOperator(err):
		return OperatorsOnly(err)
	case !HasRole(name):
		return HintOn(client.CodePermissionDenied, err, "%s", advice.ForMissingGrant(name, action, mailbox))
	case action&(wire.ActionSend|wire.ActionReceive|wire.ActionAck|wire.ActionPeek) != 0: // which no grant can change
		const hint = "operators cannot send or receive, so " + advice.AsService
		if action&wire.ActionReceive != 0 { // keys are looked for before the cluster is asked
			err = HintOn(client.CodeNoKey, err, hint)
		}
		return HintOn(client.CodePermissionDenied, err, hint)
	}
	return err
}

// NeedsAdmin adds a hint to a permission error that names who may run an administrative command.
func NeedsAdmin(c *client.Client, err error) error {
	if HasRole(c.Principal()) {
		return err
	} else if needsOperator(err) {
		return OperatorsOnly(err)
	}
	return HintOn(client.CodePermissionDenied, err, "run this as an operator, or as a service with the %s permission "+
		"on '>'. You can %s", wire.ActionAdmin, advice.AsOperator)
}

// needsOperator reports whether a node has refused a request that no grant would allow.
func needsOperator(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && strings.Contains(e.Detail, "only an operator")
}

// OperatorsOnly adds a hint to a permission error that the command requires an operator.
func OperatorsOnly(err error) error {
	return HintOn(client.CodePermissionDenied, err, advice.AsOperator)
}

// CannotStore maps each health state in which a cluster rejects messages to its error.
var CannotStore = map[string]*Error{
	admin.HealthNoQuorum: newUnhealthyError("no_quorum",
		"a majority of a group's nodes is not available: the group cannot store messages until it has a quorum"),
	admin.HealthNoLeader: newUnhealthyError("no_leader", "a group has no reachable leader and cannot store messages"),
	admin.HealthFull:     newUnhealthyError("full", "a node's disk is nearly full: the cluster rejects new messages"),
	admin.HealthClosed:   newUnhealthyError("closed", "the cluster was restored and is still closed to services"),
	admin.HealthTimeAhead: newUnhealthyError("time_ahead",
		"the cluster's time is more than a day ahead of the clocks of its nodes: clients refuse to send"),
	admin.HealthOutdated: newUnhealthyError("outdated",
		"the upgraded nodes serve no mail until the others are upgraded too"),
}

// BelowFloor refuses to replace the nodes of a cluster one at a time, because this version serves no mail at the
// cluster's feature level. A node shows only the message of a failed rehearsal, so the advice is part of it.
func BelowFloor(level int) *Error {
	return &Error{
		Exit: ExitConflict, Code: string(client.CodePreconditionFailed),
		Message: fmt.Sprintf("the cluster is at feature level %d, and a rolling upgrade needs %d. Nodes from before "+
			"the previous release must stop and start together. With the previous release, give up the rollback "+
			"to an earlier one: sealmq upgrade finish --yes", level, release.FloorLevel),
	}
}

// newUnhealthyError returns a retryable error for a cluster in poor health, with the advice to run sealmq doctor.
func newUnhealthyError(code, message string) *Error {
	return &Error{
		Exit: ExitUnreachable, Code: code, Again: true, Message: message, Hint: "run sealmq doctor for the " +
			"cause and the fix",
	}
}

// Send adds advice to the error of a send whose outcome is unknown, and names a mailbox that is full. keyed
// reports whether the message had an idempotency key.
func Send(mailbox string, keyed bool, err error) error {
	var e *client.Error
	switch {
	case !errors.As(err, &e):
		return err
	case errors.Is(e, wire.ErrName) && client.IsPattern(mailbox) && wire.CheckPattern(mailbox) == nil:
		return Advise(err, "name a single mailbox. To reach every mailbox that matches the pattern: "+
			"sealmq publish %s ...", shell.Quote(mailbox))
	case e.Outcome != client.Unknown && e.Code == client.CodeFull:
		message := "full: " + mailbox + " has no space for the message"
		if e.Detail != "" {
			message += ": " + e.Detail
		}
		return &Error{
			Exit: ExitUnreachable, Code: string(e.Code), Message: message, Err: err,
			Hint: "the mailbox has reached max-messages or max-bytes, or its owner or the cluster is out of " +
				"space.\nThe owner or an operator can find the cause with: sealmq mailbox explain " + mailbox,
		}
	case e.Outcome != client.Unknown:
		return err
	case keyed:
		return Advise(err,
			"the message may have been stored. Retry with the same --dedup-key or --step, which prevents a duplicate")
	}
	return Advise(err, "the message may have been stored, so a retry may create a duplicate: "+
		"check with its receiver.\nNext time, add an idempotency key with --dedup-key KEY to make retries safe")
}

// Unanswered returns the error for a message that was stored but got no reply in time. It never advises a retry,
// because that would store the message twice.
func Unanswered(err error, own string) error {
	p := Explain(err)
	f := &Error{Exit: p.Exit, Code: p.Code,
		Message: "the message is stored, but waiting for the reply failed: " + p.Message,
		Hint:    "do not send it again. The reply may still arrive. To consume it: sealmq recv " + own}
	if p.Exit == ExitUnreachable || p.Exit == ExitUnknown {
		f.Exit, f.Code = ExitPartial, "no_answer"
	}
	if p.Code == string(client.CodeTimeout) {
		f.Message = "the message is stored, but no reply arrived in time"
	}
	return f
}

// KeyChanged adds a hint to a changed-key error that the message stays in the mailbox.
func KeyChanged(err error) error {
	var changed *client.KeyChangedError
	if !errors.As(err, &changed) {
		return err
	}
	return Advise(err, "%s\nthe message stays in the mailbox, and the first redelivery is within a minute",
		changed.Advice())
}
