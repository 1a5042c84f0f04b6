package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
)

// table returns the feature table in Markdown. It says "yes" only for a feature that a case has passed with.
func (r *runner) table() (string, error) {
	var b strings.Builder
	b.WriteString("| Feature | Id |")
	for _, client := range r.clients {
		b.WriteString(" " + client.Name + " |")
	}
	b.WriteString("\n|---|---|" + strings.Repeat("---|", len(r.clients)) + "\n")
	for _, f := range r.suite.Features {
		fmt.Fprintf(&b, "| %s | `%s` |", f.Title, f.ID)
		for _, client := range r.clients {
			if _, shown := client.shown.Load(f.ID); shown {
				b.WriteString(" yes |")
			} else if slices.Contains(client.Lacks, f.ID) {
				b.WriteString(" **no** |")
			} else {
				return "", fmt.Errorf("%s claims %s, but lacks another feature that each of its cases needs",
					client.Name, f.ID)
			}
		}
		b.WriteString("\n")
	}
	return b.String(), nil
}

var tableInPage = regexp.MustCompile(`(?m)^\| Feature \| Id \|.*\n(\|.*\n)*`)

// compareTable returns an error unless a page has the table. With update, it replaces the page's table instead.
func compareTable(path, table string, update bool) error {
	text, err := os.ReadFile(path)
	switch found := tableInPage.Find(text); {
	case err != nil || string(found) == table:
		return err
	case found == nil:
		return fmt.Errorf("%s has no feature table", path)
	case update:
		return os.WriteFile(path, tableInPage.ReplaceAllLiteral(text, []byte(table)), 0o644)
	}
	return fmt.Errorf("the feature table in %s is outdated: run make conformance UPDATE=1", path)
}
