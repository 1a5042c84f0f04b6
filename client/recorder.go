package client

import (
	"bytes"
	"cmp"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/wire"
)

func init() { rig.Record = recordAll }

// recorder stands in for the cluster behind the message that a test gives to a handler.
type recorder struct {
	mu sync.Mutex
	rig.Handled
	large []byte // the body, if a real message would have it in pieces
}

// recorderLease is the lease of a mailbox that is set to no other.
const recorderLease = 30 * time.Second

// recordAll attaches a recorder to each message of a batch. The function that it returns takes the handler's result,
// and returns what happened to each message.
func recordAll(batch any) func(error) []rig.Handled {
	messages := batch.([]*Message)
	var ends []func(error) rig.Handled
	for _, m := range messages {
		ends = append(ends, attachRecorder(m))
	}
	return func(result error) (all []rig.Handled) {
		for i, err := range errorsOf(messages, result) {
			all = append(all, ends[i](err))
		}
		return all
	}
}

// attachRecorder makes a message that a test has created look leased, and records what is done with it. The function
// that it returns takes the handler's result.
func attachRecorder(m *Message) func(error) rig.Handled {
	r := new(recorder)
	m.c, m.stranger = &Client{recorder: r}, false
	m.delays, m.counted = defaultDelays, m.Failures > 0
	m.lease.Store(new(lease))
	m.lease.Load().noteExtension(recorderLease)
	if len(m.Body) > wire.BodyBytes {
		r.large, m.Body, m.large = m.Body, nil, &largeBody{size: int64(len(m.Body))}
	}
	return func(err error) rig.Handled {
		if r.large != nil { // the test may use its message again
			m.Body, m.large = r.large, nil
		}
		if err == nil {
			r.settle(m, verdict{kind: verdictAck})
		} else {
			r.settle(m, nackFor(err, m.backoffCount(), defaultDelays))
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.Err = err
		return r.Handled
	}
}

// settle answers as a node does: the first verdict ends the lease, and an ack may be repeated.
func (r *recorder) settle(m *Message, v verdict) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.Verdict != "" && (v.kind != verdictAck || r.Verdict != string(VerdictDone)):
		return errs.FromCode(wire.CodeLeaseLost, 0, "")
	case v.kind == verdictExtend:
		d := cmp.Or(time.Duration(v.leaseMillis)*time.Millisecond, recorderLease)
		m.lease.Load().noteExtension(d)
		r.Extensions = append(r.Extensions, d)
	default:
		r.Verdict, r.Code = string(v.name()), v.appCode
		if !v.final {
			r.Delay = time.Duration(v.delayMillis) * time.Millisecond
		}
	}
	return nil
}

// reply records a reply in place of sending it.
func (r *recorder) reply(to *Message, body []byte, opts []SendOption) (Sent, error) {
	if len(body) > wire.BodyBytes {
		return Sent{}, answerTooLarge(len(body), wire.BodyBytes)
	}
	var p Pending
	p.setOptions(opts)
	o := p.options()
	m := &Message{
		ID: newID(), Mailbox: to.ReplyTo, Body: bytes.Clone(body), ContentType: o.contentType, ReplyTo: o.replyTo,
		Correlation: o.correlation, Headers: o.headers, Priority: o.priority,
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Replies = append(r.Replies, m)
	return Sent{ID: m.ID}, nil
}
