package console

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/sealmq/sealmq/web/page"
)

// The tones of notices, which are classes of the style sheet.
const (
	good    = "good"
	warning = "warning"
	problem = "problem"
	pending = "note" // the result is not known yet
)

// A notice tells the result of an action on the page that follows it. Without a text, it only restores a form.
type notice struct {
	tone       string // good if it is empty
	Text, Hint string
	Warnings   []string
	Command    string
	Secrets    []string // invitations

	form form // of the action, unless that has worked
}

// Tone returns the class of the notice.
func (n *notice) Tone() string {
	if n.tone == "" && len(n.Warnings) > 0 {
		return warning
	}
	return cmp.Or(n.tone, good)
}

// IsUrgent reports whether the notice tells of a failure that no field shows.
func (n *notice) IsUrgent() bool { return n.tone == problem && n.form.Mistake == nil }

// done returns the result of an action that is a single request.
func done(text string, err error) (*notice, error) {
	if err != nil {
		return nil, err
	}
	return &notice{Text: text}, nil
}

// A noChange is the reason why an action has nothing to do. It is shown as a warning.
type noChange string

func (n noChange) Error() string { return string(n) }

func unchanged(format string, args ...any) error { return noChange(fmt.Sprintf(format, args...)) }

// noticeOf returns the notice of a failure, or nil if the error is not meant for people.
func noticeOf(err error) *notice {
	if reason, ok := errors.AsType[noChange](err); ok {
		return &notice{tone: warning, Text: "Nothing was changed.", Hint: string(reason)}
	}
	if m, ok := errors.AsType[*page.Mistake](err); ok {
		return &notice{tone: problem, Text: "Nothing was changed.", Hint: m.Text}
	}
	e, ok := errors.AsType[*page.Error](explain(err))
	switch {
	case !ok:
		return nil
	case e.Status == http.StatusNotFound:
		return &notice{tone: warning, Text: e.Error(), Hint: e.Hint}
	}
	return &notice{tone: problem, Text: e.Error(), Hint: e.Hint}
}

// noticeField carries the id of a notice. The text itself is never in a URL, where anybody could forge it.
var noticeField = page.Match("done", 26, `[A-Z2-7]+`, "the id of a notice")

// noticeLife outlasts the time in which a repeated form leads to the same notice.
const noticeLife = 2 * page.RepeatWithin

// backField has the path and query of the page on which an action began. Its grammar cannot name another site.
var backField = page.Match("back", 768, `(/[a-z0-9_-][a-z0-9._-]*)+(\?[A-Za-z0-9._~%=&+-]*)?`, "a page of the console")

// Here returns the present page as a value of backField. It leaves out a query that is too long.
func (v *visit) Here() string {
	query := url.Values{}
	for name, value := range v.Query() {
		query.Set(name, value)
	}
	if whole := v.Path() + "?" + query.Encode(); len(query) > 0 && len(whole) <= backField.Max {
		return whole
	}
	return v.Path()
}

// Origin returns the path and query of the page from which the person has come, or else the fallback.
func (v *visit) Origin(fallback string) string { return cmp.Or(v.Get(backField.Name), fallback) }

// OriginURL returns the URL of [visit.Origin].
func (v *visit) OriginURL(fallback string) string { return v.Site.Link("") + v.Origin(fallback) }

// From returns the URL of a page that later leads back to the present one. query has names and values by turns.
func (v *visit) From(path string, query ...any) string {
	return v.Site.Link(path, append(query, backField.Name, v.Here())...)
}

// redirectWith sends the browser to a URL whose page shows a notice to this session.
func (v *visit) redirectWith(n *notice, target string) error {
	id := rand.Text()[:26]
	v.console.notices.Put(v.owner(), id, n, noticeLife)
	return v.Redirect(addQuery(target, noticeField.Name, id))
}

func addQuery(target, name, value string) string {
	separator := "?"
	if strings.Contains(target, "?") {
		separator = "&"
	}
	return target + separator + name + "=" + url.QueryEscape(value)
}

// showOutcome shows a notice without the page that would have it. cause says why that page is missing, and may be nil.
func (v *visit) showOutcome(n *notice, cause *page.Error) error {
	status := http.StatusOK
	if cause != nil {
		status = cause.Status
	}
	v.Notice, v.Frame.Title = n, "Result"
	return v.Render(status, "console-outcome", struct {
		*visit
		Cause *page.Error
	}{v, cause})
}
