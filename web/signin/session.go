package signin

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/console"
	"github.com/sealmq/sealmq/web/firewall"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/wire"
)

// The cookies.
const (
	sessionCookie = "session"
	flowCookie    = "provider-" // and the beginning of the flow's state
)

// cookie returns a cookie without a value. With TLS, its prefix keeps other hosts of the domain from setting it.
func (p *Pages) cookie(kind string) *http.Cookie {
	c := &http.Cookie{Name: "__Host-sealmq-" + kind, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if c.Secure = p.URL.Scheme == "https"; !c.Secure {
		c.Name = "sealmq-" + kind + "-" + p.URL.Port() // all ports of localhost share their cookies
	}
	return c
}

// SessionCookie returns the name of the cookie of a session.
func (p *Pages) SessionCookie() string { return p.cookie(sessionCookie).Name }

// setCookie sets a cookie until the browser is closed. An empty value deletes it.
func (p *Pages) setCookie(r *page.Request, kind, value string) {
	c := p.cookie(kind)
	if c.Value = value; value == "" {
		c.MaxAge = -1
	}
	http.SetCookie(r.Writer, c)
}

func (p *Pages) cookieValue(r *page.Request, kind string) string {
	if c, err := r.Cookie(p.cookie(kind).Name); err == nil {
		return c.Value
	}
	return ""
}

// session returns the session of a request, or nil.
func (p *Pages) session(r *page.Request) *session.Session {
	return p.Sessions.Find(p.cookieValue(r, sessionCookie), !console.IsRefresh(r))
}

// ConsoleSession tells the console who makes a request. If nobody is signed in, it answers and returns nil.
func (p *Pages) ConsoleSession(r *page.Request) (*console.Session, error) {
	s := p.session(r)
	if s == nil {
		return nil, p.explain(r, errSignIn)
	}
	c, err := p.Sessions.Use(r.Context(), s, firewall.Address(r.Request))
	if err != nil {
		return nil, p.explain(r, refusedByNodes(err))
	}
	who := p.describe(r, s)
	who.Client, who.Release = c.Client, c.Release
	return who, nil
}

func (p *Pages) describe(r *page.Request, s *session.Session) *console.Session {
	who := &console.Session{
		ID: s.ID, Name: "person/" + s.Name, Role: console.Role(p.Sessions.Standing(s).Role),
		Issuer: p.Issuer.Principal(),
		Links: []page.Link{
			{Text: "Your account", URL: r.Site.Link("/me")},
			{Text: "Sign out", URL: r.Site.Link("/signout"), Post: true},
		},
	}
	if !s.IsRecent(p.Now()) {
		who.SignInAgain = r.Site.Link("/signin")
	}
	return who
}

// signedIn returns the session of a request, and its account as it is now.
func (p *Pages) signedIn(r *page.Request) (*session.Session, *account.Account, error) {
	s := p.session(r)
	if s == nil {
		return nil, nil, errSignIn
	}
	// These pages act as the issuer, so the person's own connection is what has the nodes judge the address.
	c, err := p.Sessions.Use(r.Context(), s, firewall.Address(r.Request))
	if err != nil {
		return nil, nil, refusedByNodes(err)
	}
	c.Release()
	a, err := p.readOrBlank(r, s.Name)
	if err == nil && !p.Sessions.Follow(s, a) {
		p.Sessions.End(s)
		err = errSignIn
	}
	return s, a, err
}

// recentlySignedIn is like signedIn, but also requires that the person has just authenticated.
func (p *Pages) recentlySignedIn(r *page.Request) (*session.Session, *account.Account, error) {
	s, a, err := p.signedIn(r)
	if err == nil && !s.IsRecent(p.Now()) {
		err = errSignIn
	}
	return s, a, err
}

// admission is a sign-in whose proof has been checked against the account as it was read.
type admission struct {
	account *account.Account
	event   wire.AccountEvent
	method  wire.SignInMethods
	proved  time.Time
	// apply checks the proof against the account as it is when it is written, and notes what must not be used again.
	apply func(*account.Account) error
}

// admit records a sign-in and starts its session. It connects first, so that a sign-in which the nodes refuse uses no
// code or invitation up, and does not appear in the audit log as a success.
func (p *Pages) admit(r *page.Request, in admission) error {
	if in.account.Blocked {
		return p.refuse(in.account.Name, account.ErrBlocked)
	}
	from := firewall.Address(r.Request)
	c, err := p.Sessions.Connect(r.Context(), in.account, from)
	if err != nil {
		return refusal{refusedByNodes(err), in.account.Name}
	}
	defer c.Release()
	a, err := p.Accounts.Update(r.Context(), account.Change{
		Name: in.account.Name, ID: in.account.ID, Event: in.event, Method: in.method,
		Apply: func(a *account.Account) error {
			a.Credentials.Note(account.SignIn{At: p.Now(), From: from, Method: in.method})
			return in.apply(a)
		},
	})
	if err != nil {
		return err
	}
	r.RememberAnswer()
	p.Sessions.End(p.session(r))
	token, err := p.Sessions.Begin(a, c, in.method, in.proved)
	if err == nil {
		p.setCookie(r, sessionCookie, token)
	}
	return err
}

// refusedByNodes explains why the nodes do not accept the connection of a person. It leaves other errors unchanged.
func refusedByNodes(err error) error {
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == client.CodeUnauthenticated {
		return &page.Error{Status: http.StatusForbidden, Title: "The cluster does not admit you",
			Text: "A node says: " + e.Detail,
			Hint: "If your account is limited to some addresses, connect from one of them. Otherwise ask an operator."}
	}
	return err
}

// signInForm is what the page "signin" shows.
type signInForm struct {
	Next, Name, Problem string
	SignedOut           bool
	Pending             bool // Next asks to confirm a step
	Again               bool // Name is signed in, and has to authenticate again
	// The ways that are offered.
	Passkey, Password, Provider bool
}

// showSignIn leads somebody who has signed in meanwhile, as in another tab, to the page that was asked for.
func (p *Pages) showSignIn(r *page.Request) error {
	next, insists := r.Get("next"), r.Get("again") != "" || r.Get("problem") != ""
	if s := p.session(r); s != nil && !insists && (s.IsRecent(p.Now()) || !isProtectedStep(next)) {
		return p.goTo(r, next)
	}
	var failed failedTry
	if _, err := p.tickets.Open(failedTryPurpose, r.Get("problem"), &failed); err != nil {
		return p.renderSignIn(r, http.StatusOK, signInForm{SignedOut: r.Get("done") == "out"})
	}
	if failed.RetryAfter > 0 {
		r.Writer.Header().Set("Retry-After", strconv.Itoa(failed.RetryAfter))
	}
	return p.renderSignIn(r, failed.Status, signInForm{Name: failed.Name, Problem: failed.Problem})
}

// A failedTry is a sign-in with a password that has failed. The browser carries it to the sign-in page in a ticket, so
// that nobody can forge its text, and a reload does not send the password again.
type failedTry struct {
	Status, RetryAfter int
	Name, Problem      string
}

const failedTryPurpose = "failed try"

func (p *Pages) returnToSignIn(r *page.Request, failed failedTry) error {
	failed.Name = r.Get("name")
	return p.goTo(r, r.Site.Link("/signin", "next", r.Get("next"), "problem", p.tickets.Seal(failedTryPurpose, failed)))
}

func (p *Pages) renderSignIn(r *page.Request, status int, f signInForm) error {
	title, offered := "Sign in", p.Methods
	if s := p.session(r); s != nil {
		title, f.Again, f.Name = "Confirm that it is you", true, s.Name
		offered &= p.Sessions.Standing(s).Methods
	}
	f.Next, f.Passkey = r.Get("next"), offered&wire.MethodPasskey != 0
	f.Pending = isProtectedStep(f.Next)
	f.Password, f.Provider = offered&wire.MethodPassword != 0, offered&wire.MethodProvider != 0
	return render(r, status, "signin", title, f)
}

func (p *Pages) signOut(r *page.Request) error {
	p.Sessions.End(p.session(r))
	p.setCookie(r, sessionCookie, "")
	return p.goTo(r, "/signin?done=out")
}
