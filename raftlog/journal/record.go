package journal

import (
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
)

const (
	// MaxEntryBytes is the maximum size of one entry's data.
	MaxEntryBytes = 8 << 20
	// MaxGroups is the maximum number of groups in one journal. Their terms and votes must fit in the mark.
	MaxGroups = 64

	// maxBlockBytes bounds a state block or an index before memory is allocated for it.
	maxBlockBytes = 256 << 20

	entryHeadBytes = 1 + 2 + 8 + 8 + 1 + 4
	blockHeadBytes = 1 + 4
)

type recordKind uint8

const (
	recordEntry    recordKind = 1
	recordVote     recordKind = 2
	recordTruncate recordKind = 3
	recordBase     recordKind = 4
	recordState    recordKind = 6
	recordIndex    recordKind = 7
	recordDrop     recordKind = 8
)

func (k recordKind) String() string {
	names := [...]string{"", "entry", "vote", "truncate", "base", "", "state", "index", "drop"}
	if int(k) >= len(names) || names[k] == "" {
		return fmt.Sprintf("record kind %d", uint8(k))
	}
	return names[k]
}

// record is any of the seven kinds. The kind says which fields count and what they mean.
type record struct {
	kind  recordKind
	group uint16
	// index is the index of the entry, the first one that a truncation removes, the first one that a base keeps, or the
	// number of the segment that is dropped.
	index uint64
	// term is the term of the entry, the current term in a vote record, or the term of the entry below a base.
	term      uint64
	voteTerm  uint64
	candidate string
	entryKind uint8
	// data is an entry's data or a block's body. length is its length, even where data was not kept.
	data   []byte
	length int
}

var errRecord = errors.New("invalid record")

func entryRecord(group uint16, e *Entry) record {
	return record{kind: recordEntry, group: group, index: e.Index, term: e.Term, entryKind: e.Kind, data: e.Data,
		length: len(e.Data)}
}

func blockRecord(kind recordKind, body []byte) record {
	return record{kind: kind, data: body, length: len(body)}
}

// appendHead appends everything but the data.
func (rec *record) appendHead(dst []byte) []byte {
	dst = append(dst, byte(rec.kind))
	if rec.kind == recordState || rec.kind == recordIndex {
		return codec.AppendU32(dst, uint32(rec.length))
	}
	if rec.kind == recordDrop {
		return codec.AppendU64(dst, rec.index)
	}
	dst = codec.AppendU16(dst, rec.group)
	switch rec.kind {
	case recordEntry:
		dst = codec.AppendU64(dst, rec.index)
		dst = codec.AppendU64(dst, rec.term)
		dst = append(dst, rec.entryKind)
		dst = codec.AppendU32(dst, uint32(rec.length))
	case recordVote:
		dst = codec.AppendU64(dst, rec.term)
		dst = codec.AppendU64(dst, rec.voteTerm)
		dst = codec.AppendBytes8(dst, []byte(rec.candidate))
	case recordTruncate:
		dst = codec.AppendU64(dst, rec.index)
	case recordBase:
		dst = codec.AppendU64(dst, rec.index)
		dst = codec.AppendU64(dst, rec.term)
	}
	return dst
}

// readRecordHead reads what appendHead wrote. length says how much data follows. If something is wrong, r has the
// error.
func readRecordHead(r *codec.Reader) record {
	rec := record{kind: recordKind(r.U8())}
	limit := 0
	switch rec.kind {
	case recordState, recordIndex:
		limit = maxBlockBytes
		rec.length = int(r.U32())
	case recordEntry:
		limit = MaxEntryBytes
		rec.group, rec.index, rec.term = r.U16(), r.U64(), r.U64()
		rec.entryKind, rec.length = r.U8(), int(r.U32())
	case recordVote:
		rec.group, rec.term, rec.voteTerm = r.U16(), r.U64(), r.U64()
		rec.candidate = string(r.Bytes8())
	case recordTruncate:
		rec.group, rec.index = r.U16(), r.U64()
	case recordBase:
		rec.group, rec.index, rec.term = r.U16(), r.U64(), r.U64()
	case recordDrop:
		rec.index = r.U64()
	default:
		r.Fail(fmt.Errorf("%w: kind %d", errRecord, uint8(rec.kind)))
	}
	if rec.length > limit {
		r.Fail(fmt.Errorf("%w: %v of %d bytes", errRecord, rec.kind, rec.length))
	}
	if rec.kind == recordVote && rec.voteTerm > rec.term {
		r.Fail(fmt.Errorf("%w: the vote's term is above the current term", errRecord))
	}
	return rec
}

// diskBound returns an upper bound of what the records of a flush take on disk; bytes includes their heads. A chunk is
// closed only for a record that does not fit in it, so any two chunks in a row hold more than one has room for.
func diskBound(records, bytes int) int {
	chunks := 2 + min(records+bytes/roomBytes, 2*bytes/roomBytes)
	return bytes + chunks*(chunkHeaderBytes+atrest.Overhead+unitBytes)
}
