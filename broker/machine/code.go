package machine

import (
	"errors"
	"strconv"
)

// Code is the result of a command, or of one item in it. Every code except CodeOK and CodeDied guarantees that the
// command or item had no effect. The meaning of a number never changes.
type Code uint8

const (
	CodeOK Code = iota
	// CodeUnsupported means that the entry's version, the command's kind or version, a critical option or another value
	// is unknown, or that the group's feature level is too low for the command.
	CodeUnsupported
	// CodeMalformed means that the bytes cannot be parsed, or that a value is out of range for the command.
	CodeMalformed
	// CodeNoMailbox means that no mailbox of this group has the id: it never existed or was deleted.
	CodeNoMailbox
	// CodeExists means that the name belongs to a mailbox with another id, or that the id belongs to a mailbox with
	// another name or owner, or to another grant.
	CodeExists
	// CodeSessionUnknown means that this principal has no live session with the item's session ID. The client must send
	// the session header again.
	CodeSessionUnknown
	// CodeSessionLimit means that the principal's live sessions on this mailbox have reached MaxSessionMinutes.
	CodeSessionLimit
	// CodeIDConflict means that an idempotency key was reused with a different body tag.
	CodeIDConflict
	// CodeTooOld means that a counter is below the lowest one for which its producer still awaits a reply.
	CodeTooOld
	// CodeProducerWindow means that the producer has too many separate ranges of counters that await a reply.
	CodeProducerWindow
	// CodeExpired means that the expiry time of a message or session has passed, or is too far in the future.
	CodeExpired
	// CodeEpochLimit means that live messages of the mailbox already have MaxWaitingEpochs different key epochs.
	CodeEpochLimit
	// CodeLeaseLost means that the given lease does not hold the message, or belongs to another principal.
	CodeLeaseLost
	// CodeLeaseConflict means that the id for the new lease is in use.
	CodeLeaseConflict
	// CodeNotOwner means that only the owner of the mailbox may do this.
	CodeNotOwner
	// CodePrecondition means that the version to be replaced, for example of a key record, is not the current one, or
	// that the previous piece of an upload is missing.
	CodePrecondition
	// CodeNotFound means that the object of the command, such as a grant, block or delayed message, does not exist.
	CodeNotFound
	// CodeFull means that the cluster has reached its limit of grants, blocks or certificates, or that a mailbox has
	// reached its limit of messages or bytes.
	CodeFull
	// CodeNotDue means that the lease or delay of a message has not expired, or that the message has neither.
	CodeNotDue
	// CodePaused means that sending to the mailbox is paused.
	CodePaused
	// CodeTooLarge means that the message would not fit even if the mailbox were empty.
	CodeTooLarge
	// CodeEndsBeforeDue means that a message would expire before it is due.
	CodeEndsBeforeDue
	// CodeNoAllowance means that the principal has temporarily used up its allowance of audit events.
	CodeNoAllowance
	// CodeDied means that a nack succeeded and dead-lettered the message.
	CodeDied
	// CodePredecessor means that an earlier item of the send with the same ordering key was refused, or that an
	// ack would overtake a leased message with the same key.
	CodePredecessor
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
	CodePredecessor:    "predecessor",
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
