package machine

import (
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/codec"
)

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
