package machine

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// A deduplication ID suppresses its sender's later messages for exactly dedupIDMillis, or until a purge. Unlike a keyed
// ID, it is not the ID of its message, and the bodies may differ.
//
// It is stored among the keyed IDs, which last longer and cannot be replaced. So each use has a slot of its own: the
// hash of the ID, of the period of dedupIDMillis in which it was stored, and of the number of its earlier uses in that
// period. The record's Tag is the message's ID, and the low bits of its Seq are the time within the period.

const (
	dedupIDMillis = 5 * minuteMillis
	dedupTimeBits = 19

	// optionDedupID is the option of a [SendItem] with a counted ID that has a deduplication ID: 16 bytes.
	optionDedupID = 2
)

// AddDedupID returns the options of a [SendItem] with a deduplication ID. It must be the last one that is added.
func AddDedupID(options []byte, id [16]byte) []byte {
	return codec.AppendBytes8(append(slices.Clip(options), optionDedupID), id[:])
}

// Original names the message whose deduplication ID the item with Counter has repeated.
type Original struct {
	Counter uint64
	ID      [16]byte
}

// dedupUse is the result of looking up a deduplication ID.
type dedupUse struct {
	seq     uint64 // of the message that has the ID, or 0 if it is free
	message [16]byte
	slot    [16]byte // for the next use of a free ID
}

// dedupSlot hashes a deduplication ID, a period and the number of the ID's use into one 16-byte lookup key.
func dedupSlot(id [16]byte, period int64, use uint32) [16]byte {
	var b [28]byte
	copy(b[:], id[:])
	binary.BigEndian.PutUint64(b[16:], uint64(period))
	binary.BigEndian.PutUint32(b[24:], use)
	sum := sha256.Sum256(b[:])
	return [16]byte(sum[:])
}

// findDedupID looks up a sender's deduplication ID, and ignores the messages below purgedBefore.
func (r mailboxRows) findDedupID(sender, id [16]byte, purgedBefore uint64) (free dedupUse) {
	now := r.idMillis()
	for period := now/dedupIDMillis - 1; period <= now/dedupIDMillis; period++ {
		for use := uint32(0); ; use++ {
			free.slot = dedupSlot(id, period, use)
			k, ok := r.findKeyed(sender, free.slot)
			if !ok {
				break
			}
			seq := k.Seq >> dedupTimeBits
			stored := period*dedupIDMillis + int64(k.Seq&(1<<dedupTimeBits-1))
			if seq >= max(purgedBefore, 1) && now < stored+dedupIDMillis {
				return dedupUse{seq: seq, message: k.Tag}
			}
		}
	}
	return free
}

// storeOnce is storeMessage for an item that may have a deduplication ID.
func (s *sending) storeOnce(it *SendItem, o *Outcome) (seq uint64, duplicate bool, code Code) {
	id := findOption(it.Options, optionDedupID)
	if len(id) != len(it.ID) || it.Keyed || it.Link != nil || s.rows.level < levelSQSRules {
		seq, code = s.storeMessage(it)
		return seq, false, code
	}
	use := s.rows.findDedupID(s.sender, [16]byte(id), s.mailbox.features.PurgedBefore)
	if use.seq != 0 {
		if s.rows.wantOutcomes {
			o.Originals = append(o.Originals, Original{it.Counter, use.message})
		}
		return use.seq, true, CodeOK
	}
	seq, code = s.storeMessage(it)
	if code == CodeOK {
		packed := seq<<dedupTimeBits | uint64(s.rows.idMillis()%dedupIDMillis)
		s.rows.addKeyed(s.sender, use.slot, storage.Keyed{Seq: packed, Tag: s.messageID(it)})
	}
	return seq, false, code
}

// RemembersDedupID is like [Mail.Remembers] for a deduplication ID.
func (m *Mail) RemembersDedupID(row *storage.Mailbox, principal string, id [16]byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	state, err := m.reader.MailboxState(row.Number) // A ForgetDedup is written at once.
	if err != nil {
		return false
	}
	return m.rowsOf(row.Number).findDedupID(storage.Hash16(principal), id, state.Features.PurgedBefore).seq != 0
}

// ForgetDedup frees the deduplication IDs of the messages below a sequence number. It begins a purge.
type ForgetDedup struct {
	Mailbox [16]byte
	Before  uint64
}

// Append appends the command to an entry.
func (c *ForgetDedup) Append(dst []byte) []byte {
	return frame(codec.AppendUvarint(append(begin(dst, KindForgetDedup), c.Mailbox[:]...), c.Before), len(dst))
}

func (c *ForgetDedup) decode(r *codec.Reader, _ *names) {
	c.Mailbox = r.Array16()
	c.Before = r.Uvarint()
}

// forgetDedupIDs makes a mailbox ignore the deduplication IDs of its messages below c.Before, so that these IDs can be
// used again. It refuses if the mailbox does not exist.
func (m *Mail) forgetDedupIDs(c *ForgetDedup, o *Outcome) {
	if mb, _ := m.findMailbox(c.Mailbox, o); mb != nil {
		mb.features.PurgedBefore = max(mb.features.PurgedBefore, min(c.Before, mb.queue.next))
		mb.dirty = true
	}
}
