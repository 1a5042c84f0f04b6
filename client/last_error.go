package client

import (
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// LastError is the reason that a receiver gave when it last returned a message with a reason. A later failure without a
// reason, such as an expired lease, does not replace it; compare At with [StoredMessage.LastFailed].
type LastError struct {
	Code uint32    // the code of [Fail], or 0
	Text string    // empty if the receiver gave only a code
	At   time.Time // as reported by the nodes
	Err  error     // why the text cannot be opened, or nil
}

// Cause stores err as the message's last error, which [Client.Peek] and "sealmq dead show" report. [Client.Work] and
// [Client.Subscribe] do this by themselves with the error that a handler returns; Cause replaces that error.
//
// The text is cut to 510 bytes and sealed so that only the mailbox's owner can read it. It is not stored together with
// [Release]. [Handles.Nack] refuses the option, because a handle has no key.
func Cause(err error) NackOption {
	return func(v *verdict) {
		v.cause = nil
		if err != nil {
			v.cause = &nackCause{err: err}
		}
	}
}

// nackCause is the error of one nack. It is sealed for one message, so nacks with a cause never share a frame.
type nackCause struct {
	err    error
	sealed []byte
}

// detail returns the sealed text. c may be nil.
func (c *nackCause) detail() []byte {
	if c == nil {
		return nil
	}
	return c.sealed
}

// sealCause returns the nack v with its cause sealed for m. err, which may be nil, is the cause unless v has one.
func (m *Message) sealCause(v verdict, err error) verdict {
	if v.cause != nil {
		err = v.cause.err
	}
	v.cause = nil
	if err == nil || m.session == nil || v.nack == wire.NackRelease {
		return v
	}
	// Sprint survives an Error method that panics. A text that cannot be sealed must not prevent the nack.
	if sealed, err := m.session.opened.SealError(m.ID, v.appCode, fmt.Sprint(err)); err == nil {
		v.cause = &nackCause{sealed: sealed}
	}
	return v
}

// openLastError opens the last error of a message. session is nil if it cannot be opened, for the reason in why.
func openLastError(e *wire.LastError, id MessageID, session *envelope.ReceiveSession, why error) *LastError {
	last := &LastError{Code: e.Code, At: time.Unix(int64(e.AtSeconds), 0).UTC()}
	switch {
	case len(e.Sealed) == 0:
	case session == nil:
		last.Err = why
	default:
		var err error
		if last.Text, err = session.OpenError(id, e.Code, e.Sealed); err != nil {
			last.Err = errs.New(CodeBadSeal, err, "the text of the last error cannot be opened")
		}
	}
	return last
}
