package access

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/BurntSushi/toml"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/fail"
)

const (
	// mostProblems is how many problems of a file are reported. Finding the line of each takes a pass over the file.
	mostProblems = 20
	// mostDepth bounds the nesting and the parts of a key, because the TOML library takes memory by their square.
	mostDepth = 16
)

// A document is a TOML text that collects its problems, each with its line.
type document struct {
	name, text string
	meta       toml.MetaData
	problems   fail.ConfigErrors
}

// A table has values that remember their place in the document.
type table = map[string]toml.Primitive

// stringOrComment matches the parts of a TOML text in which brackets and dots have no meaning.
var stringOrComment = regexp.MustCompile(`(?s)"""(?:[^\\]|\\.)*?"{3,5}|'''.*?'{3,5}|` +
	`"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|#[^\n]*`)

// parse returns the root table, or nil after it has noted why the text is not TOML.
func (d *document) parse(raw []byte) (root table) {
	decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), raw) // PowerShell redirects as UTF-16.
	d.text = string(decoded)
	switch {
	case credentials.Recognize(decoded) || strings.Contains(d.text, "PRIVATE KEY-----"):
		d.reportProblem(0, "this is not an access file, and it may contain keys: keep it out of Git")
		return nil
	case err != nil || strings.Contains(d.text, "\x00"):
		d.reportProblem(0, "this is not plain text: save the file as UTF-8")
		return nil
	}
	if !d.checkLines() {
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

// checkLines reports whether the text is UTF-8, and shallow enough to parse.
func (d *document) checkLines() bool {
	for i, line := range strings.Split(d.text, "\n") {
		if !utf8.ValidString(line) {
			d.reportProblem(i+1, "this is not UTF-8: save the file as UTF-8")
			return false
		}
		if strings.Contains(strings.TrimSuffix(line, "\r"), "\r") {
			d.reportProblem(i+1, "a carriage return stands alone: save the file with lines that end in LF or CRLF")
			return false
		}
	}
	bare := stringOrComment.ReplaceAllStringFunc(d.text, keepLineBreaks)
	depth := 0
	for i, line := range strings.Split(bare, "\n") {
		for _, c := range line {
			if c == '[' || c == '{' {
				depth++
			} else if (c == ']' || c == '}') && depth <= mostDepth {
				depth--
			}
		}
		if depth > mostDepth || strings.Count(line, ".") > mostDepth {
			d.reportProblem(i+1, "this is nested too deeply, or lacks quotes")
			return false
		}
	}
	return true
}

// keepLineBreaks returns only the line breaks of a text.
func keepLineBreaks(text string) string { return strings.Repeat("\n", strings.Count(text, "\n")) }

// reportProblem records a problem on a line of the document. Line 0 stands for the whole document.
func (d *document) reportProblem(line int, format string, args ...any) {
	d.problems = append(d.problems, fail.ConfigProblem{File: d.name, Line: line, Reason: fmt.Sprintf(format, args...)})
}

// reportAt notes a problem of a value. If part is not empty, the problem is where the value has that key or string.
func (d *document) reportAt(value toml.Primitive, part, format string, args ...any) {
	if len(d.problems) < mostProblems {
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
	quoted := regexp.QuoteMeta(part)
	pattern, err := regexp.Compile(`["']` + quoted + `["']|(^|[\s{,])` + quoted + `\s*=`)
	if err != nil {
		return start
	}
	dropComment := func(text string) string {
		if text[0] == '#' {
			return ""
		}
		return text
	}
	for i, line := range strings.Split(d.text, "\n") {
		if i+1 >= start && pattern.MatchString(stringOrComment.ReplaceAllStringFunc(line, dropComment)) {
			return i + 1
		}
	}
	return start
}
