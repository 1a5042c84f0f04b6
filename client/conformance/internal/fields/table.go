// Package fields reads the table of everything that a node sends to a client, and finds its fields in messages.
package fields

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// Page is the path of the table in the repository.
const Page = "docs/reference/node-fields.md"

// Row names fields of one message that clients treat alike.
type Row struct {
	Message string
	Fields  []string
	Checked bool // clients verify or bound the values
}

// Has reports whether the row lists a field.
func (r *Row) Has(f Field) bool {
	return r.Message == f.Message && (slices.Contains(r.Fields, f.Name) || slices.Contains(r.Fields, "*"))
}

func (r *Row) String() string { return r.Message + " " + strings.Join(r.Fields, ",") }

// Table has the rows in the order of the page.
type Table []*Row

// Has reports whether a row lists a field.
func (t Table) Has(f Field) bool {
	return slices.ContainsFunc(t, func(r *Row) bool { return r.Has(f) })
}

// ReadTable reads the table from its page.
func ReadTable(path string) (Table, error) {
	page, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	_, text, found := strings.Cut(string(page), "\n|---|---|---|---|\n")
	if !found {
		return nil, fmt.Errorf("%s has no table with four columns", path)
	}
	text, _, _ = strings.Cut(text, "\n\n")
	var table Table
	var messages []string
	for line := range strings.Lines(text) {
		cells := strings.Split(strings.ReplaceAll(line, "`", ""), "|")
		if len(cells) != 6 || strings.TrimSpace(cells[4]) == "" ||
			!slices.Contains([]string{" Verified ", " Bounded ", " Believed "}, cells[3]) {
			return nil, fmt.Errorf("%s: this row lacks its kind of trust or its explanation: %s", path, line)
		}
		if named := strings.Fields(cells[1]); len(named) > 0 {
			messages = named
		}
		for _, message := range messages {
			table = append(table, &Row{message, strings.Fields(cells[2]), cells[3] != " Believed "})
		}
	}
	return table, nil
}
