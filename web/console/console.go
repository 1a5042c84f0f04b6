// Package console has the pages on which people watch and operate a cluster. "sealmq console" serves them with [Local],
// and sealmq-web serves them to a team.
//
// The console is a client, and decides no permission. Every request is made with the client of the person who asked, so
// the nodes decide, and write the audit log. A [Role] only selects what is offered.
//
// Scans whose cost grows with the cluster are shared between all sessions; see [shared]. A page shows their results
// only after the nodes have answered a request of its own session, so whoever has lost access sees nothing.
package console

import (
	"context"
	"embed"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/report"
	"github.com/sealmq/sealmq/web/page"
)

//go:embed templates assets
var files embed.FS

// A Console has the state that all sessions share.
type Console struct {
	session func(*page.Request) (*Session, error)

	notices page.Memory[*notice]
	shown   page.Memory[*client.Message] // by digest, and without their bodies; see [answer]
	names   shared[map[[16]byte]string]
	lists   *sharedLists
	reports map[Role]*shared[*report.Report] // a viewer cannot make all checks
}

// New returns a console that calls session once for each request. If session returns nil, it must either have answered
// the request or return an error.
func New(session func(*page.Request) (*Session, error)) *Console {
	c := &Console{session: session, lists: newSharedLists()}
	c.names.rest = restOfRequested
	c.reports = map[Role]*shared[*report.Report]{Operator: {rest: restOfRequested}, Viewer: {rest: restOfRequested}}
	return c
}

// Part returns the console's routes, templates and assets.
func (c *Console) Part() page.Part {
	routes := slices.Concat(c.clusterRoutes(), c.mailboxRoutes(), c.accessRoutes(), c.auditRoutes(), c.reportRoutes(),
		c.inboxRoutes(), c.connectionRoutes())
	for _, a := range slices.Concat(mailboxActions, accessActions, backupActions) {
		routes = append(routes, c.actionRoutes(a)...)
	}
	return page.Part{Routes: routes, Files: files, Funcs: funcs}
}

// IsRefresh reports whether a page has made the request to refresh itself. It is no sign that somebody is there.
func IsRefresh(r *page.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Sealmq-Refresh") != ""
}

// get returns the route of a page for those who have a right.
func (c *Console) get(path string, need right, show func(*visit) error, fields ...page.Field) page.Route {
	return c.route(page.Get(path, nil, append(slices.Clip(fields), noticeField)...), need, readWithin, show)
}

// The time limits of a page and of an action.
const (
	readWithin = 15 * time.Second
	actWithin  = 2 * time.Minute
)

// route completes a route with its handler. serve also gets the requests with a mistake in a typed field, so it must
// look at [visit.mistake] if the route has such a field.
func (c *Console) route(r page.Route, need right, within time.Duration, serve func(*visit) error) page.Route {
	handle := func(r *page.Request, m *page.Mistake) error {
		s, err := c.session(r)
		if s == nil {
			return err
		}
		ctx, cancel := context.WithTimeout(r.Context(), within)
		defer cancel()
		v := &visit{Request: r, Session: s, console: c, ctx: ctx, mistake: m}
		defer v.end()
		return v.answerWith(need, serve)
	}
	r.Handle = func(r *page.Request) error { return handle(r, nil) }
	return r.WithCorrection(handle)
}

// answerWith calls serve if the session has a right. If the page fails, the result of an action is still shown.
func (v *visit) answerWith(need right, serve func(*visit) error) error {
	v.Frame = Frame(v.Request, v.Session, "")
	v.Notice, _ = v.console.notices.Get(v.owner(), v.Get(noticeField.Name))
	err := v.needRight(need)
	if err == nil {
		err = explain(serve(v))
	}
	if e, ok := errors.AsType[*page.Error](err); ok && v.Notice != nil && v.Notice.Text != "" {
		return v.showOutcome(v.Notice, e)
	}
	return err
}

func (v *visit) needRight(need right) error {
	switch {
	case v.has(need):
		return nil
	case need == useInbox:
		return &page.Error{Status: http.StatusForbidden, Title: "There is no inbox here",
			Text: "Only the owner of a mailbox can read it, and " + v.Name + " owns none.",
			Hint: "Run this with the owner's credentials file: sealmq --context SERVICE_FILE console"}
	}
	return &page.Error{Status: http.StatusForbidden, Title: "You are not allowed to do this",
		Text: v.Name + " lacks the permission. Nothing was changed.", Hint: "Ask an operator."}
}
