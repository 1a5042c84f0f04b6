package console

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/web/page"
)

// An action changes the cluster. GET /do/NAME shows what it would do, and POST /do/NAME does it.
type action struct {
	name   string
	need   right
	fields []page.Field
	back   func(*visit) string // the path of the page that has its form
	// plan describes what the action would do with the visit's fields. It changes nothing.
	plan func(*visit) (*plan, error)
}

// A plan is an action with its arguments.
type plan struct {
	Verb    string // the text of the button
	Object  string // follows the verb in the title
	Effects []string
	Args    []string // of the command line that does the same

	Asks    bool   // it is shown and must be confirmed
	Destroy bool   // it cannot be undone, or takes access away; this implies Asks and Recent
	Recent  bool   // it needs a recent sign-in
	Type    string // if it is set, it must be typed to confirm

	// run returns what has happened.
	run func(context.Context) (*notice, error)
}

// confirmField has the value yes, or [plan.Type].
var confirmField = page.Match("confirm", 255, `[A-Za-z0-9 ._-]+`, "a name")

func (c *Console) actionRoutes(a action) []page.Route {
	path := "/do/" + a.name
	return []page.Route{
		c.get(path, a.need, a.ask, a.fields...),
		page.Post(path, c.handler(a.need, actWithin, a.do), append(slices.Clip(a.fields), confirmField)...),
	}
}

func to(path string) func(*visit) string { return func(*visit) string { return path } }

// question returns the URL of the page that asks for confirmation.
func (a action) question(v *visit, more ...any) string {
	for name, values := range a.arguments(v) {
		for _, value := range values {
			more = append(more, name, value)
		}
	}
	return v.Site.Link("/do/"+a.name, more...)
}

func (a action) arguments(v *visit) url.Values {
	values := url.Values{}
	for _, f := range a.fields {
		if v.Values.Has(f.Name) {
			values[f.Name] = v.Values[f.Name]
		}
	}
	return values
}

// prepare returns the plan, or nil if it has answered the request.
func (a action) prepare(v *visit) (*plan, error) {
	p, err := a.plan(v)
	if err != nil {
		return nil, a.finish(v, nil, err)
	}
	if (p.Recent || p.Destroy) && v.SignInAgain != "" {
		separator := "?"
		if strings.Contains(v.SignInAgain, "?") {
			separator = "&"
		}
		return nil, v.Redirect(v.SignInAgain + separator + "next=" + url.QueryEscape(v.Destination(v.Path())))
	}
	return p, nil
}

func (a action) ask(v *visit) error {
	p, err := a.prepare(v)
	if p == nil {
		return err
	}
	return v.show("confirm", p.Verb+" "+p.Object, struct {
		*visit
		Plan          *plan
		Line          string
		Target, Leave string
		Arguments     url.Values
	}{v, p, v.Command(p.Args...), v.Site.Link("/do/" + a.name), v.Site.Link(a.back(v)), a.arguments(v)})
}

func (a action) do(v *visit) error {
	p, err := a.prepare(v)
	if p == nil {
		return err
	}
	switch typed := strings.TrimSpace(v.Get(confirmField.Name)); {
	case (p.Asks || p.Destroy) && typed == "":
		return v.Redirect(a.question(v))
	case p.Type != "" && typed != p.Type:
		n := &notice{Failed: true, Text: "You have typed another name. Nothing was changed."}
		return v.Redirect(a.question(v, noticeField.Name, v.console.notices.put(n, v.Name)))
	}
	// Closing the browser's tab must not leave the action half done.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.ctx), actWithin)
	defer cancel()
	n, err := p.run(ctx)
	v.console.lists.expire()
	if err == nil {
		n.Command = v.Command(p.Args...)
	}
	return a.finish(v, n, err)
}

// finish returns to the page of the action's form, with a notice.
func (a action) finish(v *visit, n *notice, err error) error {
	if err != nil {
		e, ok := errors.AsType[*page.Error](explain(err))
		if !ok {
			return err
		}
		if n != nil { // what was done before the failure
			e.Hint += "\n" + n.Text
		}
		n = &notice{Failed: true, Text: e.Error(), Hint: e.Hint, typed: v.Values}
	}
	n.Warnings = v.warnings
	return v.Redirect(v.Site.Link(a.back(v), noticeField.Name, v.console.notices.put(n, v.Name)))
}

// done returns the result of an action that is a single request.
func done(text string, err error) (*notice, error) {
	if err != nil {
		return nil, err
	}
	return &notice{Text: text}, nil
}

// invalid returns an error about what the user has entered.
func invalid(format string, args ...any) error {
	return &fail.Error{Exit: fail.ExitUsage, Message: fmt.Sprintf(format, args...)}
}
