// Package minitoml parses and quotes the text of the client's files.
//
// The client's two text files, context.toml and pins.toml, are a subset of TOML that any TOML parser reads:
//
//	# comment
//	key = "basic string"        escapes: \" \\ \t \n \r \uXXXX
//	key = 'literal string'      no escapes
//	key = 123                   decimal, not negative
//	[table]   [table.key]   [table."any key"]
//
// Everything else is refused with the line in the file, including unknown and repeated keys: if a setting were ignored
// silently, somebody would rely on it in vain.
package minitoml

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxBytes is the size of the largest file that the client reads.
const MaxBytes = 16 << 20

// Table is one table. The first one of a file is the root and has no path.
type Table struct {
	file string
	Path []string
	Line int
	keys map[string]tomlValue
}

type tomlValue struct {
	text   string
	number uint64
	isText bool
	line   int
}

// tomlError is an error in a line of a file, or in the file as a whole if line is 0.
type tomlError struct {
	file   string
	line   int
	reason string
}

func (e *tomlError) Error() string {
	if e.line == 0 {
		return e.file + ": " + e.reason
	}
	return fmt.Sprintf("%s:%d: %s", e.file, e.line, e.reason)
}

// Parse returns the tables of a file, beginning with the root.
func Parse(file string, b []byte) ([]*Table, error) {
	if len(b) > MaxBytes {
		return nil, &tomlError{file, 0, fmt.Sprintf("the file is larger than %d bytes", MaxBytes)}
	}
	text, err := decodeText(b)
	if err != nil {
		return nil, &tomlError{file, 0, err.Error()}
	}
	if strings.TrimSpace(text) == "" {
		return nil, &tomlError{file, 0, "the file is empty"}
	}
	tables := []*Table{{file: file, keys: map[string]tomlValue{}}}
	seen := map[string]bool{}
	number := 0
	for line := range strings.Lines(text) {
		number++
		fail := func(format string, args ...any) ([]*Table, error) {
			return nil, &tomlError{file, number, fmt.Sprintf(format, args...)}
		}
		line = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r")
		if strings.Contains(line, "\x00") {
			return fail("found zero bytes, possibly UTF-16 text appended by PowerShell: save the file as UTF-8")
		}
		if at := strings.IndexFunc(line, isControl); at >= 0 {
			return fail("control character %q: save the file as text, with lines that end in LF or CRLF",
				line[at])
		}
		if !utf8.ValidString(line) {
			return fail("not UTF-8: save the file as UTF-8")
		}
		s := tomlScanner{rest: line}
		s.skipSpace()
		current := tables[len(tables)-1]
		switch {
		case s.atEnd():
			continue
		case s.skipByte('['):
			path, err := s.readHeader()
			if err != nil {
				return fail("%v%s", err, s.describeNext())
			}
			id := fmt.Sprintf("%q", path)
			if seen[id] {
				return fail("table %s appears twice", strings.Join(path, "."))
			}
			seen[id] = true
			tables = append(tables, &Table{file: file, Path: path, Line: number, keys: map[string]tomlValue{}})
		default:
			key, value, err := s.readAssignment()
			if err != nil {
				return fail("%v%s", err, s.describeNext())
			}
			if _, twice := current.keys[key]; twice {
				return fail("key %s appears twice", key)
			}
			value.line = number
			current.keys[key] = value
		}
	}
	return tables, nil
}

func isControl(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }

// Text returns a string that the table must have.
func (t *Table) Text(key string) (string, error) {
	v, err := t.value(key)
	if err == nil && !v.isText {
		return "", t.Fail(v.line, "%s must be a string in quotes", key)
	}
	return v.text, err
}

// number returns a whole number that the table must have.
func (t *Table) number(key string) (uint64, error) {
	v, err := t.value(key)
	if err == nil && v.isText {
		return 0, t.Fail(v.line, "%s must be a number without quotes", key)
	}
	return v.number, err
}

func (t *Table) value(key string) (tomlValue, error) {
	v, ok := t.keys[key]
	if !ok {
		return v, t.Fail(t.Line, "%s is missing", key)
	}
	return v, nil
}

// Has reports whether the table has a key.
func (t *Table) Has(key string) bool { _, ok := t.keys[key]; return ok }

// Only refuses other keys than these. Call it first, so that a mistyped key is not reported as one that is missing.
func (t *Table) Only(known ...string) error {
	first, line := "", 0
	for key, v := range t.keys {
		if !slices.Contains(known, key) && (line == 0 || v.line < line) {
			first, line = key, v.line
		}
	}
	if line == 0 {
		return nil
	}
	return t.Fail(line, "unknown key %s: valid keys are %s", first, strings.Join(known, ", "))
}

// CheckRoot checks the first table of a file: its version, which may explain everything else, and then its keys.
func (t *Table) CheckRoot(version uint64, keys ...string) error {
	have, err := t.number("version")
	if err == nil && have != version {
		return t.Fail(0, "format version %d is not supported by this program", have)
	}
	return cmp.Or(t.Only(append(keys, "version")...), err)
}

// LineOf returns the line of a key, or 0 if the table does not have it.
func (t *Table) LineOf(key string) int { return t.keys[key].line }

// Keys returns the keys of the table in order.
func (t *Table) Keys() []string { return slices.Sorted(maps.Keys(t.keys)) }

// Fail returns an error about a line of the table's file, or about the entire file if line is 0.
func (t *Table) Fail(line int, format string, args ...any) error {
	return &tomlError{t.file, line, fmt.Sprintf(format, args...)}
}

// tomlScanner reads one line.
type tomlScanner struct{ rest string }

func (s *tomlScanner) skipSpace() { s.rest = strings.TrimLeft(s.rest, " \t") }

// atEnd reports whether nothing but a comment is left.
func (s *tomlScanner) atEnd() bool {
	s.skipSpace()
	return s.rest == "" || s.rest[0] == '#'
}

func (s *tomlScanner) skipByte(c byte) bool {
	if s.rest == "" || s.rest[0] != c {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

// readHeader reads what follows the bracket of a table's header.
func (s *tomlScanner) readHeader() (path []string, err error) {
	for {
		s.skipSpace()
		key, err := s.readKey()
		if err != nil {
			return nil, err
		}
		path = append(path, key)
		s.skipSpace()
		switch {
		case s.skipByte('.'):
		case s.skipByte(']'):
			if !s.atEnd() {
				return nil, fmt.Errorf("unexpected text after the table's header")
			}
			return path, nil
		default:
			return nil, fmt.Errorf("a table's header needs a closing bracket")
		}
	}
}

func (s *tomlScanner) readAssignment() (key string, v tomlValue, err error) {
	if key, err = s.readKey(); err != nil {
		return "", v, err
	}
	s.skipSpace()
	if !s.skipByte('=') {
		return "", v, fmt.Errorf("expected = after %s", key)
	}
	s.skipSpace()
	if s.atQuote() {
		v.isText = true
		v.text, err = s.readQuoted()
	} else {
		v.number, err = s.readNumber()
	}
	if err == nil && !s.atEnd() {
		err = fmt.Errorf("unexpected text after the value of %s", key)
	}
	return key, v, err
}

// readKey reads a bare or quoted key.
func (s *tomlScanner) readKey() (string, error) {
	if s.atQuote() {
		return s.readQuoted()
	}
	n := 0
	for n < len(s.rest) && isBareKey(s.rest[n]) {
		n++
	}
	if n == 0 {
		return "", fmt.Errorf("expected a key of letters, digits, - and _, or one in quotes")
	}
	key := s.rest[:n]
	s.rest = s.rest[n:]
	return key, nil
}

func isBareKey(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_'
}

func (s *tomlScanner) readNumber() (uint64, error) {
	n := 0
	for n < len(s.rest) && s.rest[n] >= '0' && s.rest[n] <= '9' {
		n++
	}
	text := s.rest[:n]
	v, err := strconv.ParseUint(text, 10, 64)
	if err != nil || strconv.FormatUint(v, 10) != text {
		return 0, fmt.Errorf("expected a string in quotes or a decimal number")
	}
	s.rest = s.rest[n:]
	return v, nil
}

// describeNext names the character at which the scanner has stopped, which may be invisible or look like another.
func (s *tomlScanner) describeNext() string {
	switch r, size := utf8.DecodeRuneInString(s.rest); size {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("; found %q", r)
	default:
		return fmt.Sprintf("; found %#U: type the line again with plain spaces and quotes", r)
	}
}

func (s *tomlScanner) atQuote() bool { return s.rest != "" && (s.rest[0] == '"' || s.rest[0] == '\'') }

// readQuoted reads a basic or literal string, including the opening quote.
func (s *tomlScanner) readQuoted() (string, error) {
	if s.skipByte('\'') {
		text, rest, closed := strings.Cut(s.rest, "'")
		s.rest = rest
		if !closed {
			return "", fmt.Errorf("the string has no closing quote")
		}
		return text, nil
	}
	s.rest = s.rest[1:]
	var b strings.Builder
	for s.rest != "" {
		c := s.rest[0]
		s.rest = s.rest[1:]
		switch c {
		case '"':
			return b.String(), nil
		case '\\':
			r, err := s.readEscape()
			if err != nil {
				return "", err
			}
			b.WriteRune(r)
		default:
			b.WriteByte(c)
		}
	}
	return "", fmt.Errorf("the string has no closing quote")
}

func (s *tomlScanner) readEscape() (rune, error) {
	if s.rest == "" {
		return 0, fmt.Errorf("the string has no closing quote")
	}
	c := s.rest[0]
	s.rest = s.rest[1:]
	switch c {
	case '"', '\\':
		return rune(c), nil
	case 't':
		return '\t', nil
	case 'n':
		return '\n', nil
	case 'r':
		return '\r', nil
	case 'u':
		if len(s.rest) >= 4 {
			v, err := strconv.ParseUint(s.rest[:4], 16, 32)
			if r := rune(v); err == nil && utf8.ValidRune(r) {
				s.rest = s.rest[4:]
				return r, nil
			}
		}
	}
	s.rest = "" // what follows is not at fault
	return 0, fmt.Errorf(`unknown escape in a string: in a path, write / or \\ for \`)
}

// Quote returns s as a basic string that Parse reads back.
func Quote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < ' ' || r == 0x7f:
			fmt.Fprintf(&b, `\u%04X`, r)
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
	return b.String()
}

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
		return "", errors.New("the file begins in UTF-16 but continues in another encoding: save it as UTF-8")
	}
	return strings.TrimPrefix(string(text), "\ufeff"), nil
}
