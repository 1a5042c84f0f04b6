package machine

import (
	"errors"
	"math/bits"
	"strconv"
	"sync"

	"github.com/sealmq/sealmq/storage"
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

// Outcome is the result of one command. Its slices are never modified after Apply has returned it.
type Outcome struct {
	// Code is the result of the command as a whole. Sends or Codes contain the results of individual items.
	Code Code
	// Wake is set if the command made messages ready, or freed capacity to lease messages that were already ready.
	// Waiting receivers should then try again.
	Wake bool
	// Empty is the reason why a lease command got no messages.
	Empty Empty
	// More is set if a tick or a purge reached its work limit. The leader should then propose another one. It is
	// also set if a lease command has postponed suspects. The leader should then look up the mailbox's next deadline.
	More bool
	// Uploads is set if a message was rejected for lack of capacity that other unfinished uploads occupy.
	Uploads bool
	// Freed is set if the command has freed ordering keys of mailboxes that it did not address, as a tick does when a
	// dead letter expires. Fanout then contains Mailbox, Ready and Wake for each of them.
	Freed bool
	// Behind counts the mailbox's messages that wait for an earlier one with the same ordering key, up to 65,535. Only
	// commands that affect such keys set it.
	Behind uint16
	// Mailbox is the mailbox that the command addressed, if any.
	Mailbox [16]byte
	// Ready counts the mailbox's messages that can be leased after the command.
	Ready uint64
	// Held counts the mailbox's leased and delayed messages, which become ready automatically. Only commands that
	// affect leased or delayed messages set it.
	Held uint64
	// TimeMillis is the replicated time at which the command was applied.
	TimeMillis int64
	// Deadline is the replicated time at which the command's messages become ready automatically: the deadline of a new
	// or extended lease, or the end of the earliest delay. It is 0 if no message was leased or delayed.
	Deadline int64
	// Lease is the lease that holds the messages in Deliveries. A retried attempt gets the original lease.
	Lease [8]byte
	// Receiver held the messages that an ack or a nack has settled. It is zero if there were none.
	Receiver [16]byte
	// Pace is set by a lease command in a mailbox with a delivery rate.
	Pace Pace
	// Grant is the ID of the grant that was added, or of the identical grant that already existed.
	Grant [8]byte
	// Deliveries are the messages that a lease command got, in order.
	Deliveries []Delivery
	// Sends contains the results of the items of a send, in order.
	Sends []SendRun
	// Originals has an entry for each item of a send that has repeated a deduplication ID.
	Originals []Original
	// Fanout contains the results of the sends of a fan-out, in order.
	Fanout []Outcome
	// Codes contains the results for the items of a create or session put, or for the sequence numbers of an ack, nack,
	// extend or expire, in the command's order.
	Codes []CodeRun
}

// spareOutcomes has cleared slices, by the power of two that is their capacity. With many mailboxes a message has three
// outcomes of its own, which would be a fifth of a leader's garbage.
var spareOutcomes [bits.UintSize]sync.Pool

// fewOutcomes is how many outcomes cost less to allocate than to use again.
const fewOutcomes = 8

func newOutcomes(n int) []Outcome {
	if n <= fewOutcomes {
		return make([]Outcome, n)
	}
	class := bits.Len(uint(n - 1))
	if spare, ok := spareOutcomes[class].Get().(*[]Outcome); ok {
		return (*spare)[:n]
	}
	return make([]Outcome, n, 1<<class)
}

// Recycle clears the outcomes of an entry, and lets Apply use their memory again. Copies of them stay valid.
func Recycle(outcomes []Outcome) {
	clear(outcomes)
	if len(outcomes) > fewOutcomes {
		spareOutcomes[bits.Len(uint(cap(outcomes)))-1].Put(new(outcomes))
	}
}

// SendRun is the result of Count consecutive items of a send. With CodeOK, the items have consecutive sequence numbers
// starting at Seq. Duplicate means that the items were already stored under these numbers.
type SendRun struct {
	Count     uint32
	Code      Code
	Duplicate bool
	Seq       uint64
}

// CodeRun is the common result of Count consecutive items.
type CodeRun struct {
	Count uint32
	Code  Code
}

// Delivery is one leased message: the location of its body record, and the metadata for the receiver.
type Delivery struct {
	Seq             uint64
	Index, Term     uint64 // of the entry that holds the body record
	Offset, Length  uint32 // of the body record in the entry
	Shared          storage.Extent
	Digest          [16]byte
	StoredMillis    int64
	FirstReceived   int64 // see storage.Span
	Epoch           uint32
	NotAfterMinutes uint32
	Attempts        uint32 // leases of this message, this one included
	Failures        uint32
	Crashes         uint8          // see poison.go
	LastTry         bool           // one more failure dead-letters the message
	AfterGap        bool           // see order_gaps.go
	Stage           Stage          // of a suspect
	Key             storage.KeyTag // messages with the same nonzero tag must reach the receiver in order
}

// addCodes appends the same result for the next n items of a command.
func (o *Outcome) addCodes(c Code, n int) {
	if last := len(o.Codes) - 1; last >= 0 && o.Codes[last].Code == c {
		o.Codes[last].Count += uint32(n)
		return
	}
	o.Codes = append(o.Codes, CodeRun{Count: uint32(n), Code: c})
}

// addSendResult appends the result of the next item of a send.
func (o *Outcome) addSendResult(code Code, seq uint64, duplicate bool) {
	if code != CodeOK {
		seq = 0
	}
	if n := len(o.Sends) - 1; n >= 0 {
		last := &o.Sends[n]
		next := last.Seq
		if code == CodeOK {
			next += uint64(last.Count)
		}
		if last.Code == code && last.Duplicate == duplicate && next == seq {
			last.Count++
			return
		}
	}
	o.Sends = append(o.Sends, SendRun{Count: 1, Code: code, Duplicate: duplicate, Seq: seq})
}

// slab allocates the slices of outcomes. A command appends its results to scratch buffers, from which they are copied
// to shared blocks, so many outcomes need few allocations.
type slab struct {
	deliveries arena[Delivery]
	sends      arena[SendRun]
	codes      arena[CodeRun]
}

// lendSlices gives an outcome empty slices for its answers, which the next command will use again.
func (s *slab) lendSlices(o *Outcome) {
	o.Deliveries = s.deliveries.open
	o.Sends = s.sends.open
	o.Codes = s.codes.open
}

// detachSlices replaces the slices of an outcome with copies that nothing will change.
func (s *slab) detachSlices(o *Outcome) {
	o.Deliveries = s.deliveries.keepCopy(o.Deliveries)
	o.Sends = s.sends.keepCopy(o.Sends)
	o.Codes = s.codes.keepCopy(o.Codes)
}

type arena[T any] struct {
	open []T // empty: memory for the answers of the next command
	kept []T
}

// keepCopy returns a copy of from that the arena never overwrites, and keeps the memory of from for reuse.
func (p *arena[T]) keepCopy(from []T) []T {
	p.open = from[:0]
	if len(from) == 0 {
		return nil
	}
	const piece = 256
	if cap(p.kept)-len(p.kept) < len(from) {
		p.kept = make([]T, 0, max(piece, len(from)))
	}
	start := len(p.kept)
	p.kept = append(p.kept, from...)
	return p.kept[start:len(p.kept):len(p.kept)]
}
