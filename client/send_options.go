package client

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// SendOption configures the sending of one message.
type SendOption func(*Pending)

// sendOptions are the options that few messages have. Senders, fan-outs and uploads all put an option on the wire with
// the same three functions: copyTo for the encrypted part, sealer.makeHeader for the authenticated header, and
// Pending.addTo for the request.
type sendOptions struct {
	// Inside the seal, where only the receiver can read them.
	contentType, replyTo string
	correlation          []byte
	replyKey             *[32]byte
	headers              Headers
	token                [16]byte

	bodyMayDiffer bool                 // see BodyMayDiffer
	largeBody     *envelope.BodyDigest // of a large message with an idempotency key
	largeTag      [16]byte             // its inbox tag

	tokenKey string // the idempotency key that follows from token
	step     *step
	binding  *Binding

	owner      *pinstore.Expected // nil: whoever the pins take
	allowed    []string           // see AllowOwners
	piecesTo   *pinstore.Claim    // of an upload: the owner that its first piece is sealed to
	piecesFrom *envelope.Identity // of an upload: receivers take only pieces that one key has sealed

	order    messageOrder
	priority Priority
	dedup    *dedupID
	receipt  *receiptRequest // nil if the sender asks for none
	caller   *caller         // nil unless the message is the reply to a Request

	life  time.Duration // 0: as long as the mailbox says
	began time.Time     // when the message was sealed first
	left  time.Duration // of its life, when it was sealed last
	over  *Error        // why it cannot be sealed again

	delay time.Duration
	at    time.Time     // instead of a delay
	due   int64         // follows from either when the message is sealed first, unix ms; 0: at once
	dueIn time.Duration // from then until it is due

	compress                   bool
	compressedFrom, largeBytes uint64 // see envelope.Options
	piece                      bool   // its id is given
	stepTimeout                time.Duration

	requireAll bool // see RequireAll

	failFast bool
	onResult func(FanoutResult)
}

// maxKeyBytes limits an idempotency key. Only its hash is sent, and a whole body can serve as one.
const maxKeyBytes = wire.BodyBytes

// checkOptions rejects options that are invalid for every mailbox.
func (p *Pending) checkOptions() error {
	if p.keyed && p.key == "" {
		return errs.New(CodeBadRequest, nil, "the idempotency key is empty")
	}
	if len(p.key) > maxKeyBytes {
		return errs.New(CodeBadRequest, nil, "the idempotency key has %d bytes, but the limit is %d", len(p.key),
			maxKeyBytes)
	}
	if p.extra == nil {
		return nil
	}
	if err := p.checkToken(); err != nil {
		return err
	}
	if p.extra.bodyMayDiffer && !p.keyed {
		return errs.New(CodeBadRequest, nil, "the option BodyMayDiffer needs an idempotency key")
	}
	if p.hasDedupID() && (p.keyed || p.extra.dedup.text == "") {
		return errs.New(CodeBadRequest, nil, "a deduplication ID cannot be empty, or go with an idempotency key")
	}
	return cmp.Or(p.extra.order.check(), p.extra.priority.check(p.extra.order.set))
}

// hasOwnRequirements reports whether the message has requirements of its own, so that sealing may fail for it and
// succeed for others.
func (o *sendOptions) hasOwnRequirements() bool {
	return o != nil && (o.life > 0 || o.delay > 0 || !o.at.IsZero() || o.owner != nil || o.step != nil ||
		o.binding != nil)
}

// requiredOwner returns the owner that the message must be sealed to, or nil if any will do. o may be nil.
func (o *sendOptions) requiredOwner() *pinstore.Expected {
	if o == nil {
		return nil
	}
	return o.owner
}

// forPiece returns the options of a piece of a large message. All other options apply to the message itself.
func (o *sendOptions) forPiece(ttl time.Duration, to *pinstore.Claim) *sendOptions {
	return &sendOptions{
		piece: true, life: ttl, piecesTo: to, owner: o.owner, compress: o.compress, failFast: o.failFast,
	}
}

// copyTo copies the options that only the receiver can read into a message. o may be nil.
func (o *sendOptions) copyTo(m *envelope.Message, now time.Time) {
	m.Sent = now
	if o != nil {
		m.ContentType, m.ReplyTo, m.ReplyKey = o.contentType, o.replyTo, o.replyKey
		m.CompressedFrom, m.LargeBytes = o.compressedFrom, o.largeBytes
		m.Correlation, m.Headers, m.InboxToken = o.correlation, o.headers, o.token
	}
}

// addTo adds the sealed message to a request, with the options that the nodes act on.
func (p *Pending) addTo(m *wire.Send) {
	session, _ := m.Index(p.header.Session) // cannot fail: sessions change only every hour or 2^20 messages
	m.Items = append(m.Items, wire.SendItem{
		Session: session, Keyed: p.keyed, Header: p.header, BodyTag: p.tag, Sealed: p.sealed,
	})
	if o, item := p.extra, &m.Items[len(m.Items)-1]; o != nil {
		if o.left > 0 {
			item.SetLife(o.left)
		}
		if o.due > 0 {
			item.SetDue(o.due)
		}
		if o.dedup != nil {
			item.SetDedupID(o.dedup.hash)
		}
		if o.caller != nil {
			o.caller.addTo(item)
		}
	}
}

// Key sets an idempotency key, which makes it safe to send a message again. The cluster stores only one message for
// each key. A second send with the same key stores nothing and returns the first result, with [Sent.Duplicate] set. The
// second send may come from any process with the same identity. The deduplication window is 10 minutes from when the
// message was stored, unless the mailbox is configured with a longer one.
//
// A different body with the same key fails with [CodeIDConflict]. An empty key fails with [CodeBadRequest].
//
// Derive the key from your own data, such as an order number, so that a program that restarts after a crash uses the
// same key again.
func Key(key string) SendOption {
	return func(p *Pending) { p.key, p.keyed = key, true }
}

// BodyMayDiffer declares that a repeat under the message's [Key] can have another body, as with a timestamp. An inbox
// then skips such a repeat, where it would otherwise make it a dead letter; see [Message.InboxTag]. Within the
// deduplication window, the send still fails with [CodeIDConflict]. The option needs a Key.
func BodyMayDiffer() SendOption { return func(p *Pending) { p.options().bodyMayDiffer = true } }

// ContentType sets the media type of the body. It is encrypted, so only the receiver can read it.
func ContentType(t string) SendOption {
	return func(p *Pending) { p.options().contentType = t }
}

// ReplyTo names the mailbox in which the sender expects a reply; see [Message.Reply]. The name is encrypted, so only
// the receiver can read it.
func ReplyTo(mailbox string) SendOption {
	return func(p *Pending) { p.options().replyTo = mailbox }
}

// Correlation sets a correlation ID, which matches a reply to its request. It is encrypted, so only the receiver can
// read it.
func Correlation(id []byte) SendOption {
	return func(p *Pending) { p.options().correlation = bytes.Clone(id) }
}

// TTL sets the time after which the message expires, counted from the send. The minimum is 1 minute, and nodes round up
// to whole minutes. A message that has not been acknowledged by then is deleted and does not become a dead letter.
//
// If the mailbox's TTL is shorter, the mailbox's TTL applies and the client emits an [EventWarning]. See [Mailbox.TTL]
// and [TTLSetting].
func TTL(d time.Duration) SendOption {
	return func(p *Pending) { p.options().life = max(d, 1) }
}

// After delays the delivery of the message by d, like "sealmq send --delay". The delay starts at the call to Send and
// is measured by the cluster's clock. If d is zero or negative, the message is available immediately. Until the message
// is due, the sender can cancel it with [Client.CancelSent].
//
// The TTL counts from the send, not from the due time, so the delay must be shorter than the TTL. See [TTL] and
// [Sent.ExpiresSoon].
//
// To delay the redelivery of a received message, use [Delay]. [Mailbox.Parked] counts both kinds of delayed messages.
func After(d time.Duration) SendOption {
	return func(p *Pending) { p.options().delay, p.options().at = d, time.Time{} }
}

// At delays the delivery of the message until t, like [After]. If t is in the past, the message is available
// immediately.
func At(t time.Time) SendOption {
	return func(p *Pending) { p.options().delay, p.options().at = 0, t }
}

// FailFast makes a send fail immediately with [CodeFull] or [CodePaused] instead of retrying until its deadline. Use it
// in programs that must respond quickly, or to keep one mailbox from delaying a [Client.Fanout]. The message still
// waits for earlier messages of the same [Sender] that are being retried.
func FailFast() SendOption { return func(p *Pending) { p.options().failFast = true } }

// failsFast reports whether an error ends a message only because of [FailFast]. o may be nil.
func (o *sendOptions) failsFast(e *Error) bool {
	return o != nil && o.failFast && (e.Code == CodeFull || e.Code == CodePaused)
}

// Then sets a callback that is called exactly once with the message's result, whether or not [Pending.Wait] is called.
// Use it to keep many messages in flight and handle each result as soon as it arrives.
//
// f must not block or send messages. It usually runs in the goroutine that reads from the connection, so it delays all
// later replies. If the message fails immediately, f is called before Send returns. [Pending.Wait] and [Sender.Flush]
// may return shortly before f is called.
func Then(f func(Sent, error)) SendOption {
	return func(p *Pending) { p.then = f }
}

// Owner requires that the identity with the given name owns the mailbox. Otherwise the message is not sent, and fails
// with [CodeKeyChanged]. Use it if several services have a title for the mailbox.
func Owner(name string) SendOption {
	return func(p *Pending) { p.options().owner = &pinstore.Expected{Name: name} }
}

// ReplyToOther is like [ReplyTo] for a mailbox that the sender does not own. owner is the public identity key of the
// mailbox's owner.
func ReplyToOther(mailbox string, owner [32]byte) SendOption {
	return func(p *Pending) { p.options().replyTo, p.options().replyKey = mailbox, &owner }
}

// Answering requires that the mailbox belongs to the identity key that expects the reply to m, or to a successor of
// that key. That is the key of m's sender, or the key that m names with [ReplyToOther]. Otherwise the message is not
// sent, and fails with [CodeKeyChanged].
func Answering(m *Message) SendOption {
	return func(p *Pending) { p.options().owner = m.replyOwner() }
}

const noLargeAnswers = "Client.Request does not accept a large message as a reply. Send the body to another mailbox " +
	"with Client.SendReader, and reply with its message ID"

func answerTooLarge(size, limit int) error {
	e := errs.New(CodeTooLarge, nil, "the reply is %d bytes, but the cluster's limit is %d", size, limit)
	e.Hint = noLargeAnswers
	return e
}

// PieceTimeout limits how long [Client.SendReader] tries to store each piece, and the final message. By default it
// tries until the deadline of its context, or for 30 seconds each if the context has no deadline.
func PieceTimeout(d time.Duration) SendOption {
	return func(p *Pending) { p.options().stepTimeout = d }
}

// OnResult makes [Client.Fanout] call f as soon as the result for a mailbox is known, once for each distinct name. The
// calls are not concurrent, and all happen before Fanout returns. A slow f delays sending. For other kinds of send, use
// [Then].
func OnResult(f func(FanoutResult)) SendOption {
	return func(p *Pending) { p.options().onResult = f }
}

// Compress compresses the body with zstd before it is sealed, if that makes it smaller. Receivers decompress it
// automatically. If the mailbox is not set to [OpensCompressed], the body is sent uncompressed.
//
// The length of the message reveals to nodes and network observers how well the body compresses. An attacker who can
// place text next to a secret in a body and observe the lengths can recover the secret. Do not compress such bodies.
func Compress() SendOption { return func(p *Pending) { p.options().compress = true } }

// Headers are key-value pairs that are encrypted together with the body. Their total size is limited to 1 KiB. Names
// are case-sensitive and consist of printable ASCII characters other than space and '='. Values are UTF-8.
//
// Headers implements OpenTelemetry's TextMapCarrier; see [Options.Propagate].
type Headers map[string]string

// Get returns the value of a header, or "" if it is not set.
func (h Headers) Get(name string) string { return h[name] }

// Set sets a header.
func (h Headers) Set(name, value string) { h[name] = value }

// Keys returns the names in ascending order.
func (h Headers) Keys() []string { return slices.Sorted(maps.Keys(h)) }

// Header adds a header to the message; see [Headers]. If a name is set twice, the last value is used.
func Header(name, value string) SendOption {
	return func(p *Pending) { p.headers()[name] = value }
}

// WithHeaders adds all headers in h to the message, like [Header].
func WithHeaders(h Headers) SendOption {
	return func(p *Pending) { maps.Copy(p.headers(), h) }
}
