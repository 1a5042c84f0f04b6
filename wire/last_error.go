package wire

import "github.com/sealmq/sealmq/internal/codec"

// LastError is what a mailbox stores of the last [Nack] of a message that had an application code or a detail.
type LastError struct {
	Code      uint32 // the AppCode of the nack
	AtSeconds uint32 // when the nack was applied, in Unix seconds
	Sealed    []byte // the Detail of the nack; may be empty
}

func (e *LastError) append(dst []byte) []byte {
	return codec.AppendBytes(codec.AppendU32(codec.AppendU32(dst, e.Code), e.AtSeconds), e.Sealed)
}

func readLastError(r *codec.Reader) *LastError {
	return &LastError{r.U32(), r.U32(), r.Bytes(NackDetailBytes)}
}

const (
	browseLastError  = 2 // of a BrowseItem
	storedLastErrors = 9 // of a PeekReply and an Import: each error follows its item's number as a varint
)

// SetLastError adds the last error of the message.
func (it *BrowseItem) SetLastError(e *LastError) {
	it.Options = it.Options.Set(browseLastError, e.append(nil))
}

// LastError returns the last error of the message, or nil if there is none.
func (it *BrowseItem) LastError() (e *LastError) {
	if !readOption(it.Options, browseLastError, func(r *codec.Reader) { e = readLastError(r) }) {
		return nil
	}
	return e
}

// AddLastError adds the last error of the item with a sequence number. If the error does not fit into the option,
// AddLastError returns false and leaves m unchanged. The first error always fits.
func (m *PeekReply) AddLastError(seq uint64, e *LastError) bool {
	value := e.append(codec.AppendUvarint(m.Options.value(storedLastErrors), seq))
	if len(value) > OptionBytes {
		return false
	}
	m.Options = m.Options.Set(storedLastErrors, value)
	return true
}

// SetLastErrors copies the last errors from the page that the items come from.
func (m *Import) SetLastErrors(page *PeekReply) {
	m.Options = m.Options.setSome(storedLastErrors, page.Options.value(storedLastErrors))
}

// LastErrors returns the last errors of the items, by sequence number. It ignores a malformed option.
func (m *Import) LastErrors() map[uint64]*LastError {
	all := map[uint64]*LastError{}
	if !readOption(m.Options, storedLastErrors, func(r *codec.Reader) {
		for r.Err() == nil && r.Len() > 0 {
			seq := r.Uvarint()
			all[seq] = readLastError(r)
		}
	}) {
		return nil
	}
	return all
}
