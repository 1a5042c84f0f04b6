package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// NackError is a [Nack] that also replaces the last error of the messages that it returns.
type NackError struct {
	Nack
	Code   uint32 // defined by the application
	Sealed []byte // see [storage.LastError]
}

// Append appends the command to an entry.
func (c *NackError) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendU32(c.appendFields(begin(dst, KindNackError)), c.Code)
	return frame(codec.AppendBytes(dst, c.Sealed), start)
}

func (c *NackError) decode(r *codec.Reader, n *names) {
	c.Nack.decode(r, n)
	c.Code = r.U32()
	c.Sealed = r.Bytes(storage.MaxSealedError)
}

func (m *Mail) nackWithError(c *NackError, o *Outcome) {
	m.nackMessages(&c.Nack, o)
	if o.Code != CodeOK {
		return
	}
	if mb, rows := m.findMailbox(c.Mailbox, o); mb != nil && rows.err == nil {
		mb.noteError(rows, c.Ranges, o.Codes, storage.LastError{Code: c.Code, Sealed: string(c.Sealed)})
	}
}

// noteError stores the last error of the messages that a nack has just returned. results are the nack's results for the
// numbers in ranges. Only a parked message has a row of its own, so messages that are still in the queue are parked.
func (mb *mailbox) noteError(rows mailboxRows, ranges []SeqRange, results []CodeRun, e storage.LastError) {
	e.AtSeconds = uint32(rows.now / 1000)
	mb.changeRanges(rows, new(Outcome), acceptedRanges(ranges, results), CodeOK, func(p *page, span storage.Span) Code {
		if span.State == storage.SpanDone { // it has expired
			return CodeOK
		}
		first := p.seq(span.First)
		last := p.seq(span.Last)
		if p.parked == nil {
			mb.moveOrParkSpan(rows, p, span, span, true)
		}
		for seq := first; seq <= last; seq++ {
			mb.setLastError(rows, seq, &e)
		}
		return CodeOK
	})
}

// setLastError replaces the last error of a parked message.
func (mb *mailbox) setLastError(rows mailboxRows, seq uint64, e *storage.LastError) {
	if m := mb.parked.get(rows, seq); m != nil {
		m.lastError = e
		mb.parked.markChanged(rows, m)
	}
}

// acceptedRanges returns the numbers in ranges for which a nack has succeeded.
func acceptedRanges(ranges []SeqRange, results []CodeRun) (some []SeqRange) {
	var run CodeRun
	for _, r := range ranges {
		for r.Count > 0 && (run.Count > 0 || len(results) > 0) {
			if run.Count == 0 {
				run = results[0]
				results = results[1:]
			}
			n := min(r.Count, run.Count)
			if run.Code == CodeOK || run.Code == CodeDied {
				some = append(some, SeqRange{First: r.First, Count: n})
			}
			r.First += uint64(n)
			r.Count -= n
			run.Count -= n
		}
	}
	return some
}
