package machine

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// EntryVersion is the first byte of every entry.
const EntryVersion = 1

// Entry is one committed Raft entry of a group. Raft's own entries (no-ops, configurations) do not reach the machine,
// so indexes may be missing from the sequence.
type Entry struct {
	Index, Term uint64
	Data        []byte
}

// AppendEntryHeader starts an entry. timeMillis is the leader's timestamp, and controlIndex is the leader's applied
// index in the control group when it authorized the commands. Add each command afterwards with its Append method.
func AppendEntryHeader(dst []byte, timeMillis int64, controlIndex uint64) []byte {
	dst = append(dst, EntryVersion)
	dst = codec.AppendU64(dst, uint64(timeMillis))
	return codec.AppendUvarint(dst, controlIndex)
}

// EntryTimeMillis returns the leader's timestamp in an entry, or 0 if the entry cannot be parsed.
func EntryTimeMillis(data []byte) int64 {
	h, _, _, err := readEntry(data)
	if err != nil {
		return 0
	}
	return h.timeMillis
}

// entryHeader is what comes before the commands of an entry.
type entryHeader struct {
	timeMillis   int64
	controlIndex uint64
}

// readEntry reads the header of an entry and counts its commands without parsing them, so that an entry with broken
// framing is refused before any of its commands has an effect. The reader that it returns is at the first command.
func readEntry(data []byte) (h entryHeader, commands codec.Reader, count int, err error) {
	r := codec.NewReader(data)
	if r.U8() != EntryVersion {
		r.Fail(errUnsupported)
	}
	stamp := r.U64()
	if int64(stamp) < 0 {
		r.Fail(errRange)
	}
	h = entryHeader{timeMillis: int64(stamp), controlIndex: r.Uvarint()}
	commands = r
	for r.Len() > 0 {
		before := r.Len()
		r.Bytes(len(data))
		prefetchLater(&r, before-r.Len())
		count++
	}
	return h, commands, count, r.Done()
}

// commandVersion is the version of every command so far.
const commandVersion = 1

// SeqRange is a range of Count consecutive sequence numbers in a mailbox, starting at First.
type SeqRange struct {
	First uint64
	Count uint32
}

// begin appends the kind and version of a command. In all commands but [Send], frame then moves the command up and puts
// its length in front.
func begin(dst []byte, kind Kind) []byte { return append(dst, byte(kind), commandVersion) }

// frame inserts the length of the command in dst[start:] in front of it, as a uvarint, and returns the longer slice.
func frame(dst []byte, start int) []byte {
	n := len(dst) - start
	var prefix [binary.MaxVarintLen64]byte
	k := binary.PutUvarint(prefix[:], uint64(n))
	dst = append(dst, prefix[:k]...)
	copy(dst[start+k:], dst[start:start+n])
	copy(dst[start:], prefix[:k])
	return dst
}

func appendRanges(dst []byte, ranges []SeqRange) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(ranges)))
	for _, s := range ranges {
		dst = codec.AppendUvarint(dst, s.First)
		dst = codec.AppendUvarint(dst, uint64(s.Count))
	}
	return dst
}

// readRanges reads ranges, and reuses the memory of dst. It fails r unless they name between 1 and MaxRangeMessages
// numbers.
func readRanges(r *codec.Reader, dst []SeqRange) []SeqRange {
	dst = readSomeRanges(r, dst)
	if len(dst) == 0 {
		r.Fail(errRange)
	}
	return dst
}

// readSomeRanges is readRanges for a command that may name no numbers.
func readSomeRanges(r *codec.Reader, dst []SeqRange) []SeqRange {
	dst = dst[:0]
	total := uint64(0)
	for range r.Count(MaxRangeMessages, 2) {
		s := SeqRange{First: r.Uvarint(), Count: uint32(r.Length(MaxRangeMessages))}
		if s.First == 0 || s.Count == 0 || s.First+uint64(s.Count) < s.First {
			r.Fail(errRange)
		}
		total += uint64(s.Count)
		if total > MaxRangeMessages {
			r.Fail(codec.ErrLimit)
		}
		if r.Err() != nil {
			return dst[:0]
		}
		dst = append(dst, s)
	}
	return dst
}

func appendPrincipal(dst []byte, principal string) []byte {
	dst = append(dst, byte(len(principal)))
	return append(dst, principal...)
}

// command is what every type of command implements. Append appends the command to an entry, and decode reads it back.
// decode reuses the slices of its receiver. What it reads shares memory with the input.
type command interface {
	Append(dst []byte) []byte
	decode(r *codec.Reader, n *names)
}

// variant is a command whose fields depend on its kind or on the group's feature level.
type variant interface {
	// selectFormat tells the next call of decode which fields to expect.
	selectFormat(kind Kind, level uint8)
}

// headBytes is the size of a command's kind and version.
const headBytes = 2

// readHead reads a command's kind and version.
func readHead(r *codec.Reader) (Kind, Code) {
	kind := Kind(r.U8())
	version := r.U8()
	switch {
	case r.Err() != nil:
		return 0, CodeMalformed
	case version != commandVersion:
		return 0, CodeUnsupported
	default:
		return kind, CodeOK
	}
}

// names keeps the name and the hash of each principal that commands name, so that a command allocates and hashes
// nothing.
type names struct {
	last  hashedName // commands of one principal come in runs
	known map[string]hashedName
}

type hashedName struct {
	name string
	hash [16]byte
}

// maxNames bounds the table. A full table is emptied: active principals are soon back in it.
const maxNames = 16_384

// read decodes a principal's name, and reuses the cached string if it has seen that name before. n may be nil.
func (n *names) read(r *codec.Reader) string {
	b := r.Bytes8()
	if n == nil {
		return string(b)
	}
	if string(b) != n.last.name {
		var ok bool
		n.last, ok = n.known[string(b)]
		if !ok {
			n.add(string(b))
		}
	}
	return n.last.name
}

// hash returns the hash that stands for a principal in rows.
func (n *names) hash(name string) [16]byte {
	if name != n.last.name || name == "" {
		var ok bool
		n.last, ok = n.known[name]
		if !ok {
			n.add(name)
		}
	}
	return n.last.hash
}

// add caches a name with its hash, as the one used last. It first empties the cache if that is full.
func (n *names) add(name string) {
	if n.known == nil || len(n.known) >= maxNames {
		n.known = map[string]hashedName{}
	}
	n.last = hashedName{name, storage.Hash16(name)}
	n.known[name] = n.last
}
