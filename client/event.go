package client

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/transport"
)

// EventKind identifies the type of an [Event]. Later versions may add kinds.
type EventKind string

// The kinds of events. Each comment names the [Event] fields that are set.
const (
	// EventConnected reports that a connection to Node was opened.
	EventConnected EventKind = transport.EventConnected
	// EventDisconnected reports that the connection to Node was closed with Err. Other nodes may take over.
	EventDisconnected EventKind = transport.EventDisconnected
	// EventOutage reports that the client cannot use the cluster because of Err. The client keeps retrying.
	EventOutage EventKind = transport.EventOutage
	// EventRecovered reports that an outage is over.
	EventRecovered EventKind = transport.EventRecovered
	// EventRestored reports that the cluster was restored from a backup, as described by Restore. The client continues
	// automatically. The application should resend messages that may have been lost.
	EventRestored EventKind = transport.EventRestored
	// EventError reports a non-fatal error Err while receiving from Mailbox. Message is set if the error concerns a
	// message that was opened.
	EventError EventKind = "error"
	// EventDead reports that this client moved Message of Mailbox to the dead-letter queue because of Err. No
	// client reports a message that died by a crash or an expiry, so base alerts on the cluster's count instead.
	EventDead EventKind = "dead"
	// EventNewKey reports that the pin of Name was updated to the key with Fingerprint, which the previous key signed.
	EventNewKey EventKind = "new_key"
	// EventNewOwner reports that the pin of Mailbox has moved from the owner FormerName to Name, whose key has
	// Fingerprint, because the organisation has signed a newer title. Name can read what the client sends from now on.
	EventNewOwner EventKind = "new_owner"
	// EventCertificateEnding reports that the client's certificate expires soon, at Until. It is emitted once a day.
	EventCertificateEnding EventKind = transport.EventCertificateEnding
	// EventCertificateRenewed reports that the client fetched a new certificate, which expires at Until.
	EventCertificateRenewed EventKind = transport.EventCertificateRenewed
	// EventWarning reports that a call succeeded but probably did not have the intended effect. Err explains why.
	// Mailbox is set if the warning concerns a send. Each warning is emitted at most once a minute per mailbox.
	EventWarning EventKind = "warning"
	// EventSkipped reports that [Client.Publish] sent no copy to Mailbox, because it lacks a valid title or was
	// deleted. Err says which. It is emitted at most once a minute per mailbox.
	EventSkipped EventKind = "skipped"
)

// Event is an asynchronous notification from a client, such as a lost connection or a failed handler. See
// [Options.OnEvent]. Kind determines which fields are set.
type Event struct {
	Kind EventKind
	At   time.Time
	Err  error

	Node        string
	Mailbox     string
	Message     *Message // read-only
	Restore     Restore
	Name        string
	Fingerprint string
	Until       time.Time

	// Missed is the number of events that were dropped after this one because OnEvent was too slow.
	// EventOutage, EventRecovered, EventRestored and EventNewOwner are never dropped.
	Missed int

	FormerName string
}

// String formats the event as a log line. The line may contain mailbox and identity names, but never a body or header.
func (e Event) String() string {
	words := strings.Fields(strings.Join([]string{string(e.Kind), e.Node, e.Mailbox, e.Name, e.Fingerprint}, " "))
	line := strings.Join(words, " ")
	if e.FormerName != "" {
		line += ", instead of " + e.FormerName
	}
	if e.Message != nil {
		line += fmt.Sprintf(", message %v, attempt %d", e.Message.ID, e.Message.Attempt)
	}
	if !e.Until.IsZero() {
		line += ", valid until " + e.Until.UTC().Format(time.RFC3339)
	}
	if e.Err != nil {
		line += ": " + e.Err.Error()
	}
	if e.Missed > 0 {
		line += fmt.Sprintf(" (%d events missed)", e.Missed)
	}
	return line
}

// eventsBytes is how much memory events may hold while they wait for OnEvent.
const eventsBytes = 16 << 20

// memoryBytes estimates how much memory the event holds.
func (e *Event) memoryBytes() int {
	if e.Message != nil {
		return 1024 + len(e.Message.Body)
	}
	return 1024
}

// eventQueue holds the events that wait for OnEvent. A goroutine delivers them, and runs only while there are some.
type eventQueue struct {
	mu         sync.Mutex
	waiting    []Event
	bytes      int
	delivering bool
	closed     bool
	deliverer  sync.WaitGroup
}

// pop removes the oldest event. If there is none, it notes that the delivering goroutine ends.
func (q *eventQueue) pop() (e Event, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.delivering = len(q.waiting) > 0
	if !q.delivering {
		return e, false
	}
	e, q.waiting[0] = q.waiting[0], e
	q.waiting, q.bytes = q.waiting[1:], q.bytes-e.memoryBytes()
	if len(q.waiting) == 0 {
		q.waiting, q.bytes = nil, 0
	}
	return e, true
}

// close takes no more events, and waits until OnEvent has had the others.
func (q *eventQueue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.deliverer.Wait()
}

// warnings remembers which warnings the client has given lately, because a program may give cause with every message.
type warnings struct {
	mu    sync.Mutex
	since time.Time
	given map[warning]bool
}

type warning struct{ format, mailbox string }

const (
	warnEvery = time.Minute
	// warningsMost bounds the warnings in that time, however many mailboxes a program sends to.
	warningsMost = 1_000
)

// markGiven records a warning, and reports whether to give it. That is not so for a repetition within warnEvery, or
// after too many warnings.
func (all *warnings) markGiven(w warning, now time.Time) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.given == nil || now.Sub(all.since).Abs() >= warnEvery {
		all.given, all.since = map[warning]bool{}, now
	}
	if all.given[w] || len(all.given) >= warningsMost {
		return false
	}
	all.given[w] = true
	return true
}
