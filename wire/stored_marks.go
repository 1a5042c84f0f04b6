package wire

import "github.com/sealmq/sealmq/internal/codec"

// storedPassed is the option of a PeekReply or an Import for [Import.Passed].
const storedPassed = 13

// AddPassed records that an item is a dead letter which its ordering key has passed. If the option is full, AddPassed
// returns false and leaves m unchanged.
func (m *PeekReply) AddPassed(seq uint64) bool { return m.Options.addSeq(storedPassed, seq) }

// SetPassed copies from the page that the items come from which of them were passed.
func (m *Import) SetPassed(page *PeekReply) {
	m.Options = m.Options.setSome(storedPassed, page.Options.value(storedPassed))
}

// Passed returns the sequence numbers of the dead letters that their ordering keys have passed under on-dead=continue.
// It ignores a malformed option.
func (m *Import) Passed() map[uint64]bool { return m.Options.readSeqs(storedPassed) }

// addSeq appends a sequence number to an option that lists items, unless the option is full.
func (o *Options) addSeq(tag uint8, seq uint64) bool {
	value := codec.AppendUvarint(o.value(tag), seq)
	if len(value) > OptionBytes {
		return false
	}
	*o = o.Set(tag, value)
	return true
}

// readSeqs returns the numbers in such an option, or nil if it is malformed.
func (o Options) readSeqs(tag uint8) map[uint64]bool {
	all := map[uint64]bool{}
	if !readOption(o, tag, func(r *codec.Reader) {
		for r.Err() == nil && r.Len() > 0 {
			all[r.Uvarint()] = true
		}
	}) {
		return nil
	}
	return all
}
