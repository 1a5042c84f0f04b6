package history

import (
	"bytes"
	"errors"
	"iter"
	"math"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

const (
	stepMillis   = wire.HistoryStepMillis
	minuteMillis = wire.MailboxHistoryStepMillis
	hourMillis   = 60 * 60_000

	fileVersion = 1
)

// The kinds of records. docs/internals/node-formats.md describes their data.
const (
	kindStep      = 1
	kindMailboxes = 2
	kindPeriod    = 3
	kindEvent     = 4
)

// A record stays encoded in memory, where it takes a third of the space. Its data is replaced, but never modified.
type record struct {
	recordKey
	data []byte
}

type recordKey struct {
	kind   uint8
	rest   bool   // it covers the part of a step or minute before the node stopped
	group  uint16 // only for kindMailboxes
	millis int64  // when it begins
}

// appendNumbers appends numbers as uvarints.
func appendNumbers(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = codec.AppendUvarint(dst, n)
	}
	return dst
}

// flagOf returns 1 for true and 0 for false.
func flagOf(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// encodeHour returns the contents of the file for the records of one hour.
func encodeHour(records []record) []byte {
	file := []byte{fileVersion}
	for _, r := range records {
		file = appendNumbers(file, uint64(r.kind), flagOf(r.rest), uint64(r.group), uint64(r.millis%hourMillis))
		file = codec.AppendBytes(file, r.data)
	}
	return file
}

// decodeHour parses the file of a Unix hour.
func decodeHour(hour int64, file []byte) (records []record, err error) {
	r := codec.NewReader(file)
	if r.U8() != fileVersion {
		return nil, errors.New("unknown format")
	}
	for r.Len() > 0 && r.Err() == nil {
		key := recordKey{r.U8(), r.U8() != 0, uint16(r.Length(math.MaxUint16)), int64(r.Length(hourMillis - 1))}
		key.millis += hour * hourMillis
		records = append(records, record{key, bytes.Clone(r.Bytes(len(file)))})
	}
	return records, r.Done()
}

func encodeStep(p *wire.HistoryPoint) []byte {
	data := appendNumbers(nil, p.Sent, p.Delivered, p.Acked, p.Failed, uint64(p.DiskPercent))
	for _, b := range p.Backlogs {
		data = appendNumbers(data, uint64(b.Group), uint64(b.LedMillis), b.Messages, b.Dead, b.Bytes)
	}
	return data
}

// decodeStep decodes the data of a step's record into p, whose memory it reuses.
func decodeStep(data []byte, p *wire.HistoryPoint) {
	r := codec.NewReader(data)
	*p = wire.HistoryPoint{
		Sent: r.Uvarint(), Delivered: r.Uvarint(), Acked: r.Uvarint(), Failed: r.Uvarint(),
		DiskPercent: uint8(r.Uvarint()), Backlogs: p.Backlogs[:0],
	}
	for r.Len() > 0 && r.Err() == nil {
		p.Backlogs = append(p.Backlogs, wire.GroupBacklog{
			Group: uint16(r.Uvarint()), LedMillis: uint32(r.Uvarint()),
			Messages: r.Uvarint(), Dead: r.Uvarint(), Bytes: r.Uvarint(),
		})
	}
}

// mailboxSample is one minute of a mailbox.
type mailboxSample struct {
	machine.Traffic
	messages, dead, bytes, oldestSeconds uint64

	// number distinguishes the mailbox from a later one whose creator has chosen the same ID.
	number uint64
}

// minute is one minute of a group's mailboxes.
type minute struct {
	ledSteps uint64
	complete bool   // the mailboxes without an entry were empty and had no traffic
	entries  []byte // the ID and the sample of each mailbox
}

func (m *minute) encode() []byte {
	return append(appendNumbers(nil, m.ledSteps, flagOf(m.complete)), m.entries...)
}

func decodeMinute(data []byte) minute {
	r := codec.NewReader(data)
	return minute{r.Uvarint(), r.Uvarint() != 0, r.Rest()}
}

// add appends the sample of a mailbox.
func (m *minute) add(id [16]byte, s mailboxSample) {
	m.entries = append(m.entries, id[:]...)
	m.entries = appendNumbers(m.entries, s.Sent, s.Acked, s.Failed)
	m.entries = appendNumbers(m.entries, s.messages, s.dead, s.bytes, s.oldestSeconds, s.number)
}

// all iterates over the IDs and samples of the recorded mailboxes.
func (m *minute) all() iter.Seq2[[16]byte, mailboxSample] {
	return func(yield func([16]byte, mailboxSample) bool) {
		for r := codec.NewReader(m.entries); r.Len() > 0; {
			id := r.Array16()
			traffic := machine.Traffic{Sent: r.Uvarint(), Acked: r.Uvarint(), Failed: r.Uvarint()}
			s := mailboxSample{traffic, r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()}
			if r.Err() != nil || !yield(id, s) {
				return
			}
		}
	}
}

// find returns the sample of a mailbox, and whether it is known.
func (m *minute) find(mailbox [16]byte, number uint64) (mailboxSample, bool) {
	for id, s := range m.all() {
		if id == mailbox && s.number == number {
			return s, true
		}
	}
	return mailboxSample{}, m.complete
}

// without returns a copy of the minute that lacks the erased mailboxes.
func (m minute) without(erased map[[16]byte]bool) *minute {
	kept := &minute{ledSteps: m.ledSteps, complete: m.complete}
	for id, s := range m.all() {
		if !erased[id] {
			kept.add(id, s)
		}
	}
	return kept
}

func encodePeriod(p wire.HealthPeriod) record {
	data := append(appendNumbers(nil, uint64(p.UntilMillis-p.FromMillis)), p.Health...)
	return record{recordKey{kind: kindPeriod, millis: p.FromMillis}, data}
}

func decodePeriod(from record) wire.HealthPeriod {
	r := codec.NewReader(from.data)
	until := from.millis + int64(r.Uvarint())
	return wire.HealthPeriod{FromMillis: from.millis, UntilMillis: until, Health: string(r.Rest())}
}

func encodeEvent(e wire.HistoryEvent) record {
	data := codec.AppendBytes8(codec.AppendBytes8(nil, []byte(e.Node)), []byte(e.Kind))
	for _, group := range e.Groups {
		data = appendNumbers(data, uint64(group))
	}
	return record{recordKey{kind: kindEvent, millis: e.TimeMillis}, data}
}

func decodeEvent(from record) wire.HistoryEvent {
	r := codec.NewReader(from.data)
	e := wire.HistoryEvent{TimeMillis: from.millis, Node: string(r.Bytes8()), Kind: string(r.Bytes8())}
	for r.Len() > 0 && r.Err() == nil {
		e.Groups = append(e.Groups, uint16(r.Uvarint()))
	}
	return e
}
