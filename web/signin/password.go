package signin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"rsc.io/qr"

	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/firewall"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/password"
	"github.com/sealmq/sealmq/wire"
)

var (
	errWrong     = errors.New("the name, the password or the code is wrong")
	errSpentCode = errors.New("the code has been used")
	errDelayed   = errors.New("the address has made too many wrong tries")
)

func (p *Pages) signInWithPassword(r *page.Request) error {
	name, network := typedName(r), firewall.Network(firewall.Address(r.Request))
	a := new(account.Account)
	again := func(cause error, failed failedTry) error {
		failed.Status = cmp.Or(failed.Status, http.StatusForbidden)
		failed.Problem += " Id: " + logFailure(r, p.refuse(a.Name, cause))
		return p.returnToSignIn(r, failed)
	}
	if wait := p.Delays.Begin(name, network, p.Now()); wait > 0 {
		seconds := int((wait + time.Second - 1) / time.Second)
		return again(errDelayed, failedTry{Status: http.StatusTooManyRequests, RetryAfter: seconds,
			Problem: "There were too many wrong tries from your address. Try again in " + inWords(seconds) + "."})
	}
	var in admission
	a, err := p.readOrBlank(r, name)
	if err == nil {
		in, err = p.checkPassword(r, a)
	}
	if err == nil {
		err = p.admit(r, in)
	}
	switch {
	case errors.Is(err, errWrong):
		return again(err, failedTry{Problem: "The name, the password or the code is wrong."})
	case errors.Is(err, errSpentCode):
		return again(err, failedTry{Problem: "This code has been used. Wait for the next one."})
	case err != nil:
		p.Delays.Cancel(name, network)
		return err
	}
	p.Delays.Succeed(name, network)
	return p.goTo(r, r.Get("next"))
}

func (p *Pages) correctSignIn(r *page.Request, m *page.Mistake) error {
	return p.returnToSignIn(r, failedTry{Status: http.StatusBadRequest, Problem: "Check the password. " + m.Text})
}

func inWords(seconds int) string {
	switch {
	case seconds == 1:
		return "a second"
	case seconds < 120:
		return fmt.Sprintf("%d seconds", seconds)
	}
	return fmt.Sprintf("%d minutes", (seconds+59)/60)
}

// checkPassword checks both factors, and does the same work whichever of them is wrong.
func (p *Pages) checkPassword(r *page.Request, a *account.Account) (admission, error) {
	known := cmp.Or(a.Credentials.Password, &account.Password{Seed: password.NewSeed()})
	rightPassword, err := p.Hasher.Verify(r.Context(), known.Hash, r.Get("password"))
	if err != nil {
		return admission{}, err
	}
	step, rightCode := password.Seed(known.Seed).Match(r.Get("code"), p.Now())
	if known.Hash == "" || !rightPassword && !rightCode {
		return admission{}, errWrong
	}
	if !p.Delays.Admit(a.Name, p.Now()) {
		p.log.Warn("an account is delayed, because one of its two factors was right in many tries. If its owner did "+
			"not make them, delete its credentials with sealmq account reset", "account", a.Name)
		return admission{}, fmt.Errorf("%w, or was not judged because the account is delayed", errWrong)
	}
	if !rightPassword || !rightCode {
		return admission{}, errWrong
	}
	return admission{a, wire.EventSignIn, wire.MethodPassword, p.Now(), func(a *account.Account) error {
		switch now := a.Credentials.Password; {
		case now == nil || now.Hash != known.Hash:
			return errWrong
		case step <= now.Step:
			return errSpentCode
		}
		a.Credentials.Password.Step = step
		return nil
	}}, nil
}

// passwordForm is what the page "password" shows.
type passwordForm struct {
	*owner
	Ticket  string
	Seed    string // in groups of four
	Picture picture
	Mistake *page.Mistake
}

func (p *Pages) beginNewPassword(r *page.Request) error {
	o, err := p.owner(r)
	if err != nil {
		return err
	}
	return p.renderNewPassword(r, o, password.NewSeed(), nil)
}

func (p *Pages) renderNewPassword(r *page.Request, o *owner, seed password.Seed, m *page.Mistake) (err error) {
	f := passwordForm{owner: o, Ticket: p.tickets.Seal(o.purpose("new password"), seed), Mistake: m}
	for text := seed.Text(); text != ""; text = text[4:] {
		f.Seed += text[:4] + " "
	}
	if f.Picture, err = pictureOf(seed.URI(o.Account.Name, p.URL.Hostname())); err != nil {
		return err
	}
	status := http.StatusOK
	if m != nil {
		status = http.StatusUnprocessableEntity
	}
	return render(r, status, "password", "Set a password", f)
}

func (p *Pages) setPassword(r *page.Request) error { return p.checkNewPassword(r, nil) }

// checkNewPassword stores a password only if its form has no mistake, and only together with a seed for which the
// person has shown a code.
func (p *Pages) checkNewPassword(r *page.Request, mistake *page.Mistake) error {
	o, err := p.owner(r)
	if err != nil {
		return err
	}
	var seed password.Seed
	t, err := p.tickets.Open(o.purpose("new password"), r.Get("ticket"), &seed)
	if err != nil {
		return err
	}
	step, right := seed.Match(r.Get("code"), p.Now())
	again := func(field, text string) error {
		return p.renderNewPassword(r, o, seed, &page.Mistake{Field: field, Text: text})
	}
	switch {
	case mistake != nil:
		return again(mistake.Field, mistake.Text)
	case r.Get("password") != r.Get("repeated"):
		return again("repeated", "The two passwords differ.")
	case !right:
		return again("code", "The code is wrong. Check that the clock of your device is right.")
	}
	hash, err := p.Hasher.Hash(r.Context(), r.Get("password"))
	if errors.Is(err, password.ErrShort) {
		return again("password", fmt.Sprintf("The password needs at least %d characters.", password.MinCharacters))
	} else if err != nil {
		return err
	}
	if err := p.tickets.Spend(t); err != nil {
		return err
	}
	return p.putCredential(r, o, wire.MethodPassword, func(a *account.Account) error {
		a.Credentials.Password = &account.Password{Hash: hash, Seed: seed, Step: step, Created: p.Now().UTC()}
		return nil
	})
}

// picture is a QR code as an SVG path. Its size includes the margin that scanners need.
type picture struct {
	Size int
	Path string
}

func pictureOf(text string) (picture, error) {
	const margin = 4
	code, err := qr.Encode(text, qr.M)
	if err != nil {
		return picture{}, err
	}
	var path strings.Builder
	for y := range code.Size {
		for x := range code.Size {
			if code.Black(x, y) {
				fmt.Fprintf(&path, "M%d %dh1v1h-1z", x+margin, y+margin)
			}
		}
	}
	return picture{code.Size + 2*margin, path.String()}, nil
}
