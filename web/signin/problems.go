package signin

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/console"
	"github.com/sealmq/sealmq/web/issuer"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/passkey"
	"github.com/sealmq/sealmq/web/password"
	"github.com/sealmq/sealmq/web/provider"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/web/ticket"
)

var (
	errSignIn       = errors.New("the request needs a sign-in, or a more recent one")
	errNoCredential = errors.New("the account has no such credential")
	errSamePasskey  = errors.New("the account already has this passkey")
	errUnlinked     = errors.New("no account is bound to the subject")
	errLinked       = errors.New("another account is bound to the subject")
	errNoAuthTime   = errors.New("the ID token has no valid auth_time, which require_auth_time demands")
	errLoginCode    = errors.New("the code is not valid for the key")
)

const askForReset = "Ask an operator for a new invitation. The command also deletes the account's passkeys and " +
	"password: sealmq account reset NAME"

// problems has the page for each error that a person can do something about.
var problems = []struct {
	err               error
	status            int
	title, text, hint string
}{
	{account.ErrNoInvitation, http.StatusForbidden, "This invitation is not valid",
		"It has been used or replaced, whoever made it has lost access, or its link is incomplete.",
		"If you have already accepted it, sign in. Otherwise, ask an operator for a new one."},
	{account.ErrExpired, http.StatusGone, "This invitation has expired", "An invitation lasts for a day.", askForReset},
	{account.ErrNotFound, http.StatusForbidden, "Your account has been removed or reset", "", askForReset},
	{account.ErrBlocked, http.StatusForbidden, "Your account is blocked", "", "Ask an operator to unblock it."},
	{account.ErrFull, http.StatusConflict, "Your account has no room for another credential", "",
		"Remove a passkey that you no longer use."},
	{account.ErrMixed, http.StatusConflict, "Your account signs in through a provider",
		"Such an account cannot have a passkey or a password.", "Only a new invitation changes how you sign in."},
	{account.ErrLast, http.StatusConflict, "This is your last way to sign in", "Nothing was removed.",
		"Add another passkey or a password first."},
	{errNoCredential, http.StatusNotFound, "Your account has no such credential",
		"It may have been removed already.", ""},

	{passkey.ErrRefused, http.StatusForbidden, "This passkey was not accepted",
		"It may have been removed from your account, or the account may have been reset.",
		"Try another way to sign in, or ask an operator for a new invitation."},
	{passkey.ErrUnverified, http.StatusForbidden, "Your device has not checked who you are",
		"A passkey must ask for your fingerprint, your face or a PIN.", "Set one of them up, and try again."},
	{passkey.ErrCopied, http.StatusForbidden, "This passkey may have been copied",
		"Its counter is behind that of an earlier sign-in.", "Sign in another way and remove it, or tell an operator."},
	{errSamePasskey, http.StatusConflict, "Your account already has this passkey", "", ""},
	{ticket.ErrInvalid, http.StatusBadRequest, "This attempt has expired",
		"An attempt works once, for ten minutes, and in the browser that began it.", "Start again."},
	{password.ErrBusy, http.StatusServiceUnavailable, "Too many people are signing in", "",
		"Try again in a moment, or use a passkey."},
	{session.ErrFull, http.StatusServiceUnavailable, "Too many people are signed in", "", "Try again in some minutes."},

	{provider.ErrDown, http.StatusBadGateway, "Your sign-in provider does not answer", "",
		"Try again in a moment. The log of sealmq-web has the cause."},
	{provider.ErrRefused, http.StatusForbidden, "Your provider has not confirmed the sign-in", "",
		"Try again. If it keeps failing, the log of sealmq-web has the cause."},
	{errUnlinked, http.StatusForbidden, "You have no account here",
		"Your provider knows you, but no account of this cluster is linked to you.",
		"Open your invitation first. If you have none, ask an operator for one."},
	{errLinked, http.StatusConflict, "You already have an account here",
		"Your identity at the provider is linked to another account. The invitation has not been used.",
		"Sign in to that account, or ask an operator to remove it."},
	{provider.ErrOneFactor, http.StatusForbidden, "Your provider has not confirmed a second factor", "",
		"Sign out at your provider, and sign in with a second factor. If that fails, give the id to an operator."},
	{errNoAuthTime, http.StatusForbidden, "Your provider does not say when it asked who you are",
		"This step needs a sign-in from the last five minutes.", "Give the id to an operator."},
	{provider.ErrNotAskedAgain, http.StatusForbidden, "Your provider has not asked who you are",
		"It relied on an earlier sign-in.", "Sign out at your provider, and try again."},

	{errLoginCode, http.StatusForbidden, "The code is wrong or has expired",
		"A code works once, for five minutes, and only in the terminal that printed the link.", ""},
	{issuer.ErrKey, http.StatusBadRequest, "The key is not valid", "It must be an ECDSA key on the curve P-256.", ""},
}

// explain turns the error of a handler into a page, or sends the browser off to sign in.
func (p *Pages) explain(r *page.Request, err error) error {
	if errors.Is(err, errSignIn) || errors.Is(err, session.ErrEnded) {
		return p.askToSignIn(r)
	}
	if e, ok := errors.AsType[*page.Error](err); ok {
		shown := *e
		shown.ID = logFailure(r, err)
		shown.Next = cmp.Or(shown.Next, p.nextTry(r))
		return &shown
	}
	for _, problem := range problems {
		if errors.Is(err, problem.err) {
			return &page.Error{
				Status: problem.status, Title: problem.title, Text: problem.text, Hint: problem.hint,
				Next: cmp.Or(p.nextTry(r), p.wayBack(r)), ID: logFailure(r, err),
			}
		}
	}
	e, fromCluster := errors.AsType[*client.Error](err)
	_, expired := errors.AsType[*pki.FileError](err)
	switch {
	case expired, fromCluster && e.Code == client.CodeUnauthenticated:
		id := r.LogFailure(slog.LevelError, "the cluster does not accept this issuer", err)
		return &page.Error{Status: http.StatusServiceUnavailable, Title: "Nobody can sign in here", ID: id,
			Text: "The cluster does not accept the certificate of this site.", Next: p.nextTry(r),
			Hint: "Tell an operator. The log of sealmq-web has the cause."}
	case fromCluster, errors.Is(err, context.DeadlineExceeded):
		id := r.LogFailure(slog.LevelWarn, "the cluster does not answer", err)
		return &page.Error{Status: http.StatusServiceUnavailable, Title: "The cluster is not available", ID: id,
			Text: "Signing in and changing credentials need a majority of its nodes.", Next: p.nextTry(r),
			Hint: "Try again in a moment. With the certificate of an operator, sealmq status and sealmq console " +
				"still work."}
	}
	return err
}

// nextTry returns a link that keeps the destination of a failed sign-in. Without a destination, the link is empty.
func (p *Pages) nextTry(r *page.Request) page.Link {
	if r.Get("next") == "" {
		return page.Link{}
	}
	return page.Link{Text: "Go to the sign-in page", URL: r.Site.Link("/signin", "next", r.Get("next"))}
}

func (p *Pages) wayBack(r *page.Request) page.Link {
	if p.session(r) != nil {
		return page.Link{Text: "Go to your account", URL: r.Site.Link("/me")}
	}
	return page.Link{Text: "Go to the sign-in page", URL: r.Site.Link("/signin")}
}

// askToSignIn sends the browser to the sign-in page, which afterwards leads to the page that it asked for. A form leads
// to the page at its own path, which asks for confirmation.
func (p *Pages) askToSignIn(r *page.Request) error {
	if console.IsRefresh(r) {
		return &page.Error{Status: http.StatusUnauthorized, Title: "You are signed out", Hint: "Sign in again."}
	}
	path := r.Path()
	if strings.HasPrefix(path, "/new/") && strings.Count(path, "/") > 2 { // All steps to a credential share one page.
		path = path[:strings.LastIndexByte(path, '/')]
	}
	next := r.Destination(path)
	if next == "/" {
		next = ""
	}
	return p.goTo(r, r.Site.Link("/signin", "next", next))
}
