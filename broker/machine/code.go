package machine

import (
	"errors"
	"strconv"
)

// Code says how a command, or one item of it, ended. With every code but CodeOK and CodeDied, the command or item
// certainly did not happen. A number never changes its meaning.
type Code uint8

const (
	CodeOK Code = iota
	// CodeUnsupported means that something is not known: the version of the entry, the kind or version of the command,
	// a critical option or another value in it. It also means that the group's level is too low for the command.
	CodeUnsupported
	// CodeMalformed means that bytes do not parse, or that a value is outside of what the command allows.
	CodeMalformed
	// CodeNoMailbox means that no mailbox of this group has the id: it never existed or was deleted.
	CodeNoMailbox
	// CodeExists means that the name belongs to a mailbox with another id, or that the id belongs to a mailbox with
	// another name or owner, or to another grant.
	CodeExists
	// CodeSessionUnknown means that this principal has put no live session with the item's id. The client must send the
	// session's header again.
	CodeSessionUnknown
	// CodeSessionLimit means that the principal has as many live sessions on this mailbox as MaxSessionMinutes allows.
	CodeSessionLimit
	// CodeIDConflict means that a keyed id was used again with another body tag.
	CodeIDConflict
	// CodeTooOld means that a counter is below the lowest one that its producer still waits for.
	CodeTooOld
	// CodeProducerWindow means that the producer has too many separate runs of unanswered counters.
	CodeProducerWindow
	// CodeExpired means that the not-after of a message or session has passed, or is further away than allowed.
	CodeExpired
	// CodeEpochLimit means that live messages of the mailbox already have MaxWaitingEpochs different key epochs.
	CodeEpochLimit
	// CodeLeaseLost means that the lease that the command names does not hold the message, or belongs to another
	// principal.
	CodeLeaseLost
	// CodeLeaseConflict means that the id for the new lease is in use.
	CodeLeaseConflict
	// CodeNotOwner means that only the owner of the mailbox may do this.
	CodeNotOwner
	// CodePrecondition means that the key record to be replaced is not the current one, or that an upload lacks the
	// piece before this one.
	CodePrecondition
	// CodeNotFound means that there is no such grant to remove.
	CodeNotFound
	// CodeFull means that the cluster has MaxGrants grants, or that a mailbox has reached its limit of messages or
	// bytes.
	CodeFull
	// CodeNotDue means that the lease or delay of a message has not run out, or that the message has neither.
	CodeNotDue
	// CodePaused means that sending to the mailbox is paused.
	CodePaused
	// CodeTooLarge means that the mailbox would not take the message if it were empty.
	CodeTooLarge
	// CodeEndsBeforeDue means that a message would end before it is due.
	CodeEndsBeforeDue
	// CodeNoAllowance means that the principal has added too much to the audit log lately.
	CodeNoAllowance
	// CodeDied is CodeOK for a nack after which the message is not delivered any more.
	CodeDied
)

var codeNames = [...]string{
	CodeOK:             "ok",
	CodeUnsupported:    "unsupported",
	CodeMalformed:      "malformed",
	CodeNoMailbox:      "no_mailbox",
	CodeExists:         "exists",
	CodeSessionUnknown: "session_unknown",
	CodeSessionLimit:   "session_limit",
	CodeIDConflict:     "id_conflict",
	CodeTooOld:         "too_old",
	CodeProducerWindow: "producer_window",
	CodeExpired:        "expired",
	CodeEpochLimit:     "epoch_limit",
	CodeLeaseLost:      "lease_lost",
	CodeLeaseConflict:  "lease_conflict",
	CodeNotOwner:       "not_owner",
	CodePrecondition:   "precondition",
	CodeNotFound:       "not_found",
	CodeFull:           "full",
	CodeNotDue:         "not_due",
	CodePaused:         "paused",
	CodeTooLarge:       "too_large",
	CodeEndsBeforeDue:  "ends_before_due",
	CodeNoAllowance:    "no_allowance",
	CodeDied:           "died",
}

func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return "code_" + strconv.Itoa(int(c))
}

// codeOf returns the code for what a decoder returned.
func codeOf(err error) Code {
	switch {
	case err == nil:
		return CodeOK
	case errors.Is(err, errUnsupported):
		return CodeUnsupported
	default:
		return CodeMalformed
	}
}
