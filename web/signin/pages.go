// Package signin has the pages on which people accept an invitation, sign in, manage their credentials and authorize
// their command line. It tells the console who is signed in.
//
// A visitor who has proved nothing leaves no state behind except a counted and logged failure, causes no audit event,
// and cannot tell an account that exists from one that does not.
package signin

import (
	"embed"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/issuer"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/passkey"
	"github.com/sealmq/sealmq/web/password"
	"github.com/sealmq/sealmq/web/provider"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/web/ticket"
	"github.com/sealmq/sealmq/wire"
)

//go:embed templates assets
var files embed.FS

// CallbackPath is where a provider sends the browser back to.
const CallbackPath = "/oidc/callback"

// Config has what the pages work with.
type Config struct {
	URL          *url.URL
	Methods      wire.SignInMethods // that people may use
	Provider     *provider.Provider // nil unless Methods has it
	ProviderName string

	Issuer   *issuer.Issuer
	Accounts *account.Store
	Sessions *session.Store
	Hasher   *password.Hasher
	Delays   *password.Delays

	Log *slog.Logger
	Now func() time.Time
}

// Pages are the pages of one site.
type Pages struct {
	Config
	// Refused counts failed sign-ins. Its reader subtracts what it has reported.
	Refused atomic.Int64

	party    *passkey.Party
	tickets  *ticket.Office
	subjects *account.Subjects
	log      *throttle.Log
}

// New returns the pages.
func New(c Config) (*Pages, error) {
	party, err := passkey.New(c.URL, c.Accounts.Key)
	return &Pages{
		Config: c, party: party, tickets: ticket.NewOffice(c.Now), subjects: account.NewSubjects(c.Accounts),
		log: throttle.New(c.Log, time.Minute),
	}, err
}

// maxDestination has room for the longest form of the console. It leaves room for a ticket in the cookie of a [trip].
const maxDestination = 3 << 10

// No field is free text, so the firewall's rules never see a name, a password or a code.
var (
	nextField = page.Match("next", maxDestination, `/[A-Za-z0-9._~%!$&'()*+,;=:@/?-]*`, "a path of this site")
	keyField  = page.Match("key", 43, `[A-Za-z0-9_-]{43}`, "complete, as sealmq login has printed it").Required()

	credentialField = page.Match("credential", 43, `[A-Za-z0-9_-]+`, "one of your credentials").Required()

	nameField       = page.Secret("name", 256) // people also type their password into it
	passwordField   = page.Secret("password", password.MaxBytes).Required().Typed()
	codeField       = page.Secret("code", 64).Required()
	invitationField = page.Secret("invitation", 512)
	ticketField     = page.Secret("ticket", 4<<10).Required()
	responseField   = page.Secret("response", 32<<10).Required()
)

// Part returns the routes and files of the pages. A method that is switched off has no routes.
func (p *Pages) Part() page.Part {
	routes := []page.Route{
		page.Get("/signin", p.showSignIn, nextField, page.Enum("done", "out"), page.Enum("again", "yes"),
			page.Secret("problem", 4<<10)),
		page.Post("/signout", p.signOut),
		page.Get("/invite", p.showInvitation),
		// At /invite itself, a second link would differ only in its fragment, and the browser would not load it.
		page.Post("/invite/open", p.chooseMethod, invitationField.Required()),
		page.Get("/invite/open", p.leadTo("/invite")),
		page.Get("/me", p.showAccount, page.Enum("done", "added", "removed", "replaced", "cleared")),
		page.Get("/me/remove", p.askToRemoveCredential, credentialField),
		page.Post("/me/remove", p.removeCredential, credentialField),
		page.Get("/me/clear", p.askToClearSignIns),
		page.Post("/me/clear", p.clearSignIns),
		page.Get(login.PagePath, p.showLogin, keyField),
		page.Post(login.PagePath, p.showLoginCode, keyField),
		page.Post(login.ExchangePath, p.exchangeLoginCode, codeField, page.Secret("public_key", 256).Required()),
	}
	if p.allows(wire.MethodPasskey) {
		label := page.Match("label", 160, `[^\p{Cc}]{0,40}`, "a line of at most 40 characters")
		routes = append(routes,
			page.Post("/signin/passkey/options", p.beginPasskeySignIn, nameField, nextField),
			page.Post("/signin/passkey", p.signInWithPasskey, nameField, nextField, ticketField, responseField),
			page.Get("/new/passkey", p.askToAddPasskey, label),
			page.Post("/new/passkey/options", p.beginNewPasskey, invitationField, label),
			page.Post("/new/passkey", p.addPasskey, invitationField, label, ticketField, responseField))
	}
	if p.allows(wire.MethodPassword) {
		routes = append(routes,
			page.Post("/signin/password", p.signInWithPassword, nameField, passwordField, codeField, nextField).
				WithCorrection(p.correctSignIn),
			page.Get("/signin/password", p.leadTo("/signin")),
			page.Get("/new/password", p.beginNewPassword),
			page.Get("/new/password/form", p.beginNewPassword),
			page.Post("/new/password/form", p.beginNewPassword, invitationField),
			page.Post("/new/password", p.setPassword, invitationField, ticketField, passwordField, codeField,
				page.Secret("repeated", password.MaxBytes).Typed()).WithCorrection(p.checkNewPassword))
	}
	if p.allows(wire.MethodProvider) {
		callback := page.Get(CallbackPath, p.returnFromProvider, page.Secret("code", 8<<10), page.Secret("state", 256),
			page.Secret("error", 256), page.Secret("error_description", 8<<10))
		routes = append(routes, page.Post("/signin/provider", p.leaveForProvider, invitationField, nextField),
			page.Get("/signin/provider", p.leadTo("/signin")), callback)
	}
	for i, route := range routes {
		routes[i].Handle = func(r *page.Request) error { return p.explain(r, route.Handle(r)) }
		if route.Correct != nil {
			routes[i].Correct = func(r *page.Request, m *page.Mistake) error {
				return p.explain(r, route.Correct(r, m))
			}
		}
	}
	return page.Part{Routes: routes, Files: files, Funcs: map[string]any{
		"passkeys":  func() bool { return p.allows(wire.MethodPasskey) },
		"passwords": func() bool { return p.allows(wire.MethodPassword) },
		"provider":  func() string { return p.ProviderName },
		"when":      func(t time.Time) string { return t.UTC().Format("2 Jan 2006, 15:04 UTC") },
	}}
}

func (p *Pages) allows(m wire.SignInMethods) bool { return p.Methods&m != 0 }

// render answers with a page. It keeps the navigation if the request already has one.
func render(r *page.Request, status int, name, title string, data any) error {
	r.Frame.Title, r.Frame.Scripts = title, append(r.Frame.Scripts, "signin.js")
	r.Frame.Styles = append(r.Frame.Styles, "signin.css")
	return r.Render(status, name, data)
}

// goTo sends the browser to a path of this site. A script is told where to go instead.
func (p *Pages) goTo(r *page.Request, path string) error {
	if path == "" {
		path = "/"
	}
	if r.Header.Get("Accept") == "application/json" {
		return r.JSON(http.StatusOK, map[string]string{"next": p.URL.String() + path})
	}
	return r.Redirect(p.URL.String() + path)
}

// leadTo returns a handler for an address that a form leaves in the address bar, where somebody may press Enter.
func (p *Pages) leadTo(path string) func(*page.Request) error {
	return func(r *page.Request) error { return p.goTo(r, path) }
}

// typedName returns the name of the account that a visitor means.
func typedName(r *page.Request) string {
	return strings.TrimPrefix(strings.ToLower(strings.TrimSpace(r.Get("name"))), "person/")
}

// readOrBlank reads the account that a visitor has named. If there is none, it returns one without credentials, which
// goes through the same steps as any other.
func (p *Pages) readOrBlank(r *page.Request, name string) (*account.Account, error) {
	a, err := p.Accounts.Read(r.Context(), name)
	if errors.Is(err, account.ErrSeal) {
		p.log.Error("cannot open an account: put the right web.key in place, or delete its credentials with sealmq "+
			"account reset",
			"account", name)
	} else if !errors.Is(err, account.ErrNotFound) {
		return a, err
	}
	return new(account.Account), nil
}

// A refusal is the reason why a visitor was not admitted to an account.
type refusal struct {
	error
	account string
}

func (r refusal) Unwrap() error { return r.error }

// refuse counts a failed sign-in, and returns its error. name is that of an existing account, or empty. It must not be
// what the visitor has typed, which may be a password.
func (p *Pages) refuse(name string, err error) error {
	p.Refused.Add(1)
	return refusal{err, name}
}

// logFailure logs the cause of a failure, and returns the id that its page shows.
func logFailure(r *page.Request, err error) (id string) {
	refused, _ := errors.AsType[refusal](err)
	return r.LogFailure(slog.LevelWarn, "a sign-in failed", err, "account", refused.account, "path", routePath(r))
}

// routePath returns the path of a request without the names in it.
func routePath(r *page.Request) string {
	_, path, _ := strings.Cut(r.Pattern, " ")
	return path
}
