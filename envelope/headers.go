package envelope

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/sealmq/sealmq/internal/codec"
)

// MaxHeadersBytes is the maximum total size of a message's headers. A header counts as the length of its name and
// value, plus 2 bytes, or plus 3 bytes if the value has 128 bytes or more. The limit is the size of the largest option
// that receivers without support for headers can skip.
const MaxHeadersBytes = maxOptionBytes

const maxHeaderNameBytes = 127

// CheckHeaders returns an error if headers are invalid or too large for a message. The error never contains a header's
// name or value.
func CheckHeaders(headers map[string]string) error {
	if n := headersLen(headers); n > MaxHeadersBytes {
		return fmt.Errorf("headers have %d bytes, but the maximum is %d: %w", n, MaxHeadersBytes, ErrTooLarge)
	}
	for name, value := range headers {
		if name == "" || len(name) > maxHeaderNameBytes || !isPrintable(name) || strings.ContainsAny(name, " =") {
			return fmt.Errorf("the name of a header must be 1 to %d printable ASCII characters, without spaces "+
				"and '=': %w", maxHeaderNameBytes, ErrMalformed)
		}
		if !utf8.ValidString(value) {
			return fmt.Errorf("the value of a header must be UTF-8: %w", ErrMalformed)
		}
	}
	return nil
}

// headersLen returns the length of the headers' encoding.
func headersLen(headers map[string]string) (n int) {
	for name, value := range headers {
		n += 1 + len(name) + codec.UvarintLen(uint64(len(value))) + len(value)
	}
	return n
}

// appendHeaders appends the encoding of headers, sorted by name.
func appendHeaders(dst []byte, headers map[string]string) []byte {
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		value := headers[name]
		dst = append(append(dst, byte(len(name))), name...)
		dst = append(codec.AppendUvarint(dst, uint64(len(value))), value...)
	}
	return dst
}

// readHeaders decodes the headers of a message. It checks only their layout and order, and leaves the rest to
// [CheckHeaders].
func readHeaders(b []byte) (map[string]string, error) {
	headers, last := map[string]string{}, ""
	for r := codec.NewReader(b); r.Len() > 0; {
		name, value := string(r.Bytes(maxHeaderNameBytes)), string(r.Bytes(MaxHeadersBytes))
		if err := r.Err(); err != nil {
			return nil, err
		}
		if name <= last {
			return nil, fmt.Errorf("headers are not in ascending order")
		}
		headers[name], last = value, name
	}
	return headers, nil
}
