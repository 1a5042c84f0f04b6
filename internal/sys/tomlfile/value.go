package tomlfile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// Kind is the type of a value.
type Kind uint8

// The kinds of values.
const (
	Other Kind = iota // a fraction, a date or a time, which no file needs
	String
	Integer
	Bool
	List
	Table
)

// Value is a table, a list, or a single value in one of them.
type Value struct {
	Key   string   // in its table. An item of a list has the key of the list
	Text  string   // the content of a string, or another single value as it is written
	Items []*Value // of a table or a list, in the order of the file
	Line  int      // 0 for the root table
	Kind  Kind

	origin origin
	byKey  map[string]*Value // only in a table with more than fewKeys keys
	file   *string
}

const fewKeys = 8

func (v *Value) append(item *Value) {
	v.Items = append(v.Items, item)
	if v.Kind != Table || len(v.Items) <= fewKeys {
		return
	}
	if v.byKey == nil {
		v.byKey = map[string]*Value{}
	}
	for _, item := range v.Items[len(v.byKey):] {
		v.byKey[item.Key] = item
	}
}

// Get returns the value of a key in a table, or nil.
func (v *Value) Get(key string) *Value {
	if v.byKey != nil || v.Kind != Table {
		return v.byKey[key]
	}
	for _, item := range v.Items {
		if item.Key == key {
			return item
		}
	}
	return nil
}

// Has reports whether a table has a key.
func (v *Value) Has(key string) bool { return v.Get(key) != nil }

// Int returns the value of an integer. ok is false for any other value.
func (v *Value) Int() (n int64, ok bool) {
	n, err := strconv.ParseInt(v.Text, 0, 64)
	return n, err == nil && v.Kind == Integer
}

// AsText returns a value that must be a string.
func (v *Value) AsText() (string, error) {
	if v.Kind != String {
		return "", v.Fail("%.80s must be a string in quotes", v.Key)
	}
	return v.Text, nil
}

// TextOf returns a string that a table must have.
func (v *Value) TextOf(key string) (string, error) {
	if !v.Has(key) {
		return "", v.Fail("%s is missing", key)
	}
	return v.Get(key).AsText()
}

// ItemsOf returns the values in the table of a key. A missing table has none.
func (v *Value) ItemsOf(key string) ([]*Value, error) {
	switch table := v.Get(key); {
	case table == nil:
		return nil, nil
	case table.Kind != Table:
		return nil, table.Fail("%s must be a table", key)
	default:
		return table.Items, nil
	}
}

// Only refuses all but a table with these keys: if a setting were ignored silently, somebody would rely on it in vain.
// Call it first, so that a mistyped key is not reported as one that is missing.
func (v *Value) Only(known ...string) error {
	if v.Kind != Table {
		return v.Fail("%.80s must be a table", v.Key)
	}
	for _, item := range v.Items {
		if !slices.Contains(known, item.Key) {
			return item.Fail("unknown key %+.80q: valid keys are %s", item.Key, strings.Join(known, ", "))
		}
	}
	return nil
}

// CheckRoot checks the root table of a file with a version: that version, which may explain everything else, and then
// the other keys.
func (v *Value) CheckRoot(version int64, keys ...string) error {
	unknown, field := v.Only(append(keys, "version")...), v.Get("version")
	if len(v.Items) == 0 {
		return v.Fail("the file is empty")
	} else if field == nil {
		return cmp.Or(unknown, v.Fail("version is missing"))
	}
	switch have, ok := field.Int(); {
	case !ok:
		return field.Fail("version must be a number without quotes")
	case have != version:
		return v.Fail("format version %d is not supported by this program", have)
	}
	return unknown
}

// Fail returns an error about the line of a value, or about the entire file if the value is the root table.
func (v *Value) Fail(format string, args ...any) error {
	return &textfile.Error{Name: *v.file, Line: v.Line, Reason: fmt.Sprintf(format, args...)}
}

// Quote returns s as a basic string that [Parse] reads back.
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
