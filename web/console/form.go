package console

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/web/page"
)

// A form has what somebody has entered, so that a page can show it again.
type form struct {
	action  string
	entered url.Values
	Mistake *page.Mistake // may be nil
}

// Form returns the form of an action, which is empty unless that action has just failed or was cancelled.
func (v *visit) Form(action string) form {
	if v.Notice == nil || v.Notice.form.action != action {
		return form{}
	}
	return v.Notice.form
}

// OwnForm returns the form that has made the present request.
func (v *visit) OwnForm() form { return form{entered: v.Entered(), Mistake: v.mistake} }

// A formField is the dot of the template "field".
type formField struct{ Name, Value, Mistake string }

// Field returns one field of the form.
func (f form) Field(name string) formField {
	return formField{name, f.entered.Get(name), f.Mistake.In(name)}
}

// Ticked reports whether a value was chosen.
func (f form) Ticked(name, value string) bool { return slices.Contains(f.entered[name], value) }

// mistake returns an error about what somebody has entered into a field.
func mistake(field, format string, args ...any) *page.Mistake {
	return &page.Mistake{Field: field, Text: fmt.Sprintf(format, args...)}
}

// blame turns the error of a parser, or the cluster's objection to a value, into a mistake in a field.
func blame(field string, err error) *page.Mistake {
	if m, ok := errors.AsType[*page.Mistake](err); ok {
		return m
	}
	p := fail.Explain(err)
	text := strings.TrimSuffix(strings.TrimPrefix(p.Message, p.Code+": "), ".") + "."
	if p.Hint != "" {
		text += " " + sentence(p.Hint)
	}
	return mistake(field, "%s", text)
}
