package signin

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"slices"

	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/console"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/wire"
)

// accountView is what the page "account" shows.
type accountView struct {
	*account.Account
	Passkeys []passkeyView
	Done     string
	Recent   bool
	Several  bool // one credential can be removed
	URL      string
}

type passkeyView struct {
	account.Passkey
	Handle string
	Works  bool
}

// handleOf names a passkey in a form. Its id can be a kilobyte long.
func handleOf(k account.Passkey) string {
	sum := sha256.Sum256(k.ID)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func (p *Pages) showAccount(r *page.Request) error {
	s, a, err := p.signedIn(r)
	if err != nil {
		return err
	}
	v := accountView{
		Account: a, Done: r.Get("done"), Recent: s.IsRecent(p.Now()), Several: p.usable(a) > 1, URL: p.URL.String(),
	}
	for _, k := range a.Credentials.Passkeys {
		v.Passkeys = append(v.Passkeys, passkeyView{k, handleOf(k), p.party.Works(k)})
	}
	r.Frame = console.Frame(r, p.describe(r, s), "Your account")
	return render(r, http.StatusOK, "account", "Your account", v)
}

// usable counts the passkeys and passwords with which a person can sign in at this site.
func (p *Pages) usable(a *account.Account) (n int) {
	for _, k := range a.Credentials.Passkeys {
		if p.allows(wire.MethodPasskey) && p.party.Works(k) {
			n++
		}
	}
	if p.allows(wire.MethodPassword) && a.Credentials.Password != nil {
		n++
	}
	return n
}

// changeAccount changes the account of a session, and shows the result. A change that takes a credential away ends the
// person's other sessions, which may be those of its thief.
func (p *Pages) changeAccount(r *page.Request, s *session.Session, event wire.AccountEvent, m wire.SignInMethods,
	done string, change func(*account.Account) error,
) error {
	_, err := p.Accounts.Update(r.Context(), account.Change{
		Name: s.Name, ID: s.Account, Event: event, Method: m,
		Apply: func(a *account.Account) error {
			if !p.Sessions.Follow(s, a) {
				return errSignIn
			}
			if event == wire.EventCredentialRemove || event == wire.EventCredentialReplace {
				a.Credentials.EndSessions(s.ID)
			}
			return change(a)
		},
	})
	if err != nil {
		return err
	}
	r.RememberAnswer()
	return p.goTo(r, "/me?done="+done)
}

func (p *Pages) removeCredential(r *page.Request) error {
	s, _, err := p.recentlySignedIn(r)
	if err != nil {
		return err
	}
	handle, method := r.Get("credential"), wire.MethodPasskey
	if handle == "password" {
		method = wire.MethodPassword
	}
	return p.changeAccount(r, s, wire.EventCredentialRemove, method, "removed", func(a *account.Account) error {
		c := &a.Credentials
		switch i := slices.IndexFunc(c.Passkeys, func(k account.Passkey) bool { return handleOf(k) == handle }); {
		case i >= 0:
			c.Passkeys = slices.Delete(c.Passkeys, i, i+1)
		case method == wire.MethodPassword && c.Password != nil:
			c.Password = nil
		default:
			return errNoCredential
		}
		if p.usable(a) == 0 {
			return account.ErrLast
		}
		return nil
	})
}

func (p *Pages) clearSignIns(r *page.Request) error {
	s, _, err := p.recentlySignedIn(r)
	if err != nil {
		return err
	}
	return p.changeAccount(r, s, wire.EventNone, 0, "cleared", func(a *account.Account) error {
		a.Credentials.SignIns = nil
		return nil
	})
}
