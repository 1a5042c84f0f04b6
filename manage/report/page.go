package report

import (
	"bytes"
	_ "embed"
	"fmt"
	"html/template"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/human"
)

//go:embed page.html
var pageTemplate string

// Page returns the page of a report that is not saved.
func (r *Report) Page() ([]byte, error) { return (&Saved{Report: *r}).renderPage() }

// renderPage returns the report as one HTML page that loads nothing and runs no script.
func (s *Saved) renderPage() ([]byte, error) {
	t, err := template.New("page").Funcs(template.FuncMap{
		"join": strings.Join, "period": formatPeriod,
		"words": func(id string) string { return strings.ReplaceAll(id, "_", " ") },
		"date":  formatDate,
		"hash":  func() string { return fmt.Sprintf("%x", s.Hash) },
		"file":  s.name,
		"saved": func() bool { return s.Hash != [32]byte{} },
		"count": s.Count,
	}).Parse(pageTemplate)
	if err != nil {
		return nil, err
	}
	var page bytes.Buffer
	err = t.Execute(&page, &s.Report)
	return page.Bytes(), err
}

// Count returns the number of findings with a severity, or of controls with a status.
func (s *Saved) Count(word string) (n int) {
	for _, f := range s.Findings {
		if f.Severity == word {
			n++
		}
	}
	for _, c := range s.Controls {
		if c.Status == word {
			n++
		}
	}
	return n
}

// formatPeriod formats a number of seconds for people, and 0 as "none".
func formatPeriod(seconds int64) string {
	if seconds == 0 {
		return "none"
	}
	return human.Span(seconds)
}

// formatDate formats a time as its date in UTC, and the zero time as a dash.
func formatDate(t Time) string {
	if time.Time(t).IsZero() {
		return "–"
	}
	return time.Time(t).UTC().Format(time.DateOnly)
}
