// Package api defines the documents that commands print, as JSON with "-o json" and otherwise as text for people. It
// does not depend on the command line, so other front ends can return the same documents. Documents that need the code
// of a node or a benchmark are in package clidoc.
//
// Scripts depend on the JSON fields. Fields may be added, but existing ones never change, and golden tests in
// cmd/sealmq check that. 64-bit identifiers are strings, because many JSON parsers round large numbers.
package api

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/fail"
)

// Document is the result of a command. [Marshal] returns its JSON form, and [Text] its form for people.
type Document interface{ Render(p *Page) }

// Text returns a document as text for people. It does not escape control characters.
func Text(d Document) string {
	var p Page
	d.Render(&p)
	return p.b.String()
}

// Marshal returns the JSON form of a document as one line. It panics if d has no JSON form.
func Marshal(d any) []byte {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(d); err != nil {
		panic(fmt.Sprintf("document without a JSON form: %v", err))
	}
	return []byte(b.String())
}

// A page collects the text of a document for people.
type Page struct{ b strings.Builder }

// Line writes one formatted line.
func (p *Page) Line(format string, args ...any) {
	fmt.Fprintf(&p.b, format+"\n", args...)
}

// Table writes columns under headings. If there are no rows, it writes nothing, not even the headings.
func (p *Page) Table(heading []string, rows [][]string) {
	if len(rows) == 0 {
		return
	}
	if heading != nil {
		rows = append([][]string{heading}, rows...)
	}
	p.Line("%s", Columns(rows))
}

// labeled collects the rows of a table with a label and a value in each.
type labeled [][]string

// addIf appends a row with a label and a formatted value if shown is true.
func (l *labeled) addIf(shown bool, label, format string, args ...any) {
	if shown {
		*l = append(*l, []string{label, fmt.Sprintf(format, args...)})
	}
}

// Tabulate writes a table with one row for each item. heading has the names of the columns, separated by ", ".
func Tabulate[T any](p *Page, items []T, heading string, row func(T) []string) {
	rows := make([][]string, len(items))
	for i, item := range items {
		rows[i] = row(item)
	}
	p.Table(strings.Split(heading, ", "), rows)
}

// Columns aligns the columns of rows.
func Columns(rows [][]string) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, r := range rows {
		fmt.Fprintln(w, strings.Join(r, "\t"))
	}
	w.Flush()
	var lines []string
	for line := range strings.Lines(b.String()) {
		lines = append(lines, strings.TrimRight(line, " \n"))
	}
	return strings.Join(lines, "\n")
}

// Time is a time as every document shows it: RFC 3339 in UTC, or null if there is none.
type Time time.Time

func (s Time) MarshalJSON() ([]byte, error) {
	if time.Time(s).IsZero() {
		return []byte("null"), nil
	}
	return []byte(`"` + s.String() + `"`), nil
}

func (s Time) String() string {
	if time.Time(s).IsZero() {
		return "-"
	}
	return time.Time(s).UTC().Format("2006-01-02T15:04:05.000Z")
}

// Uint64 is a 64-bit number that is a string in JSON, even as a value in a map.
type Uint64 uint64

func (i Uint64) MarshalText() ([]byte, error) { return []byte(i.String()), nil }
func (i Uint64) String() string               { return strconv.FormatUint(uint64(i), 10) }

// Millis returns a time span in milliseconds with one decimal, for fields named _ms.
func Millis(d time.Duration) float64 {
	return float64(d.Round(100*time.Microsecond)) / float64(time.Millisecond)
}

// SecondsSince returns the whole seconds from at to now, and 0 if at is later.
func SecondsSince(at, now time.Time) int64 { return max(int64(now.Sub(at).Seconds()), 0) }

// Done is the result of a command that has nothing to report but its success.
type Done struct {
	Kind string `json:"kind"`
	What string `json:"what"` // removed, accepted, ...
	Name string `json:"name"`
}

// DoneOf reports that the thing with a name was, for example, "removed".
func DoneOf(what, name string) Done { return Done{"Done", what, name} }

func (d Done) Render(p *Page) { p.Line("%s %s", d.What, d.Name) }

// Error is the document that a failed command writes to stderr.
type Error struct {
	Kind      string `json:"kind"`
	Code      string `json:"code"`
	Message   string `json:"message"`
	Hint      string `json:"hint"`
	Outcome   string `json:"outcome"` // definite or unknown
	Retryable bool   `json:"retryable"`
}

// ErrorOf describes a failure.
func ErrorOf(p *fail.Problem) Error {
	return Error{
		Kind: "Error", Code: p.Code, Message: p.Message, Hint: p.Hint, Outcome: p.Outcome, Retryable: p.Retryable,
	}
}

// count formats a number for people.
func count[T int | int64 | uint64 | float64](n T) string { return human.Count(int64(n)) }
