package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
)

// A visit is one request of a session. The data of every template embeds it.
type visit struct {
	*page.Request
	*Session
	Notice *notice // the result of the action that has led here, or nil
	Outage *health // nil unless the request has learnt that the cluster does not store messages

	mistake  *page.Mistake // in the form that has made the request, or nil
	console  *Console
	ctx      context.Context
	warnings []string          // of the action that is running
	started  []<-chan struct{} // of the scans that use the session's client

	waitUntil time.Time // for those scans
}

// pageSize is the number of rows in a list.
const pageSize = 50

// env is the environment of operations, which have no terminal to talk to here.
var env = ops.Env{Timeout: readWithin, Say: func(string, ...any) {}, Step: func(string, ...any) {}}

func (v *visit) admin() *admin.Client { return admin.New(v.Client) }

// warn adds a warning to the notice of the running action.
func (v *visit) warn(format string, args ...any) {
	v.warnings = append(v.warnings, strings.TrimPrefix(fmt.Sprintf(format, args...), "warning: "))
}

// access returns the operations that the command line uses too.
func (v *visit) access() ops.Access {
	return ops.Access{
		Client: v.Client, Say: v.warn, Alert: func(text string) { v.warn("%s", text) },
		Leave:  v.warnOfUnfinished,
		Issued: func() map[string]time.Time { return nil },
	}
}

// warnOfUnfinished shows a part of an action that is not done, with its next step. part may be nil.
func (v *visit) warnOfUnfinished(part error) {
	switch {
	case part == nil:
	case errors.As(part, new(ops.UnknownName)): // Its next step is a flag of the command line.
		v.warn("warning: %v", part)
	default:
		v.warn("warning: %v; %s", part, fail.Explain(part).Hint)
	}
}

func (v *visit) show(template, title string, data any) error {
	v.Frame.Title = title
	status := http.StatusOK
	if v.mistake != nil {
		status = http.StatusBadRequest
	}
	return v.Render(status, "console-"+template, data)
}

// end releases the session, once the scans that the visit has started are over.
func (v *visit) end() {
	if v.Release == nil {
		return
	}
	if len(v.started) == 0 {
		v.Release()
		return
	}
	go func() {
		for _, done := range v.started {
			<-done
		}
		v.Release()
	}()
}

// Query returns the fields in the query of the present page, except for some.
func (v *visit) Query(without ...string) map[string]string {
	fields := map[string]string{}
	for name := range v.URL.Query() {
		if v.Get(name) != "" && name != noticeField.Name && !slices.Contains(without, name) {
			fields[name] = v.Get(name)
		}
	}
	return fields
}

// With returns the URL of the present page with another value of one field, and without some others.
func (v *visit) With(name string, value any, without ...string) string {
	query := []any{name, value}
	for other, value := range v.Query(append(without, name)...) {
		query = append(query, other, value)
	}
	return v.Site.Link(v.Path(), query...)
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_.,:/=@+-]+$`)

// Command returns a command line of sealmq for a POSIX shell.
func (v *visit) Command(args ...string) string {
	words := slices.Concat([]string{"sealmq"}, v.Flags, args)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// explain converts an error of the client or of an operation for the error page.
func explain(err error) error {
	if e, ok := errors.AsType[*page.Error](err); ok {
		return e
	}
	if m, ok := errors.AsType[*page.Mistake](err); ok {
		return &page.Error{Status: http.StatusBadRequest, Title: "This is not valid", Text: m.Text}
	}
	_, remote := errors.AsType[*client.Error](err)
	if _, known := errors.AsType[*fail.Error](err); !remote && !known && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	p := fail.Explain(err)
	e := &page.Error{Text: strings.TrimPrefix(p.Message, p.Code+": "), Hint: p.Hint}
	switch p.Exit {
	case fail.ExitUsage:
		e.Status, e.Title = http.StatusBadRequest, "This is not valid"
	case fail.ExitNotFound:
		e.Status, e.Title = http.StatusNotFound, "Not found"
	case fail.ExitDenied:
		e.Status, e.Title = http.StatusForbidden, "The cluster has refused this"
	case fail.ExitUnreachable:
		e.Status, e.Title = http.StatusServiceUnavailable, "The cluster is not available"
		if errors.Is(err, client.CodePaused) || errors.Is(err, client.CodeFull) {
			e.Title = "This is not accepted at the moment"
		}
	case fail.ExitUnknown:
		e.Status, e.Title = http.StatusGatewayTimeout, "It is not known whether this has worked"
	default:
		e.Status, e.Title = http.StatusConflict, "This has not worked"
	}
	return e
}
