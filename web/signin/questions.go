package signin

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/page"
)

// A question is what the page "question" shows. It asks for a change of the account again, after a sign-in has
// interrupted the form that asked for it.
type question struct {
	Verb, Object, Effect string
	Target               string // the path of the form
	Credential           string // the handle of a credential to remove
	AddsPasskey          bool
	Label                string // of the new passkey
}

func (q question) render(r *page.Request) error {
	q.Target = r.Path()
	return render(r, http.StatusOK, "question", q.Verb+" "+q.Object, q)
}

func (p *Pages) askToRemoveCredential(r *page.Request) error {
	_, a, err := p.recentlySignedIn(r)
	if err != nil {
		return err
	}
	q := question{
		Verb: "Remove", Credential: r.Get("credential"), Effect: "You are then signed out in all other browsers.",
	}
	keys := a.Credentials.Passkeys
	switch i := slices.IndexFunc(keys, func(k account.Passkey) bool { return handleOf(k) == q.Credential }); {
	case i >= 0:
		q.Object = "the passkey “" + cmp.Or(keys[i].Label, "Passkey") + "”"
	case q.Credential == "password" && a.Credentials.Password != nil:
		q.Object = "the password"
	default:
		return errNoCredential
	}
	return q.render(r)
}

func (p *Pages) askToClearSignIns(r *page.Request) error {
	_, _, err := p.recentlySignedIn(r)
	if err != nil {
		return err
	}
	q := question{Verb: "Clear", Object: "the list of your sign-ins", Effect: "The audit log keeps their times."}
	return q.render(r)
}

func (p *Pages) askToAddPasskey(r *page.Request) error {
	_, err := p.owner(r)
	if err != nil {
		return err
	}
	return question{Verb: "Add", Object: "a passkey", AddsPasskey: true, Label: r.Get("label")}.render(r)
}
