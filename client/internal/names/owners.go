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

// CheckOwner returns the claim of a mailbox's owner, with what organisations have signed about it. It fails unless the
// name and the title are signed. An operator can check neither, and so may seal nothing.
func (d *Directory) CheckOwner(ctx context.Context, owner *pinstore.Claim, mailbox string,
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
	claim.Title = pinstore.TitleClaim{At: d.host.Now(), By: q.ofMailbox.forPins()}
	if !q.ofName.known || !q.ofMailbox.known {
		return claim, nil
	}
	found, refused := d.judgeOwner(ctx, q, owner)
	if refused != nil {
		return claim, refused
	}
	claim.Signed = found.Name.Signed.Since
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

// judgeOwner returns an error unless an owner has a signed name, and a title if the lookup has a mailbox.
func (d *Directory) judgeOwner(ctx context.Context, q lookup, owner *pinstore.Claim,
) (found org.Ownership, refused *errs.Error) {
	now := d.host.Now()
	check := func(keys, titles []*org.Statement) *errs.Error {
		found.Name = org.Judge(keys, owner.Name, owner.Keys(), now)
		found.Title = org.TitleOf(titles, owner.Name, q.mailbox)
		switch {
		case found.Name.Signed == nil && found.Lapsed(now) && !org.EndedAsPlanned(keys, owner.Name, now):
			return owner.Lapsed(whyUnsigned(found.Name))
		case found.Name.Signed == nil:
			return q.ofName.explain(owner.Unsigned(whyUnsigned(found.Name)))
		case q.mailbox != "":
			return q.checkTitle(owner, titles, now)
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
		q.ofName = authority{known: true, key: organisation, chosen: true}
		q.ofMailbox = q.ofName
	}
	if err != nil || !q.ofMailbox.known {
		return nil, err
	}
	return &TitleCheck{directory: d, owner: owner, lookup: q}, nil
}

// Run returns an error unless the owner has a signed name and a title.
func (t *TitleCheck) Run(ctx context.Context) (org.Ownership, *errs.Error) {
	return t.directory.judgeOwner(ctx, t.lookup, t.owner)
}

// CheckSubscriber returns an error unless the owner that a node has listed for a mailbox has a title for it. That only
// saves work: the key that a message is sealed to must pass CheckOwner.
func (d *Directory) CheckSubscriber(ctx context.Context, owner, mailbox string) error {
	q, err := d.newLookup(owner, mailbox)
	if err != nil {
		return err
	}
	claim, now := &pinstore.Claim{Name: owner}, d.host.Now()
	q.enough = func(_, titles []*org.Statement) bool { return q.checkTitle(claim, titles, now) == nil }
	var keys, titles []*org.Statement
	var failed *errs.Error
	if q.ofMailbox.known {
		keys, titles, failed = d.findStatements(ctx, q)
	}
	if refused := q.checkTitle(claim, titles, now); refused != nil {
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
	if err != nil || !q.ofName.known {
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

func (q *lookup) checkTitle(owner *pinstore.Claim, titles []*org.Statement, now time.Time) *errs.Error {
	found := org.Ownership{Title: org.TitleOf(titles, owner.Name, q.mailbox)}
	if found.Titled(now) {
		return nil
	}
	hint := fmt.Sprintf("If NAME should own this mailbox, run this where the organisation's key is: "+
		"sealmq org title NAME %s", q.mailbox)
	if found.Lapsed(now) {
		day := found.Title.Until.Format(time.DateOnly)
		return owner.Lapsed("has a title for the mailbox that expired on "+day, hint)
	}
	return q.ofMailbox.explain(owner.Unsigned("has no signed title for the mailbox", hint))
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
	case !v.Until.IsZero() && !v.Since.Equal(org.UnknownSince):
		return "was signed only until " + v.Until.Format(time.DateOnly),
			"If the service should still have access, run this where the organisation's key is: sealmq renew NAME"
	}
	return "is not signed by the organisation", "If the service is genuine, " + sign
}
