package page

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Kind says how a field is checked. Every field must be UTF-8 of a limited size.
type Kind int

// The kinds of fields.
const (
	Closed Kind = iota // it has a grammar
	Opaque             // a secret, or the content of a message: no firewall may see it
	Free               // prose, which [Config.Inspect] gets
)

// A Field is a value in a path, a query or a form. An empty value counts as absent.
type Field struct {
	Name     string
	Kind     Kind
	Max      int               // bytes
	Valid    func(string) bool // the grammar of a Closed field
	Expected string            // completes "must be", for a value that is not valid
	Needed   bool
	Repeats  int  // how many values it may have, if more than one
	IsTyped  bool // people type it, so a wrong value is a [Mistake]
}

// Match returns a field whose whole value matches a regular expression.
func Match(name string, max int, pattern, expected string) Field {
	valid := regexp.MustCompile(`\A(?:` + pattern + `)\z`).MatchString
	return Field{Name: name, Max: max, Valid: valid, Expected: expected}
}

// Enum returns a field whose value is one of words.
func Enum(name string, words ...string) Field {
	return Field{Name: name, Max: len(strings.Join(words, "")), Expected: "one of " + strings.Join(words, ", "),
		Valid: func(s string) bool { return slices.Contains(words, s) }}
}

// Number returns a field for an integer that is not negative; see [Request.Number].
func Number(name string) Field { return Match(name, 19, `[0-9]+`, "a number") }

// Secret returns a field of the kind [Opaque].
func Secret(name string, max int) Field { return Field{Name: name, Kind: Opaque, Max: max} }

// Text returns a field of the kind [Free].
func Text(name string, max int) Field { return Field{Name: name, Kind: Free, Max: max} }

// Required returns the field as one that must have a value.
func (f Field) Required() Field {
	f.Needed = true
	return f
}

// Typed returns the field as one that people type; see [Route.Correct].
func (f Field) Typed() Field {
	f.IsTyped = true
	return f
}

// Times returns the field as one that may have up to n values.
func (f Field) Times(n int) Field {
	f.Repeats = n
	return f
}

// problem says what is wrong with the values of the field, as the rest of a sentence. It is empty if they are valid.
func (f Field) problem(values []string) string {
	if len(values) > max(f.Repeats, 1) {
		return "is given too often"
	}
	if f.Needed && (len(values) == 0 || slices.Contains(values, "")) {
		return "is missing"
	}
	for _, v := range values {
		switch {
		case len(v) > f.Max:
			return fmt.Sprintf("has more than %d bytes", f.Max)
		case !utf8.ValidString(v):
			return "is not UTF-8"
		case v != "" && f.Kind == Closed && !f.Valid(v):
			return "must be " + f.Expected
		}
	}
	return ""
}
