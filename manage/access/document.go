package access

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/BurntSushi/toml"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/sealmq/sealmq/internal/bom"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// mostProblems is how many problems of a file are reported. Finding the line of each takes a pass over the file.
const mostProblems = 20

// A document is a TOML text that collects its problems, each with its line.
type document struct {
	name, text  string
	hasLastLine bool // the file ends as an export does
	meta        toml.MetaData
	problems    fail.ConfigErrors
}

// A table has values that remember their place in the document.
type table = map[string]toml.Primitive

// parse returns the root table, or nil after it has noted why the text is not TOML.
func (d *document) parse(text []byte) (root table) {
	text, err := decodeText(text)
	switch {
	case credentials.Recognize(text) || bytes.Contains(text, []byte("PRIVATE KEY-----")):
		d.reportProblem(0, "this is not an access file, and it may contain keys: keep it out of Git")
		return nil
	case err != nil || bytes.IndexByte(text, 0) >= 0:
		d.reportProblem(0, "this is not plain text: save the file as UTF-8")
		return nil
	}
	d.text = string(text)
	d.hasLastLine = strings.HasSuffix(strings.TrimSpace(d.text), api.AccessLastLine)
	if !d.checkLines() || !d.dropComments() || !d.checkLimits() {
		return nil
	}
	d.meta, err = toml.Decode(d.text, &root)
	if syntax, is := errors.AsType[toml.ParseError](err); is {
		d.reportProblem(max(syntax.Position.Line, 1), "%s", syntax.Message)
		return nil
	} else if err != nil {
		d.reportProblem(0, "%v", err)
		return nil
	}
	return root
}

// decodeText returns a text without its byte order mark, and as UTF-8 if it is UTF-16, in which PowerShell redirects.
func decodeText(raw []byte) ([]byte, error) {
	if !bytes.HasPrefix(raw, []byte{0xff, 0xfe}) && !bytes.HasPrefix(raw, []byte{0xfe, 0xff}) {
		return bom.Trim(raw), nil
	}
	decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw)
	return decoded, err
}

// dropComments takes the comments and repeated spaces out of the text, and reports whether the rest is small enough.
// The lines keep their numbers.
func (d *document) dropComments() bool {
	var content strings.Builder
	for t := range scanTokens(d.text) {
		if t.isSpaced && t.text != "\n" {
			content.WriteByte(' ')
		}
		if len(t.text) > mostValueBytes {
			d.reportProblem(t.line, "a name or a value is longer than %d bytes, or lacks its closing quote",
				mostValueBytes)
			return false
		}
		if content.Len()+len(t.text) > mostContentBytes {
			d.reportProblem(t.line, "the file is larger than %d MiB without its comments", mostContentBytes>>20)
			return false
		}
		content.WriteString(t.text)
	}
	d.text = content.String()
	return true
}

// checkLines reports whether the text is UTF-8, and has lines that the TOML library can count.
func (d *document) checkLines() bool {
	number := 0
	for line := range strings.Lines(d.text) {
		number++
		if number > mostLines {
			d.reportProblem(number, "the file has more than %d lines", mostLines)
			return false
		}
		if !utf8.ValidString(line) {
			d.reportProblem(number, "this is not UTF-8: save the file as UTF-8")
			return false
		}
		if strings.Contains(strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r"), "\r") {
			d.reportProblem(number, "a carriage return stands alone: save the file with lines that end in LF or CRLF")
			return false
		}
	}
	return true
}

// reportProblem records a problem on a line of the document. Line 0 stands for the whole document.
func (d *document) reportProblem(line int, format string, args ...any) {
	d.problems = append(d.problems, fail.ConfigProblem{File: d.name, Line: line, Reason: fmt.Sprintf(format, args...)})
}

// isFull reports whether further problems would not be reported.
func (d *document) isFull() bool { return len(d.problems) >= mostProblems }

// reportAt notes a problem of a value. If part is not empty, the problem is where the value has that key or string.
func (d *document) reportAt(value toml.Primitive, part, format string, args ...any) {
	if !d.isFull() {
		d.reportProblem(d.findPart(d.findLine(value), part), format, args...)
	}
}

func (d *document) decodeValue(value toml.Primitive) (decoded any) {
	_ = d.meta.PrimitiveDecode(value, &decoded) // Every value fits an empty interface.
	return decoded
}

// decodeTable returns the keys and values of a TOML table, or nil if the value is not a table.
func (d *document) decodeTable(value toml.Primitive) (t table) {
	if _, is := d.decodeValue(value).(map[string]any); is {
		_ = d.meta.PrimitiveDecode(value, &t)
	}
	return t
}

// lineProbe refuses every value, because the TOML library tells the line of a value only in an error.
type lineProbe struct{}

func (*lineProbe) UnmarshalTOML(any) error { return errors.ErrUnsupported }

// findLine returns the line on which a value begins.
func (d *document) findLine(value toml.Primitive) int {
	refusal, _ := errors.AsType[toml.ParseError](d.meta.PrimitiveDecode(value, new(lineProbe)))
	if refusal.Position.Line > 0 {
		return refusal.Position.Line
	}
	inner := d.decodeTable(value) // A table that only a dotted key creates has no line of its own.
	if len(inner) == 0 {
		return 0
	}
	return d.findLine(inner[slices.Min(slices.Collect(maps.Keys(inner)))])
}

// findPart returns the first line from start on that has a key or a string, and otherwise start. The TOML library does
// not know the lines of the items in a list.
func (d *document) findPart(start int, part string) int {
	if part == "" || start == 0 {
		return start
	}
	var previous token
	for t := range scanTokens(d.text) {
		if t.line >= start && len(t.text) > len(part) && t.unquote() == part {
			return t.line
		}
		if t.text == "=" && previous.text == part && previous.line >= start {
			return previous.line
		}
		previous = t
	}
	return start
}
