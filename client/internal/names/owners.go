package names

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// CheckOwner returns the claim of a mailbox's owner, with what organisations have signed about it. It fails if the
// name or the title is not signed although the client enforces that. With always, it requires both in any case.
func (d *Directory) CheckOwner(ctx context.Context, owner *pinstore.Claim, mailbox string, always bool,
) (pinstore.OwnerClaim, error) {
	claim := pinstore.OwnerClaim{Claim: *owner, Mailbox: mailbox}
	if d.isSelf(owner) {
		return claim, nil
	}
	q, err := d.newLookup(owner.Name, mailbox)
	if err != nil {
		return claim, err
	}
	claim.By = q.ofName.forPins()
	claim.Title = pinstore.TitleClaim{At: d.host.Now(), By: q.ofMailbox.forPins(), Enforced: q.ofMailbox.enforced}
	needsTitle := always || q.ofMailbox.enforced
	if !needsTitle && !q.ofName.enforced {
		return claim, nil
	}
	found, refused := d.judgeOwner(ctx, q, owner, needsTitle)
	if refused != nil {
		return claim, refused
	}
	claim.Signed, claim.Titled = found.Name.Signed.Since, needsTitle
	claim.Title.Exact = d.findExactTitle(q, claim.Title.At)
	return claim, nil
}

// findExactTitle returns when the newest valid title for the very name and mailbox of a lookup was signed, or zero.
// Renewals keep that time. The start of a title that follows a withdrawal is a node's word, so its issue limits it.
func (d *Directory) findExactTitle(q lookup, now time.Time) (signed time.Time) {
	known := d.updateName(q, nil)
	for _, t := range known.titlesFor(q, func(time.Time) bool { return true }) {
		if t.Subject == q.name && t.Resource == q.mailbox && t.ValidAt(now) {
			signed = later(signed, earlier(t.Since, t.Issued))
		}
	}
	return signed
}

// PinOwner is [pinstore.Store.PinOwner]. After a refused owner, the next check looks for a newer title.
func (d *Directory) PinOwner(claim *pinstore.OwnerClaim, record *envelope.KeyRecord, newest *pinstore.Record,
) (moves pinstore.Moves, unsaved, err error) {
	moves, unsaved, err = d.Pins.PinOwner(claim, record, newest)
	if errors.As(err, new(*pinstore.OwnerChangedError)) {
		d.expireTitles(claim.Name)
	}
	return moves, unsaved, err
}

// judgeOwner returns an error unless an owner has a signed name, and a title if it needs one.
func (d *Directory) judgeOwner(ctx context.Context, q lookup, owner *pinstore.Claim, needsTitle bool,
) (found org.Ownership, refused *errs.Error) {
	now := d.host.Now()
	check := func(keys, titles []*org.Statement) *errs.Error {
		found.Name = org.Judge(keys, owner.Name, owner.Keys(), now)
		found.Title = org.TitleOf(titles, owner.Name, q.mailbox)
		switch {
		case found.Name.Signed == nil && found.Lapsed(now) && !org.EndedAsPlanned(keys, owner.Name, now):
			return owner.Lapsed(whyUnsigned(found.Name))
		case found.Name.Signed == nil:
			return owner.Unsigned(whyUnsigned(found.Name))
		case needsTitle:
			return checkTitle(owner, q.mailbox, titles, now)
		}
		return nil
	}
	q.enough = func(keys, titles []*org.Statement) bool {
		return check(keys, titles) == nil && found.Name.SignsKey(owner.Key)
	}
	keys, titles, failed := d.findStatements(ctx, q)
	if refused = check(keys, titles); refused != nil {
		return found, cmp.Or(failed, refused)
	}
	return found, nil
}

// TitleCheck judges the owner of a mailbox as a publisher does, even if the owner is the client itself.
type TitleCheck struct {
	Enforced bool // Plain sends require a title too.

	directory *Directory
	owner     *pinstore.Claim
	lookup    lookup
}

// NewTitleCheck returns nil if no organisation signs titles for the mailbox. Unless organisation is zero, that key
// counts in place of the client's own organisations.
func (d *Directory) NewTitleCheck(owner *pinstore.Claim, mailbox string, organisation [32]byte,
) (*TitleCheck, *errs.Error) {
	q, err := d.newLookup(owner.Name, mailbox)
	if organisation != [32]byte{} {
		q.ofName = authority{known: true, key: organisation}
		q.ofMailbox = q.ofName
	}
	if err != nil || !q.ofMailbox.known {
		return nil, err
	}
	return &TitleCheck{Enforced: q.ofMailbox.enforced, directory: d, owner: owner, lookup: q}, nil
}

// Run returns an error unless the owner has a signed name and a title.
func (t *TitleCheck) Run(ctx context.Context) (org.Ownership, *errs.Error) {
	return t.directory.judgeOwner(ctx, t.lookup, t.owner, true)
}

// CheckNamed returns an error unless an owner that a publisher has named is signed or pinned. Without an organisation,
// it reports a first contact instead. The key of a pinned name is left to the pins.
func (d *Directory) CheckNamed(ctx context.Context, owner *pinstore.Claim) (firstContact bool, _ *errs.Error) {
	if _, pinned, err := d.Pins.Lookup(owner.Name); err != nil {
		return false, pinstore.CallError(err)
	} else if pinned || d.isSelf(owner) {
		return false, nil
	}
	by, err := d.authorityOf(owner.Name)
	if err != nil || !by.known {
		return err == nil, err
	}
	by.enforced = true
	v, _, err := d.findVerdict(ctx, owner, by)
	if err == nil && v.Signed == nil {
		err = owner.Unverified()
	}
	return false, err
}

// AddTitleAtHome looks up the title of another owner for a mailbox under the client's own name, if the pins need one.
// It reports whether they need one that is missing.
func (d *Directory) AddTitleAtHome(ctx context.Context, claim *pinstore.OwnerClaim) (missing bool, err error) {
	if intrudes, err := d.Pins.IntrudesAtHome(claim); !intrudes || !claim.By.Exists {
		return intrudes, err
	}
	_, err = d.CheckOwner(ctx, &claim.Claim, claim.Mailbox, true)
	if err != nil && errs.As(err).Retryable {
		return false, err
	}
	claim.Titled = err == nil
	return !claim.Titled, nil
}

// CheckSubscriber returns an error unless the owner that a node has listed for a mailbox has a title for it. That only
// saves work: the key that a message is sealed to must pass CheckOwner.
func (d *Directory) CheckSubscriber(ctx context.Context, owner, mailbox string) error {
	q, err := d.newLookup(owner, mailbox)
	if err != nil {
		return err
	}
	claim, now := &pinstore.Claim{Name: owner}, d.host.Now()
	q.enough = func(_, titles []*org.Statement) bool { return checkTitle(claim, mailbox, titles, now) == nil }
	var keys, titles []*org.Statement
	var failed *errs.Error
	if q.ofMailbox.known {
		keys, titles, failed = d.findStatements(ctx, q)
	}
	if refused := checkTitle(claim, mailbox, titles, now); refused != nil {
		if org.EndedAsPlanned(keys, owner, now) {
			refused = claim.Unsigned("was signed only for a time that has ended", refused.Hint)
		}
		return cmp.Or(failed, refused)
	}
	return nil
}

// SignedUntil returns until when organisations have vouched for a claim, and also for its title for a mailbox unless
// that is empty. It is zero if they never have.
func (d *Directory) SignedUntil(ctx context.Context, claim *pinstore.Claim, mailbox string) (time.Time, *errs.Error) {
	q, err := d.newLookup(claim.Name, mailbox)
	if err != nil || !q.ofName.known || wire.CheckPrincipal(claim.Name) != nil {
		return time.Time{}, err
	}
	end := func(keys, titles []*org.Statement) time.Time {
		v := org.Judge(keys, claim.Name, claim.Keys(), d.host.Now())
		if v.Signed != nil {
			v.Until = v.Signed.Until
		}
		if mailbox == "" {
			return v.Until
		}
		var titled time.Time
		for _, title := range titles {
			// A title for everything, or for everybody, must not let a running service pose as an earlier owner.
			if v.Signed == nil || title.Resource == wire.OwnName || title.Resource != ">" && !title.ForMany() {
				titled = later(titled, title.CoversUntil())
			}
		}
		return earlier(v.Until, titled)
	}
	q.enough = func(keys, titles []*org.Statement) bool { return !end(keys, titles).IsZero() }
	keys, titles, failed := d.findStatements(ctx, q)
	if until := end(keys, titles); !until.IsZero() || failed == nil || !failed.Retryable {
		return until, nil
	}
	return time.Time{}, failed
}

func checkTitle(owner *pinstore.Claim, mailbox string, titles []*org.Statement, now time.Time) *errs.Error {
	found := org.Ownership{Title: org.TitleOf(titles, owner.Name, mailbox)}
	if found.Titled(now) {
		return nil
	}
	hint := fmt.Sprintf("If NAME should own this mailbox, run this where the organisation's key is: "+
		"sealmq org title NAME %s", mailbox)
	if found.Lapsed(now) {
		day := found.Title.Until.Format(time.DateOnly)
		return owner.Lapsed("has a title for the mailbox that expired on "+day, hint)
	}
	return owner.Unsigned("has no signed title for the mailbox", hint)
}

// whyUnsigned returns why a name is not signed, and what its organisation can do about that.
func whyUnsigned(v org.Verdict) (reason, hint string) {
	const sign = "ask the service's owner for the output of sealmq id show --key, and sign it in place of any other " +
		"key, where the organisation's key is: sealmq org sign NAME KEY"
	switch {
	case v.Other:
		return "is not the key that the organisation has signed for this name",
			"If a restore has brought back a former key, the owner runs: sealmq mailbox create MAILBOX --ensure. " +
				"After a theft, it takes its mailboxes back: sealmq mailbox reclaim --yes. If the service has a new " +
				"key, " + sign
	case !v.Until.IsZero():
		return "was signed only until " + v.Until.Format(time.DateOnly),
			"If the service should still have access, run this where the organisation's key is: sealmq renew NAME"
	}
	return "is not signed by the organisation", "If the service is genuine, " + sign
}
