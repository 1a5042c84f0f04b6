package storage

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"

	"github.com/sealmq/sealmq/internal/codec"
)

// Rows calls fn, in key order, with every replicated row of a group in state/. It omits the Raft configuration. Each
// keyed ID is reported as a separate row, in no particular order, with a key that consists of group, table, class,
// window, mailbox, sender and ID. fn must not retain either slice. Use Rows on a snapshot.
func (r Reader) Rows(fn func(k, row []byte) error) error {
	lower := newKey(nil, r.group, tableApplied)
	var one key
	var value []byte
	return r.scan(lower, prefixEnd(lower[:2]), func(k, row []byte) error {
		switch k[2] {
		case tableConfig:
			return nil
		case tableKeyed:
			return eachKeyed(k, row, func(id *KeyedRow) error {
				one = append(one[:0], k[:8]...).u64(id.Mailbox).bytes(id.Sender[:]).bytes(id.ID[:])
				value = codec.AppendU64(value[:0], id.Seq)
				return fn(one, append(value, id.Tag[:]...))
			})
		default:
			return fn(k, row)
		}
	})
}

// Digest returns a hash of the rows that [Reader.Rows] reports and of the mailbox secrets in keys/. Two replicas that
// have applied the same entries have the same digest, regardless of how the entries were batched and of the state that
// the replicas started from. Keyed IDs contribute the sum of their hashes, because each replica stores them in a
// different order.
func (r Reader) Digest() (digest [32]byte, err error) {
	return r.DigestSlowly(func() error { return nil })
}

// DigestSlowly pauses after so many rows or bytes.
const (
	digestRows  = 1000
	digestBytes = 512 << 10
)

// DigestSlowly is like [Reader.Digest], but calls pause about every millisecond so that the caller can throttle it. If
// pause returns an error, DigestSlowly stops and returns that error.
func (r Reader) DigestSlowly(pause func() error) (digest [32]byte, err error) {
	h := sha256.New()
	var keyed sum256
	var frame []byte
	rows, bytes := 0, 0
	add := func(k, row []byte) error {
		frame = codec.AppendBytes(frame[:0], k)
		frame = codec.AppendBytes(frame, row)
		if k[2] == tableKeyed {
			keyed.add(sha256.Sum256(frame))
		} else {
			h.Write(frame)
		}
		rows++
		bytes += len(row)
		if rows == digestRows || bytes >= digestBytes {
			rows, bytes = 0, 0
			return pause()
		}
		return nil
	}
	err = r.Rows(add)
	h.Write(keyed.append(nil))
	if err == nil {
		secrets := r.key(nil, tableSecret)
		err = scan(r.keys, secrets, prefixEnd(secrets), add)
	}
	return [32]byte(h.Sum(nil)), err
}

// sum256 is a sum modulo 2^256, the lowest word first. It finds accidents, not deception.
type sum256 [4]uint64

func (s *sum256) add(v [32]byte) {
	var carry uint64
	for i := range s {
		s[i], carry = bits.Add64(s[i], binary.LittleEndian.Uint64(v[8*i:]), carry)
	}
}

func (s *sum256) append(dst []byte) []byte {
	for _, word := range s {
		dst = binary.LittleEndian.AppendUint64(dst, word)
	}
	return dst
}
