package storage

import "github.com/sealmq/sealmq/internal/codec"

// Producer records the counted IDs that a producer has used on a mailbox. Counters below Floor are not retained. Runs
// lists, in ascending order, the counters at or above Floor whose messages were stored. Two runs that are adjacent in
// both counter and sequence number are merged.
type Producer struct {
	Floor uint64
	Runs  []ProducerRun
}

// ProducerRun maps Count consecutive counters, starting at Counter, to the sequence numbers starting at Seq.
type ProducerRun struct {
	Counter, Count, Seq uint64
}

func (p *Producer) append(dst []byte) []byte { return p.appendFields(append(dst, rowVersion)) }

func (p *Producer) appendFields(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, p.Floor)
	dst = codec.AppendUvarint(dst, uint64(len(p.Runs)))
	next := p.Floor
	for i := range p.Runs {
		r := &p.Runs[i]
		dst = codec.AppendUvarint(dst, r.Counter-next)
		dst = codec.AppendUvarint(dst, r.Count)
		dst = codec.AppendUvarint(dst, r.Seq)
		next = r.Counter + r.Count
	}
	return dst
}

// maxProducerRuns only protects memory from a damaged row. The limit that package broker/machine sets is lower.
const maxProducerRuns = 1 << 20

func (p *Producer) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	p.read(&r)
	return damaged("producer", r.Done())
}

func (p *Producer) read(r *codec.Reader) {
	p.Floor = r.Uvarint()
	p.Runs = p.Runs[:0]
	next := p.Floor
	for range r.Count(maxProducerRuns, 3) {
		run := ProducerRun{Counter: next + r.Uvarint(), Count: r.Uvarint(), Seq: r.Uvarint()}
		if run.Counter < next || run.Count == 0 || run.Counter+run.Count < run.Counter {
			r.Fail(errValue)
			break
		}
		next = run.Counter + run.Count
		p.Runs = append(p.Runs, run)
	}
}

// Session is a session header in the form that the leader encrypted for storage.
type Session struct {
	Sender          [16]byte // hash of the principal that registered it
	NotAfterMinutes uint32
	Header          []byte
}

func (s *Session) append(dst []byte) []byte {
	dst = append(dst, rowVersion)
	dst = append(dst, s.Sender[:]...)
	dst = codec.AppendU32(dst, s.NotAfterMinutes)
	return append(dst, s.Header...)
}

// decode does not copy the header: s.Header points into row.
func (s *Session) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	s.Sender = r.Array16()
	s.NotAfterMinutes = r.U32()
	s.Header = r.Rest()
	return damaged("session", r.Done())
}

// LiveSessions lists the expiry times of the sessions that a sender registered on a mailbox in one day. Sessions that
// had expired when the row was written may be omitted.
type LiveSessions struct {
	NotAfterMinutes []uint32
}

func (l *LiveSessions) append(dst []byte) []byte {
	dst = append(dst, rowVersion)
	for _, m := range l.NotAfterMinutes {
		dst = codec.AppendU32(dst, m)
	}
	return dst
}

func (l *LiveSessions) decode(row []byte) error {
	r := codec.NewReader(row)
	version(&r)
	l.NotAfterMinutes = l.NotAfterMinutes[:0]
	for r.Len() > 0 {
		l.NotAfterMinutes = append(l.NotAfterMinutes, r.U32())
	}
	return damaged("live sessions", r.Done())
}
