package route

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// Decode parses a JSON document and checks it against t. The result does not refer to data.
//
// Decode reads the document once, and stops at the first byte that t does not allow. It is stricter than encoding/json:
// it refuses unknown and repeated members, names in another case, null, and text that is not valid Unicode.
// It ignores a byte order mark, as RFC 8259 allows.
func Decode(t *Type, data []byte) (*Value, *Problem) {
	data, isUTF16 := textfile.CutMark(data)
	if isUTF16 {
		return nil, BadRequest("Save the file as UTF-8.", "the body is UTF-16, but JSON must be UTF-8")
	}
	d := decoder{data: data}
	v, f := d.value(t)
	if d.peek(); f == nil && d.at < len(data) {
		f = d.syntax("the end of the document")
	}
	if f != nil {
		where := "the body"
		if f.path != "" {
			where = "the field " + strings.TrimPrefix(f.path, ".")
		}
		return nil, BadRequest(cmp.Or(f.hint, t.Doc), "%s %v", where, f.err)
	}
	return &v, nil
}

// A fault says why a document is invalid. The decoder builds the path while it returns, so that valid documents do not
// pay for it.
type fault struct {
	path string
	err  error
	hint string
}

func faultOf(err error) *fault {
	if err == nil {
		return nil
	}
	return &fault{err: err}
}

// within records the field or item that contains the fault. The innermost hint is kept.
func (f *fault) within(step, hint string) *fault {
	f.path, f.hint = step+f.path, cmp.Or(f.hint, hint)
	return f
}

type decoder struct {
	data []byte
	at   int
}

// syntax returns the fault of a document that is not JSON.
func (d *decoder) syntax(expected string) *fault {
	err := fmt.Errorf("is not valid JSON: expected %s at byte %d", expected, d.at+1)
	if d.at >= len(d.data) {
		err = fmt.Errorf("is not valid JSON: it ends after %d bytes, before %s", len(d.data), expected)
	}
	return &fault{err: err, hint: "Build the body with a JSON library. In a shell, put it in single quotes."}
}

// peek skips white space and returns the next byte, or 0 at the end.
func (d *decoder) peek() byte {
	for ; d.at < len(d.data); d.at++ {
		if c := d.data[d.at]; c != ' ' && c != '\n' && c != '\r' && c != '\t' {
			return c
		}
	}
	return 0
}

// take consumes the next byte if it is c.
func (d *decoder) take(c byte) bool {
	if d.peek() != c {
		return false
	}
	d.at++
	return true
}

func (d *decoder) value(t *Type) (v Value, f *fault) {
	switch c := d.peek(); {
	case t.Kind == String && c == '"':
		return d.text(t)
	case t.Kind == Bytes && c == '"':
		return d.base64(t)
	case t.Kind == List && c == '[':
		return d.list(t)
	case (t.Kind == Object || t.Kind == Map) && c == '{':
		return d.object(t)
	case t.Kind == Integer || t.Kind == Boolean:
		v, err := t.parse(d.word())
		return v, faultOf(err)
	case strings.IndexByte(`"[{-0123456789tfn`, c) < 0:
		return v, d.syntax("a value")
	}
	return v, faultOf(t.expected())
}

// word consumes a number or a literal. It stops after more bytes than a valid one has.
func (d *decoder) word() string {
	const longest = 24
	start := d.at
	for d.at < min(len(d.data), start+longest) && strings.IndexByte(",]} \n\r\t", d.data[d.at]) < 0 {
		d.at++
	}
	return string(d.data[start:d.at])
}

func (d *decoder) list(t *Type) (v Value, f *fault) {
	for d.at++; !d.take(']'); {
		if len(v.items) > 0 && !d.take(',') {
			return v, d.syntax("',' or ']'")
		}
		if int64(len(v.items)) == t.Max {
			return v, faultOf(t.checkLength(len(v.items) + 1))
		}
		item, f := d.value(t.Elem)
		if f != nil {
			return v, f.within("["+strconv.Itoa(len(v.items))+"]", "")
		}
		v.items = append(v.items, item)
	}
	return v, faultOf(t.checkLength(len(v.items)))
}

func (d *decoder) object(t *Type) (v Value, f *fault) {
	for d.at++; !d.take('}'); {
		if len(v.items) > 0 && !d.take(',') {
			return v, d.syntax("',' or '}'")
		}
		if d.peek() != '"' {
			return v, d.syntax("a name in double quotes")
		}
		name, f := d.quoted()
		if f != nil {
			return v, f
		}
		if !d.take(':') {
			return v, d.syntax("':'")
		}
		read := d.field
		if t.Kind == Map {
			read = d.entry
		}
		member, f := read(t, &v, name)
		if f != nil {
			return v, f
		}
		v.items = append(v.items, member)
	}
	if t.Kind == Map {
		return v, faultOf(t.checkLength(len(v.items)))
	}
	for _, field := range t.Fields {
		if field.Required && v.Get(field.Name) == nil {
			return v, faultOf(errMissing).within("."+field.Name, field.Doc)
		}
	}
	return v, nil
}

var (
	errMissing  = errors.New("is missing")
	errRepeated = errors.New("is given twice")
)

// field reads the value of a member of an Object.
func (d *decoder) field(t *Type, object *Value, name []byte) (v Value, f *fault) {
	i := slices.IndexFunc(t.Fields, func(f Field) bool { return f.Name == string(name) })
	if i < 0 {
		return v, &fault{
			err:  fmt.Errorf("has the unknown field %q", name[:min(len(name), 40)]),
			hint: "The fields are: " + names(t.Fields) + ".",
		}
	}
	field := &t.Fields[i]
	if object.Get(field.Name) != nil {
		return v, faultOf(errRepeated).within("."+field.Name, "Give each field once.")
	}
	if v, f = d.value(field.Type); f != nil {
		return v, f.within("."+field.Name, field.Doc)
	}
	v.name = field.Name
	return v, nil
}

const maxEntryNameBytes = 255

// entry reads the value of a member of a Map. Its name is the client's data, so faults give its position instead.
func (d *decoder) entry(t *Type, entries *Value, name []byte) (v Value, f *fault) {
	switch {
	case int64(len(entries.items)) == t.Max:
		return v, faultOf(t.checkLength(len(entries.items) + 1))
	case len(name) > maxEntryNameBytes || !utf8.Valid(name):
		f = faultOf(fmt.Errorf("must have a name of up to %d bytes in UTF-8", maxEntryNameBytes))
	case entries.Get(string(name)) != nil:
		f = faultOf(errRepeated)
	default:
		v, f = d.value(t.Elem)
	}
	if f != nil {
		return v, f.within("["+strconv.Itoa(len(entries.items))+"]", "")
	}
	v.name = string(name)
	return v, nil
}

func (d *decoder) text(t *Type) (Value, *fault) {
	text, f := d.quoted()
	if f != nil {
		return Value{}, f
	}
	if t.Enum == nil && int64(len(text)) > t.Max { // Check before the text is copied.
		return Value{}, faultOf(t.checkLength(len(text)))
	}
	v, err := t.parse(string(text))
	return v, faultOf(err)
}

func (d *decoder) base64(t *Type) (v Value, f *fault) {
	// Most bytes of a request are usually here. The decoder of base64 refuses escapes and all control characters but
	// line breaks, so it can read the string without an earlier scan for them.
	rest := d.data[d.at+1:]
	if end := bytes.IndexByte(rest, '"'); end >= 0 && end <= base64.StdEncoding.EncodedLen(int(t.Max)) {
		decoded, err := base64.StdEncoding.AppendDecode([]byte{}, rest[:end])
		if hasNoLineBreaks := base64.StdEncoding.EncodedLen(len(decoded)) == end; err == nil && hasNoLineBreaks {
			d.at += end + 2
			return Value{bytes: decoded}, faultOf(t.checkLength(len(decoded)))
		}
	}
	text, f := d.quoted()
	if f != nil {
		return v, f
	}
	if int64(len(text)) > 4*t.Max+4 { // Line breaks do not explain this length.
		return v, faultOf(t.checkLength(len(text)))
	}
	decoded, err := base64.StdEncoding.AppendDecode([]byte{}, text)
	if err != nil {
		return v, faultOf(t.expected())
	}
	return Value{bytes: decoded}, faultOf(t.checkLength(len(decoded)))
}

// quoted consumes a string and returns its content, which may be a part of the document and may be invalid UTF-8.
func (d *decoder) quoted() ([]byte, *fault) {
	var unescaped []byte
	d.at++
	for start := d.at; ; start = d.at {
		n := slices.IndexFunc(d.data[start:], func(c byte) bool { return c == '"' || c == '\\' || c < ' ' })
		if n < 0 {
			d.at = len(d.data)
			return nil, d.syntax("the closing quote")
		}
		d.at += n
		switch plain := d.data[start:d.at]; d.data[d.at] {
		case '"':
			if d.at++; unescaped == nil {
				return plain, nil
			}
			return append(unescaped, plain...), nil
		case '\\':
			r, ok := d.escape()
			if !ok {
				return nil, d.syntax("an escape of a Unicode character")
			}
			unescaped = utf8.AppendRune(append(unescaped, plain...), r)
		default:
			return nil, d.syntax(`an escape such as \n instead of a control character`)
		}
	}
}

// escape consumes an escape sequence, or the two that form a surrogate pair.
func (d *decoder) escape() (r rune, ok bool) {
	if d.at+1 < len(d.data) {
		if i := strings.IndexByte(`"\/bfnrt`, d.data[d.at+1]); i >= 0 {
			d.at += 2
			return rune("\"\\/\b\f\n\r\t"[i]), true
		}
	}
	if r, ok = d.codeUnit(); !ok || !utf16.IsSurrogate(r) {
		return r, ok
	}
	low, _ := d.codeUnit()
	r = utf16.DecodeRune(r, low)
	return r, r != utf8.RuneError
}

// codeUnit consumes an escape of the form \u0041.
func (d *decoder) codeUnit() (r rune, ok bool) {
	digits, ok := bytes.CutPrefix(d.data[d.at:], []byte(`\u`))
	if !ok || len(digits) < 4 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(digits[:4]), 16, 16)
	if err != nil {
		return 0, false
	}
	d.at += 6
	return rune(n), true
}
