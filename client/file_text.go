package client

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"unicode/utf16"
)

// decodeText returns the text of a file that an editor or PowerShell has saved: without a byte-order mark, and decoded
// if it is UTF-16. Other bytes stay as they are.
func decodeText(b []byte) (string, error) {
	var order binary.ByteOrder
	switch start := b[:min(len(b), 4)]; {
	case len(start) == 4 && bytes.Count(start, []byte{0}) == 4:
		return "", errors.New("the file is not text: it begins with zero bytes")
	case bytes.Contains(start, []byte{0, 0}):
		return "", errors.New("the file is probably in UTF-32: save it as UTF-8")
	case bytes.HasPrefix(start, []byte{0xff, 0xfe}), bytes.IndexByte(start, 0) == 1:
		order = binary.LittleEndian
	case bytes.HasPrefix(start, []byte{0xfe, 0xff}), bytes.IndexByte(start, 0) == 0:
		order = binary.BigEndian
	default:
		return strings.TrimPrefix(string(b), "\ufeff"), nil
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	// Lines that were added in UTF-8 would be read as other letters, and might vanish in a comment.
	text := utf16.Decode(units)
	last := units[bytes.LastIndexByte(b[:2*len(units)], 0)/2:]
	mixed := len(last) > 1 && b[len(b)-1] == '\n'
	if len(b)%2 != 0 || mixed || !slices.Equal(utf16.Encode(text), units) {
		return "", errors.New("the file begins in UTF-16 and does not go on so: save it as UTF-8")
	}
	return strings.TrimPrefix(string(text), "\ufeff"), nil
}
