package signin

import (
	"errors"
	"net/http"
	"strings"

	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/wire"
)

// showInvitation shows a form that a script fills from the link's fragment, which no server or proxy gets to see.
func (p *Pages) showInvitation(r *page.Request) error {
	return render(r, http.StatusOK, "invite", "Your invitation", invitationForm{})
}

// invitationForm is what the page "invite" shows.
type invitationForm struct {
	Entered string
	Problem *page.Error
}

// chooseMethod changes nothing, so a mail scanner that follows the link and runs its script does no harm.
func (p *Pages) chooseMethod(r *page.Request) error {
	o, err := p.invited(r, r.Get("invitation"))
	if errors.Is(err, account.ErrNoInvitation) {
		problem, _ := errors.AsType[*page.Error](p.explain(r, err))
		return render(r, problem.Status, "invite", problem.Title, invitationForm{r.Get("invitation"), problem})
	} else if err != nil {
		return err
	}
	return render(r, http.StatusOK, "invite-choice", "Choose how to sign in", o)
}

// owner is a person who may add a credential to an account, because of an invitation or of a recent sign-in.
type owner struct {
	Account    *account.Account
	Invitation string
	session    *session.Session // nil if there is an invitation
}

// purpose binds a ticket to the account.
func (o *owner) purpose(kind string) string {
	return kind + " " + o.Account.Name + " " + string(o.Account.ID[:])
}

func (p *Pages) owner(r *page.Request) (*owner, error) {
	if code := r.Get("invitation"); code != "" {
		return p.invited(r, code)
	}
	s, a, err := p.recentlySignedIn(r)
	if err == nil && a.Credentials.Provider != nil {
		err = account.ErrMixed
	}
	return &owner{Account: a, session: s}, err
}

// splitInvitation reads an invitation's code, or its whole link.
func splitInvitation(text string) (name, secret string) {
	code := strings.ToLower(strings.TrimSpace(text[strings.LastIndexByte(text, '#')+1:]))
	dot := strings.LastIndexByte(code, '.')
	return code[:max(dot, 0)], code[dot+1:]
}

func (p *Pages) invited(r *page.Request, code string) (*owner, error) {
	name, secret := splitInvitation(code)
	a, err := p.readOrBlank(r, name)
	if err != nil {
		return nil, err
	}
	if err := a.CheckInvitation(secret, p.Now()); err != nil {
		return nil, p.refuse(a.Name, err)
	}
	if a.Blocked {
		return nil, p.refuse(a.Name, account.ErrBlocked)
	}
	return &owner{Account: a, Invitation: name + "." + secret}, nil
}

// enrol exchanges an invitation for a first credential, and signs the person in.
func (p *Pages) enrol(r *page.Request, o *owner, in admission) error {
	put := in.apply
	in.account, in.event = o.Account, wire.EventEnrol
	in.apply = func(a *account.Account) error {
		_, secret := splitInvitation(o.Invitation)
		return errors.Join(a.CheckInvitation(secret, p.Now()), put(a))
	}
	if err := p.admit(r, in); err != nil {
		return err
	}
	return p.goTo(r, "/")
}

// putCredential stores a passkey or a password, and answers the request.
func (p *Pages) putCredential(r *page.Request, o *owner, m wire.SignInMethods, put func(*account.Account) error) error {
	switch {
	case o.session == nil:
		return p.enrol(r, o, admission{method: m, proved: p.Now(), apply: put})
	case m == wire.MethodPassword && o.Account.Credentials.Password != nil:
		return p.changeAccount(r, o.session, wire.EventCredentialReplace, m, "replaced", put)
	}
	return p.changeAccount(r, o.session, wire.EventCredentialAdd, m, "added", put)
}
