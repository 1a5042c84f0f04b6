package model

import (
	"fmt"
	"slices"
)

// A Rule is a promise of the documentation.
type Rule struct {
	Promise string
	Source  string // a page below docs/, and its section

	// message checks one message, and returns what is wrong or "". It is nil for a rule that is applied when an
	// observation is recorded.
	message func(*message) string
}

// These rules are applied when an observation is recorded.
var (
	lost    = &Rule{"a stored message is not lost", "concepts/guarantees.md#durability", nil}
	foreign = &Rule{"a receiver gets only messages that were sent to its mailboxes",
		"reference/workers.md#which-mailboxes-are-included", nil}
	counts  = &Rule{"the counts of a mailbox agree with its history", "guides/mailboxes.md#inspect-a-mailbox", nil}
	exports = &Rule{"an export contains the messages of its mailbox", "operating/export-import.md", nil}

	readInOrder  = &Rule{"a reader sees every message once and in order", "guides/replay.md#replay-a-mailbox", nil}
	readAsStored = &Rule{"a reader sees a message as it is stored, and changes nothing",
		"guides/mailboxes.md#list-messages", nil}
	lastErrors = &Rule{"the last error is the latest reason that a receiver gave",
		"reference/delivery.md#the-last-error", nil}
	positions = &Rule{"a replay gets position_gone if and only if it would miss a retained message",
		"reference/messages.md#positions", nil}

	receiptsArrive = &Rule{"a message that asks gets a receipt", "reference/messages.md#outcomes", nil}
	receiptsTrue   = &Rule{"what a receipt says is true", "reference/messages.md#outcomes", nil}
	receiptsOnce   = &Rule{"a receipt is stored once, and only death is followed by another one",
		"reference/messages.md#outcomes", nil}
)

var deadLetters = &Rule{"a message is a dead letter only for a documented reason",
	"guides/retries.md#dead-letter-queue", checkDeadLetters}

// rules are all the rules of the model.
var rules = []*Rule{
	lost, foreign, counts, exports, deadLetters,
	readInOrder, readAsStored, lastErrors, positions, receiptsArrive, receiptsTrue, receiptsOnce,
	{"a message arrives as it was sent", "reference/encryption.md#end-to-end-encryption", checkContent},
	{"a refused message is not stored", "concepts/guarantees.md#idempotent-sends-and-deduplication",
		neverAfter(NotStored)},
	{"an acknowledged message is not delivered again", "concepts/guarantees.md#at-least-once-delivery", checkAcked},
	{"a cancelled or discarded message is not delivered", "reference/messages.md#list-and-cancel-delayed-messages",
		neverAfter(Cancelled, Discarded)},
	{"a purged message is not delivered",
		"reference/messages.md#purging", neverAfter(Purged)},
	{"a deleted or erased message is not delivered", "operating/compliance.md#erasing-compared-with-deleting",
		neverAfter(Removed)},
	{"a restore or import brings back only what its snapshot contains",
		"operating/disaster-recovery.md#clients-after-a-restore",
		neverAfter(Undone)},
	{"a message is stored once, and keeps its id and number", "concepts/guarantees.md#idempotency-keys", checkOneCopy},
	{"an idempotency key stands for one body", "guides/sending.md#idempotency-keys", checkKey},
	{"messages are stored in order", "concepts/guarantees.md#stored-order", checkStoredOrder},
	{"ready messages are delivered in stored order", "concepts/guarantees.md#messages-without-an-ordering-key",
		checkDeliveryOrder},
	{"the messages of a key are handled one at a time, in stored order", "concepts/guarantees.md#ordering",
		checkHandlingOrder},
	{"a Sender with NoGaps stores no message behind one that has failed",
		"guides/ordering.md#keep-the-order-while-sending", checkNoGaps},
	{"the highest priority goes first", "reference/delivery.md#the-order-of-delivery", checkPriority},
	{"no priority starves", "reference/delivery.md#the-order-of-delivery", checkStarvation},
	{"a message is hidden during its lease and its retry delay", "guides/retries.md#leases-visibility-timeout",
		checkHidden},
	{"a delayed message is not delivered before it is due", "guides/sending.md#delayed-and-scheduled-messages",
		checkDelay},
	{"an expired message is not delivered", "reference/delivery.md#message-expiry", checkTTL},
	{"a message gets its whole TTL", "guides/mailboxes.md#message-retention-ttl", checkExpiryTime},
	{"attempts count deliveries", "reference/delivery.md#attempts-and-failures", checkAttempts},
	{"failures count rejects, and only the expired leases of suspects",
		"reference/delivery.md#poison-message-isolation", checkFailures},
	{"a dead letter is not delivered until it is requeued", "guides/retries.md#dead-letter-queue", checkStaysDead},
	{"a mailbox stays within its size limits", "guides/mailboxes.md#size-limits-and-full-mailboxes", checkSize},
	{"a mailbox leases no more than max-leased", "reference/delivery.md#delivery-limits", checkMaxLeased},
	{"a mailbox stays within its delivery rate", "reference/delivery.md#delivery-limits", checkDeliveryRate},
	{"a sender stays within its rate limit", "operating/access-control.md#rate-limits", checkRate},
}

// Check applies the rules to the history of a mailbox. It also returns the violations that were found when
// observations were recorded, in any mailbox.
func (m *Model) Check(mailbox string) []Violation {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := slices.Clone(m.found)
	for _, x := range m.mailboxes[mailbox].messages {
		for _, r := range rules {
			if r.message == nil {
				continue
			}
			if wrong := r.message(x); wrong != "" {
				all = append(all, Violation{r, mailbox, fmt.Sprintf("%s: %v", wrong, x)})
			}
		}
	}
	return all
}
