package client

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// InboxKey returns the text under which a receiver records that it has handled the message. Insert it into a table with
// a unique key, in the transaction that has the handler's other writes, and skip the message if the key is there.
//
// The key is the same in every delivery. For rows of an outbox and for steps, it is also the same in every copy that is
// sent again, even after a rekey, a restore or an import. For any other message, it is the key that [Once] uses. It
// has at most 550 ASCII characters, and no sender can choose the key of another sender's message.
func (m *Message) InboxKey() string {
	if m == nil {
		return ""
	}
	return envelope.InboxKey(m.Mailbox, m.Sender, m.ID, m.token)
}

// InboxTag returns 32 hexadecimal digits that tell apart the bodies which a sender has sent under one [Key]. A message
// with a known [Message.InboxKey] and another tag is no duplicate. Only the sender can compute a tag, so it lets nobody
// guess the body.
//
// It is empty for a message without such a key, for a step, for the row of an outbox, with [BodyMayDiffer], and if the
// sender is of release 0.7.0 or earlier. The inbox key alone then decides.
func (m *Message) InboxTag() string {
	if m == nil || m.inboxTag == [16]byte{} || m.token != [16]byte{} {
		return ""
	}
	return hex.EncodeToString(m.inboxTag[:])
}

// InboxToken gives the message an identity that outlasts rekeys and restores: all messages of this sender with the same
// token have the same [Message.InboxKey] in a mailbox. The token is encrypted, and also acts as the idempotency [Key],
// with which it cannot be combined. Choose it at random, and store it with the message, as an outbox does.
func InboxToken(token [16]byte) SendOption { return setInboxToken(token, envelope.TokenKey(token)) }

// setInboxToken returns the option for a token, and for the idempotency key that follows from it.
func setInboxToken(token [16]byte, key string) SendOption {
	return func(p *Pending) {
		p.options().token, p.options().tokenKey = token, key
		if !p.keyed { // Otherwise checkToken refuses the message.
			p.key, p.keyed = key, true
		}
	}
}

// checkToken refuses an invalid step or token, and the options that cannot go with one.
func (p *Pending) checkToken() error {
	switch o := p.extra; {
	case o.step != nil && o.step.invalid != "":
		return errs.New(CodeBadRequest, nil, "%s", o.step.invalid)
	case o.tokenKey == "":
		return nil
	case o.token == [16]byte{}:
		return errs.New(CodeBadRequest, nil, "the inbox token is zero")
	case p.key != o.tokenKey || o.dedup != nil:
		return errs.New(CodeBadRequest, nil, "a step or an inbox token cannot go with an idempotency key, a "+
			"deduplication ID or another step")
	}
	return nil
}

// StepOf sends the message as a step of handling m. However often m is delivered, the step with this name has one
// [Message.InboxKey], and is stored once within the deduplication window. The first stored output wins, so the body may
// have a timestamp; see [Sent.Differs]. Give each message for the same mailbox its own name, of 1 to 255 bytes.
//
// Use steps for outputs that follow from the input alone. Send a step on every delivery, never behind an inbox or
// [Once], and wait for its result before m is acknowledged. A step inherits nothing, so set the [OrderKey] again.
//
// If the cluster was restored after m was delivered, the step fails with [CodeLeaseLost], because it would overtake
// outputs that the restore has undone. A step cannot have a [Key] or a [DedupID], and cannot be a large message.
func StepOf(m *Message, name string) SendOption {
	if !m.hasLease() {
		return refusedStep("the input of a step must be a leased message")
	}
	m.steps.CompareAndSwap(nil, new(sync.Map))
	return newStep(m.lease.Load().incarnation, m.deriveStepSource(), name, m.steps.Load())
}

// StepFrom is like [StepOf], for a process that has only the text from [Message.StepOrigin]. It cannot notice that one
// name was used for two different messages, so check [Sent.Differs].
func StepFrom(origin, name string) SendOption {
	var source envelope.StepSource
	text, hasPrefix := strings.CutPrefix(origin, stepOriginPrefix)
	if hasPrefix && len(text) == base64.RawURLEncoding.EncodedLen(8+len(source)) {
		if b, err := base64.RawURLEncoding.DecodeString(text); err == nil && len(b) == 8+len(source) {
			return newStep(binary.BigEndian.Uint64(b), envelope.StepSource(b[8:]), name, nil)
		}
	}
	return refusedStep("the origin of the step is invalid: pass on the input's step origin unchanged")
}

const stepOriginPrefix = "s1."

// StepOrigin returns the text with which another process can send the steps of this delivery; see [StepFrom]. It is
// empty for a message without a lease. It contains a hash of the body, so keep it as private as the message.
func (m *Message) StepOrigin() string {
	if !m.hasLease() {
		return ""
	}
	source := m.deriveStepSource()
	b := binary.BigEndian.AppendUint64(nil, m.lease.Load().incarnation)
	return stepOriginPrefix + base64.RawURLEncoding.EncodeToString(append(b, source[:]...))
}

func (m *Message) deriveStepSource() envelope.StepSource {
	var largeBytes uint64
	if m.large != nil {
		largeBytes = uint64(m.large.size)
	}
	return envelope.NewStepSource(m.InboxKey(), m.token != [16]byte{}, m.Body, largeBytes)
}

// step makes a message the output of a delivery.
type step struct {
	invalid     string    // why the step cannot be sent
	incarnation uint64    // that delivered the input
	completed   *sync.Map // the body tags of the delivery's steps, by message ID; nil in another process
}

func newStep(incarnation uint64, source envelope.StepSource, name string, completed *sync.Map) SendOption {
	if name == "" || len(name) > envelope.MaxStepNameBytes {
		return refusedStep("the name of a step must have 1 to 255 bytes")
	}
	setToken := InboxToken(source.DeriveToken(name))
	return func(p *Pending) {
		p.options().step = &step{incarnation: incarnation, completed: completed}
		setToken(p)
	}
}

func refusedStep(reason string) SendOption {
	return func(p *Pending) { p.options().step = &step{invalid: reason} }
}

// checkSession returns an error unless a step may be sealed in a session. s may be nil.
func (s *step) checkSession(session *sendSession) error {
	if s == nil || s.incarnation == session.incarnation {
		return nil
	}
	e := errs.New(CodeLeaseLost, errOtherTarget, "the step's input was delivered by another incarnation")
	e.Hint = "The cluster was restored. Return this error from the handler: the input is delivered again if the " +
		"backup has it or its outbox repeats it"
	return e
}

// acceptFirstOutput reports whether a node's code means that an earlier attempt has stored this step with another body.
// That is a success, which it notes in the result.
func (p *Pending) acceptFirstOutput(code wire.Code) bool {
	if code != wire.CodeIDConflict || p.extra == nil || p.extra.step == nil {
		return false
	}
	if !p.ended {
		p.sent.Differs = true
	}
	return true
}

// completeStep notes that a step is stored. It returns an error if the same delivery has used the step's name for
// another body, which would otherwise be lost without a report.
func (p *Pending) completeStep() error {
	if p.extra.step == nil || p.extra.step.completed == nil {
		return nil
	}
	if first, _ := p.extra.step.completed.LoadOrStore(p.header.ID, p.tag); first == p.tag {
		return nil
	}
	e := errs.New(CodeIDConflict, nil, "the handler has sent another body to this mailbox under the same step name")
	e.Hint = "Give each message its own step name"
	return e
}
