package console

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

// An action changes the cluster. GET /do/NAME shows what it would do, and POST /do/NAME does it.
type action struct {
	name   string
	need   right
	fields []page.Field
	home   func(*visit) string // the path of the page that has its form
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

	Danger   string // a warning that it takes the person's own access away
	farewell string // the text of the result, if the action ends this session

	// run returns what has happened.
	run func(context.Context) (*notice, error)
}

// confirmField has the value yes, or [plan.Type].
var confirmField = page.Match("confirm", 255, `[A-Za-z0-9 ._-]+`, "a name").Typed()

// cancelField leads back to the form, with what was entered.
var cancelField = page.Enum("cancel", "yes")

func (c *Console) actionRoutes(a action) []page.Route {
	path := "/do/" + a.name
	a.fields = append(slices.Clip(a.fields), backField)
	return []page.Route{
		c.get(path, a.need, a.ask, append(slices.Clip(a.fields), cancelField)...),
		c.route(page.Post(path, nil, append(slices.Clip(a.fields), confirmField)...), a.need, actWithin, a.do),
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
	if v.mistake != nil && v.mistake.Field != confirmField.Name {
		return nil, a.finish(v, nil, v.mistake)
	}
	if err := v.needQuorum(); err != nil {
		return nil, a.finish(v, nil, err)
	}
	p, err := a.plan(v)
	if err != nil {
		return nil, a.finish(v, nil, err)
	}
	if (p.Recent || p.Destroy) && v.SignInAgain != "" {
		return nil, v.Redirect(addQuery(v.SignInAgain, "next", v.Destination(v.Path())))
	}
	return p, nil
}

func (a action) ask(v *visit) error {
	if v.Get(cancelField.Name) != "" {
		return v.redirectWith(&notice{form: form{action: a.name, entered: v.Entered()}}, v.OriginURL(a.home(v)))
	}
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
		Confirmation  form
	}{
		v, p, v.Command(p.Args...), v.Site.Link("/do/" + a.name), a.question(v, cancelField.Name, "yes"),
		a.arguments(v), v.Form(a.name),
	})
}

func (a action) do(v *visit) error {
	p, err := a.prepare(v)
	if p == nil {
		return err
	}
	switch typed := strings.TrimSpace(v.Entered().Get(confirmField.Name)); {
	case (p.Asks || p.Destroy) && typed == "":
		return v.Redirect(a.question(v))
	case p.Type != "" && typed != p.Type, v.mistake != nil:
		wrong := mistake(confirmField.Name, "This is another name. Nothing was changed.")
		return v.redirectWith(&notice{form: form{a.name, v.Entered(), wrong}}, a.question(v))
	}
	v.RememberAnswer()
	n, err := p.carryOut(v)
	v.console.lists.expire()
	if err != nil {
		return a.finish(v, n, err)
	}
	n.Command = v.Command(p.Args...)
	if p.farewell != "" {
		n.Warnings = append(v.warnings, p.Danger)
		v.Frame.Nav, v.Frame.User = nil, ""
		return v.showOutcome(n, nil)
	}
	return a.finish(v, n, nil)
}

// carryOut runs a plan, and gives up if the cluster loses its quorum.
func (p *plan) carryOut(v *visit) (*notice, error) {
	// Closing the browser's tab must not leave the action half done.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.ctx), actWithin)
	defer cancel()
	var watching sync.WaitGroup
	var lost bool
	watching.Go(func() {
		lost = v.watchQuorum(ctx)
		cancel()
	})
	n, err := p.run(ctx)
	cancel()
	watching.Wait()
	switch {
	case p.farewell != "" && wasCutOff(err):
		return &notice{Text: p.farewell}, nil
	case err != nil && lost:
		return n, errQuorumLost
	}
	return n, err
}

// wasCutOff reports whether the answer to a request was lost, and the nodes have refused the client ever since.
func wasCutOff(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Outcome == wire.Unknown &&
		(e.Code == client.CodeUnauthenticated || e.Code == client.CodePermissionDenied)
}

// finish returns to the page on which the action began, with a notice. If there is an error, n is nil or says what was
// done before it.
func (a action) finish(v *visit, n *notice, err error) error {
	if err != nil {
		failure := noticeOf(err)
		if failure == nil {
			return err
		}
		if n != nil {
			failure.Hint += "\n" + n.Text
		}
		n = failure
		n.form = form{action: a.name, entered: v.Entered()}
	}
	path, _, _ := strings.Cut(v.Origin(a.home(v)), "?")
	if m, ok := errors.AsType[*page.Mistake](err); ok && path == a.home(v) {
		n.form.Mistake, n.Hint = m, "Correct the marked field."
	}
	n.Warnings = v.warnings
	return v.redirectWith(n, v.OriginURL(a.home(v)))
}

// invalid returns an error about a request that no field can correct.
func invalid(format string, args ...any) error {
	return &fail.Error{Exit: fail.ExitUsage, Message: fmt.Sprintf(format, args...)}
}
