package signin

import (
	"encoding/base64"
	"net/http"

	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/firewall"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/wire"
)

// loginView is what the page "login" shows. It has no code until the person has asked for one.
type loginView struct {
	Account   *account.Account
	Key, Code string
}

func (p *Pages) showLogin(r *page.Request) error {
	_, a, err := p.recentlySignedIn(r)
	if err != nil {
		return err
	}
	return render(r, http.StatusOK, "login", "Sign in your terminal", loginView{Account: a, Key: r.Get("key")})
}

func (p *Pages) showLoginCode(r *page.Request) error {
	s, a, err := p.recentlySignedIn(r)
	if err != nil {
		return err
	}
	r.RememberAnswer()
	code := p.Sessions.NewCode(s, r.Get("key"))
	return render(r, http.StatusOK, "login", "Your code", loginView{Account: a, Code: code})
}

// exchangeLoginCode answers "sealmq login". The certificate names no address, because the nodes see the real one.
func (p *Pages) exchangeLoginCode(r *page.Request) error {
	code, _ := login.ParseCode(r.Get("code"))
	key, _ := base64.RawURLEncoding.DecodeString(r.Get("public_key")) // what is damaged has no code
	s := p.Sessions.Redeem(code, login.Fingerprint(key))
	if s == nil {
		return p.refuse("", errLoginCode)
	}
	grant, err := p.Issuer.Grant(pki.SignIn{Name: s.Name, Account: s.Account}, key, session.Life)
	if err != nil {
		return err
	}
	a, err := p.Accounts.Update(r.Context(), account.Change{
		Name: s.Name, ID: s.Account, Event: wire.EventSignIn, Method: s.Method,
		Apply: func(a *account.Account) error {
			if !p.Sessions.Follow(s, a) {
				return errLoginCode
			}
			a.Credentials.Note(account.SignIn{
				At: p.Now(), From: firewall.Address(r.Request), Method: s.Method, CommandLine: true,
			})
			return nil
		},
	})
	if err != nil {
		return err
	}
	grant.Role = a.RoleName()
	return r.JSON(http.StatusOK, grant)
}
