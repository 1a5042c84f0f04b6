package wire

import "github.com/sealmq/sealmq/internal/codec"

// The options that describe gaps in ordered delivery. None is critical.
const (
	conditionGaps     = 12 // the fields of Gaps as varints
	conditionBlockers = 13 // see MailboxCondition.SetBlockers
	storedAfterGap    = 12 // of a PeekReply and an Import: a varint sequence number for each marked item
	storedOpenGaps    = 40 // of a MailboxInfo and an Import: a varint version, and eight bytes for each key
)

// Gaps describes the messages that the cluster has removed from ordering keys, or from a strict mailbox, while those
// had other messages.
type Gaps struct {
	Removed    uint64 // how many there were
	LastSeq    uint64 // the sequence number of the last one, or 0 if an import has skipped it
	LastMillis int64  // when it was removed, in Unix milliseconds
}

// SetGaps sets the result of [MailboxCondition.Gaps].
func (m *MailboxCondition) SetGaps(g Gaps) {
	value := codec.AppendUvarint(codec.AppendUvarint(nil, g.Removed), g.LastSeq)
	m.Options = m.Options.Set(conditionGaps, codec.AppendUvarint(value, uint64(g.LastMillis)))
}

// Gaps returns the gaps that the mailbox has had.
func (m *MailboxCondition) Gaps() (g Gaps) {
	read := func(r *codec.Reader) { g = Gaps{r.Uvarint(), r.Uvarint(), int64(r.Uvarint())} }
	if !readOption(m.Options, conditionGaps, read) {
		return Gaps{}
	}
	return g
}

// BlockerCause is the reason why a message holds up its key.
type BlockerCause uint8

// The causes of a [Blocker].
const (
	BlockerDead     BlockerCause = 1 // it is a dead letter
	BlockerExpired  BlockerCause = 2 // it was requeued, and receivers refuse it because of its sealed expiry time
	BlockerReturned BlockerCause = 3 // it was handed back or requeued
	BlockerDelayed  BlockerCause = 4 // it was sent with a delay
)

// Blocker is a message for which the later messages of its key wait, with the deadlines that follow from that.
type Blocker struct {
	HeldKey
	Cause BlockerCause
	// EndMinutes is the Unix minute at which the message is deleted as a dead letter, is due if it was sent with a
	// delay, or otherwise expires.
	EndMinutes uint32
	// NextSeq is the message that expires first among the next ones behind it, or 0. It expires at NextMinutes, and
	// then becomes a dead letter if NextKept is set.
	NextSeq     uint64
	NextMinutes uint32
	NextKept    bool
}

const (
	blockerStrict   = 1 << 0
	blockerNextKept = 1 << 1
)

// SetBlockers sets the result of [MailboxCondition.Blockers].
func (m *MailboxCondition) SetBlockers(all []Blocker) {
	var value []byte
	for _, b := range all[:min(len(all), HeldKeyItems)] {
		var flags byte
		if b.Strict {
			flags |= blockerStrict
		}
		if b.NextKept {
			flags |= blockerNextKept
		}
		value = append(append(value, flags, byte(b.Cause)), b.Key[:]...)
		value = codec.AppendU32(codec.AppendUvarint(codec.AppendUvarint(value, b.Seq), b.Waiting), b.EndMinutes)
		value = codec.AppendU32(codec.AppendUvarint(value, b.NextSeq), b.NextMinutes)
	}
	m.Options = m.Options.setSome(conditionBlockers, value)
}

// Blockers returns up to [HeldKeyItems] blockers, dead letters first. Only the reply to a [MailboxExplain] has any.
func (m *MailboxCondition) Blockers() (all []Blocker) {
	if !readOption(m.Options, conditionBlockers, func(r *codec.Reader) {
		for r.Len() > 0 && r.Err() == nil && len(all) < HeldKeyItems {
			flags, cause := r.U8(), BlockerCause(r.U8())
			held := HeldKey{flags&blockerStrict != 0, r.Array8(), r.Uvarint(), r.Uvarint()}
			all = append(all, Blocker{held, cause, r.U32(), r.Uvarint(), r.U32(), flags&blockerNextKept != 0})
		}
	}) {
		return nil
	}
	return all
}

// AddAfterGap records that the item with a sequence number follows a gap; see [History.AfterGap]. If the option is
// full, AddAfterGap returns false and leaves m unchanged.
func (m *PeekReply) AddAfterGap(seq uint64) bool { return m.Options.addSeq(storedAfterGap, seq) }

// SetAfterGaps copies from the page that the items come from which of them follow a gap.
func (m *Import) SetAfterGaps(page *PeekReply) {
	m.Options = m.Options.setSome(storedAfterGap, page.Options.value(storedAfterGap))
}

// AfterGaps returns the sequence numbers of the items that follow a gap. It ignores a malformed option.
func (m *Import) AfterGaps() map[uint64]bool { return m.Options.readSeqs(storedAfterGap) }

// SetOpenGaps records the ordering keys whose next message will follow a gap, eight bytes each. A strict mailbox has
// the zero key. version is not 0, and grows with each new gap.
func (m *MailboxInfo) SetOpenGaps(version uint64, keys []byte) {
	m.Options = m.Options.Set(storedOpenGaps, append(codec.AppendUvarint(nil, version), keys...))
}

// SetOpenGaps copies the open gaps of the exported mailbox, if it has any.
func (m *Import) SetOpenGaps(exported *MailboxInfo) {
	m.Options = m.Options.setSome(storedOpenGaps, exported.Options.value(storedOpenGaps))
}

// OpenGaps returns what [MailboxInfo.SetOpenGaps] has recorded. It ignores a malformed option.
func (m *Import) OpenGaps() (version uint64, keys [][8]byte) {
	if !readOption(m.Options, storedOpenGaps, func(r *codec.Reader) {
		version = r.Uvarint()
		for r.Len() > 0 && r.Err() == nil {
			keys = append(keys, r.Array8())
		}
	}) {
		return 0, nil
	}
	return version, keys
}
