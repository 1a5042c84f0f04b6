package console

import (
	"encoding/hex"
	"fmt"
	"html/template"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
)

// funcs are the functions of the templates. None of them returns markup.
var funcs = template.FuncMap{
	"count":    func(n any) string { return human.Count(integer(n)) },
	"bytes":    func(n any) string { return human.Bytes(integer(n)) },
	"millis":   func(n any) string { return human.Span(integer(n) / 1000) },
	"seconds":  func(n any) string { return human.Span(integer(n)) },
	"percent":  func(part, all uint64) int { return int(100 * float64(part) / float64(all)) },
	"span":     func(d time.Duration) string { return human.Span(int64(d.Seconds())) },
	"words":    wordsFrom(nil),
	"trouble":  wordsFrom(troubleWords),
	"reason":   wordsFrom(reasonWords),
	"utc":      func(t time.Time) string { return t.UTC().Format(time.DateTime) },
	"list":     func(items ...any) []any { return items },
	"relative": relative,
	"hex":      func(id [16]byte) string { return hex.EncodeToString(id[:]) },
	"merged":   merged,
	"plural":   plural,
	"join":     strings.Join,
	"sentence": sentence,
	"visible":  visible,
}

func integer(n any) int64 { return reflect.ValueOf(n).Convert(reflect.TypeFor[int64]()).Int() }

// plural returns a number with its noun, such as "1 node" or "3 nodes".
func plural(n any, noun string) string {
	switch {
	case integer(n) == 1:
	case strings.HasSuffix(noun, "x"):
		noun += "es"
	default:
		noun += "s"
	}
	return human.Count(integer(n)) + " " + noun
}

func relative(t time.Time) string {
	switch seconds := int64(time.Since(t).Seconds()); {
	case seconds < 0:
		return "in " + human.Span(-seconds)
	case seconds < 5:
		return "just now"
	default:
		return human.Span(seconds) + " ago"
	}
}

// sentence capitalises a text that does not begin with a name.
func sentence(text string) string {
	_, size := utf8.DecodeRuneInString(text)
	return strings.ToUpper(text[:size]) + text[size:]
}

// merged joins the findings that differ only in their subjects, and puts the most severe first.
func merged(findings []api.Finding) (all []api.Finding) {
	for _, severity := range []doctor.Severity{doctor.Problem, doctor.Warning, doctor.Note} {
		for _, f := range findings {
			if f.Severity != string(severity) {
				continue
			}
			alike := func(g api.Finding) bool { return g.ID == f.ID && g.Evidence == f.Evidence && g.Next == f.Next }
			if i := slices.IndexFunc(all, alike); i >= 0 {
				all[i].Subject += ", " + f.Subject
			} else {
				all = append(all, f)
			}
		}
	}
	return all
}

// visible spells out the characters with which a text could hide or reorder what a reader sees.
func visible(text string) string {
	var b strings.Builder
	for _, r := range strings.ReplaceAll(text, "\r\n", "\n") {
		if r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// beginning returns up to limit bytes of a body as text. ok is false if the body is not text.
func beginning(body []byte, limit int) (text string, ok bool) {
	if !utf8.Valid(body) || strings.ContainsRune(string(body), 0) {
		return "", false
	}
	return strings.ToValidUTF8(string(body[:min(len(body), limit)]), ""), true
}
