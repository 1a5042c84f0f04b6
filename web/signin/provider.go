package signin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/provider"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/wire"
)

// trip is what the browser keeps in a cookie while it visits the provider. The cookie has a ticket with the trip, and
// then the destination in the clear, so that the destination outlasts the ticket and this process.
type trip struct {
	provider.Flow
	Invitation string
	Confirms   bool // the person is signed in, and needs a more recent sign-in
}

// tripCookie returns the kind of the cookie of one trip, so that each tab of a browser can make its own.
func tripCookie(state string) string { return flowCookie + state[:min(len(state), 8)] }

// tripCookieBytes limits the cookies of all unfinished trips, because proxies refuse long headers.
const tripCookieBytes = 4 << 10

// keepTrip sets the cookie of a trip, and deletes the oldest ones for which there is no room.
func (p *Pages) keepTrip(r *page.Request, t trip) {
	c := p.cookie(tripCookie(t.State))
	c.Value = p.tickets.Seal("provider", t) + strings.ReplaceAll(r.Get("next"), ";", "%3B")
	c.MaxAge = int(session.Life.Seconds())
	http.SetCookie(r.Writer, c)
	size := len(c.Value)
	for _, other := range slices.Backward(r.Cookies()) { // Browsers send the oldest first.
		_, state, _ := strings.Cut(other.Name, flowCookie)
		if other.Name != p.cookie(tripCookie(state)).Name {
			continue
		}
		size += len(other.Value)
		if size > tripCookieBytes {
			p.setCookie(r, tripCookie(state), "")
		}
	}
}

// resumeTrip returns the ticket in the cookie of a trip, and puts its destination into the request's field next.
func (p *Pages) resumeTrip(r *page.Request, cookie string) (ticket string) {
	ticket, path, found := strings.Cut(p.cookieValue(r, cookie), "/")
	if next := "/" + path; found && len(next) <= nextField.Max && nextField.Valid(next) {
		r.Values.Set("next", next)
	}
	return ticket
}

// isProtectedStep reports whether a path may need a recent sign-in. Asking for one at once saves a second trip.
func isProtectedStep(path string) bool {
	prefixes := []string{"/do/", "/me/", "/new/", login.PagePath + "?"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

// leaveForProvider answers with a page that refreshes to it. The Content-Security-Policy would apply to a redirect,
// and to all of the provider's own redirects, whose targets are unknown here.
func (p *Pages) leaveForProvider(r *page.Request) error {
	var t trip
	if code := r.Get("invitation"); code != "" {
		o, err := p.invited(r, code)
		if err != nil {
			return err
		}
		t.Invitation = o.Invitation
	}
	t.Confirms = t.Invitation == "" && p.session(r) != nil
	target, flow, err := p.Provider.Begin(t.Confirms || isProtectedStep(r.Get("next")))
	if err != nil {
		return err
	}
	t.Flow = flow
	p.keepTrip(r, t)
	r.Writer.Header().Set("Refresh", "0; url="+target)
	return render(r, http.StatusOK, "provider", "Continue to "+p.ProviderName, target)
}

func (p *Pages) returnFromProvider(r *page.Request) error {
	cookie := tripCookie(r.Get("state"))
	ticket := p.resumeTrip(r, cookie)
	if r.Get("error") != "" || r.Get("code") == "" { // Some providers omit the state from an error.
		answer := provider.DescribeError(r.Get("error"), r.Get("error_description"))
		return p.refuse("", fmt.Errorf("%w: the browser has returned with %s", provider.ErrRefused, answer))
	}
	var t trip
	opened, err := p.tickets.Open("provider", ticket, &t)
	if err != nil {
		return p.refuse("", fmt.Errorf("%w: its cookie is missing, has expired, or is from another process", err))
	}
	subject, proved, err := p.Provider.Finish(r.Context(), t.Flow, r.Get("state"), r.Get("code"))
	if err != nil {
		return p.refuse("", err)
	}
	p.setCookie(r, cookie, "")
	if err := p.tickets.Spend(opened); err != nil {
		return p.refuse("", err)
	}
	switch age := p.Now().Sub(proved); {
	case t.Confirms && proved.IsZero():
		return p.refuse("", errNoAuthTime)
	case t.Confirms && age >= session.Recent:
		return p.refuse("", fmt.Errorf("%w: auth_time is %.0f s old", provider.ErrNotAskedAgain, age.Seconds()))
	}
	in := admission{event: wire.EventSignIn, method: wire.MethodProvider, proved: proved}
	in.apply = func(a *account.Account) error {
		a.Credentials.Provider = &subject // it is the same if the account is not new: its id would have changed
		return nil
	}
	in.account, err = p.subjects.Find(r.Context(), subject)
	unlinked := errors.Is(err, account.ErrNotFound)
	switch {
	case err != nil && !unlinked:
		return err
	case t.Invitation != "" && unlinked:
		o, err := p.invited(r, t.Invitation)
		if err != nil {
			return err
		}
		return p.enrol(r, o, in)
	case t.Invitation != "":
		return errLinked
	case unlinked:
		return p.refuse("", errUnlinked)
	}
	if err := p.admit(r, in); err != nil {
		return err
	}
	return p.goTo(r, r.Get("next"))
}
