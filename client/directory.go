package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

const (
	// statementsFresh is how long the client relies on statements before it asks for them again.
	statementsFresh = 5 * time.Minute
	// lookUpWithin limits a lookup that a message depends on, and glanceWithin one that only sets Message.Signed.
	lookUpWithin, glanceWithin = 5 * time.Second, time.Second
	glanceAgain                = time.Minute // after it has failed
	// maxNames limits how many names the directory remembers, and maxTitles how many titles for each.
	maxNames, maxTitles = 1 << 16, 256
)

// directory looks up what organisations have signed about names, and judges claims by it. Nodes only supply the
// statements. The keys that verify them come from the client's certificate and options, and the time from its clock.
type directory struct {
	c          *Client
	unverified bool // see TransferOptions.Unverified

	mu    sync.Mutex
	names map[string]signedName
}

// signedName has the verified statements about one name. Its slices are replaced, never changed.
type signedName struct {
	root   [32]byte // that keys were verified against
	at     time.Time
	keys   []*org.Statement
	titles []signedTitle

	retired bool // see org.RetiredNote
}

type signedTitle struct {
	*org.Statement
	root [32]byte // that it was verified against
	at   time.Time
}

// authority is the organisation whose signature counts for a name or a mailbox.
type authority struct {
	known    bool // there is one
	key      [32]byte
	enforced bool // what it has not signed is refused
	since    time.Time
	chosen   bool // see pinstore.Authority
	joined   time.Time
}

func (a authority) forPins() pinstore.Authority {
	return pinstore.Authority{Exists: a.known, Chosen: a.chosen, Joined: a.joined}
}

func (d *directory) authorityOf(name string) (authority, *Error) {
	if o := scopeOf(d.c.opts.organisations(), name); o != nil {
		return authority{known: true, key: o.Key, enforced: true, since: o.Since, chosen: true}, nil
	}
	m, err := d.c.opts.certificate.Membership()
	if err != nil {
		return authority{}, errs.New(CodeConfig, err, "cannot use the client certificate")
	} else if m == nil {
		return authority{}, nil
	}
	return authority{
		known: true, key: m.Signer.Key, enforced: !m.Enforced.IsZero(), since: m.Enforced, joined: m.Joined(),
	}, nil
}

// lookup is a question about a name, and perhaps about its title for a mailbox.
type lookup struct {
	name, mailbox     string
	ofName, ofMailbox authority
	within            time.Duration
	// enough reports whether the answer that is remembered will do.
	enough func(keys, titles []*org.Statement) bool
}

// find returns the verified statements for a lookup. If the cluster cannot be asked, it returns those that it
// remembers, with the error.
func (d *directory) find(ctx context.Context, q lookup) (keys, titles []*org.Statement, failed *Error) {
	now := d.c.now()
	fresh := func(at time.Time) bool { return now.Sub(at).Abs() < statementsFresh }
	known := d.update(q, nil)
	mayBeBack := known.retired && q.mailbox == "" // The name can get a new certificate at any moment.
	if titles = known.titlesFor(q, fresh); fresh(known.at) && !mayBeBack && q.enough(known.keys, titles) {
		return known.keys, titles, nil
	}
	ctx, stop := context.WithTimeout(ctx, q.within)
	defer stop()
	var reply wire.StatementListReply
	request := &wire.StatementList{Name: q.name, Mailbox: q.mailbox}
	if err := d.c.toGroup(ctx, transport.ControlGroup, request, &reply); err != nil {
		if q.within == glanceWithin { // Otherwise every session would wait for a cluster that cannot answer.
			d.update(q, func(n signedName) signedName {
				n.at = now.Add(glanceAgain - statementsFresh)
				return n
			})
		}
		return known.keys, known.titlesFor(q, func(time.Time) bool { return true }), errs.As(errs.NotYet(err))
	}
	answer := q.verified(reply.Statements)
	known = d.update(q, func(n signedName) signedName {
		if q.mailbox == "" {
			n.retired = slices.ContainsFunc(reply.Statements, org.IsRetiredNote)
		}
		return n.with(q, answer, now)
	})
	return known.keys, known.titlesFor(q, fresh), nil
}

// update returns what is known about the name of a lookup, after a change unless that is nil.
func (d *directory) update(q lookup, change func(signedName) signedName) signedName {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.names[q.name]
	if n.root != q.ofName.key {
		n = signedName{root: q.ofName.key}
	}
	if change == nil {
		return n
	}
	if d.names == nil {
		d.names = map[string]signedName{}
	}
	for other := range d.names {
		if len(d.names) < maxNames {
			break
		}
		delete(d.names, other)
	}
	d.names[q.name] = change(n)
	return d.names[q.name]
}

// verified returns the statements in a node's answer that the right organisation has signed. Any other counts as one
// that the node has withheld.
func (q *lookup) verified(answer [][]byte) (all []*org.Statement) {
	for _, b := range answer {
		s, err := org.ParseAny(b)
		if err == nil && (s.Kind == org.Name && s.Subject == q.name && q.ofName.known && s.From(q.ofName.key) ||
			q.mailbox != "" && s.Entitles(q.name, q.mailbox) && q.ofMailbox.known && s.From(q.ofMailbox.key)) {
			all = append(all, s)
		}
	}
	return all
}

func (n *signedName) titlesFor(q lookup, usable func(at time.Time) bool) (titles []*org.Statement) {
	for _, t := range n.titles {
		if q.mailbox != "" && t.root == q.ofMailbox.key && usable(t.at) && t.Entitles(q.name, q.mailbox) {
			titles = append(titles, t.Statement)
		}
	}
	return titles
}

// with returns what is known after a node's verified answer. Signed keys are never forgotten, so that a node cannot
// take back the news of a replaced key.
func (n *signedName) with(q lookup, answer []*org.Statement, now time.Time) signedName {
	next := signedName{root: n.root, at: now, keys: slices.Clone(n.keys), retired: n.retired}
	for _, t := range n.titles[max(0, len(n.titles)-maxTitles):] {
		if q.mailbox == "" || !t.Entitles(q.name, q.mailbox) {
			next.titles = append(next.titles, t)
		}
	}
	for _, s := range answer {
		switch i := slices.IndexFunc(next.keys, s.SaysSame); {
		case s.Kind == org.Title:
			next.titles = append(next.titles, signedTitle{s, q.ofMailbox.key, now})
		case i < 0:
			next.keys = append(next.keys, s)
		case !s.Issued.Before(next.keys[i].Issued): // A past statement follows its plain form in the answer.
			next.keys[i] = s
		}
	}
	return next
}

// verdictOn returns what an organisation says of a claim. It fails only if the client requires a signature, remembers
// no valid one, and cannot ask the cluster.
func (d *directory) verdictOn(ctx context.Context, claim *pinstore.Claim, by authority) (org.Verdict, *Error) {
	if !by.known || d.c.transport == nil || wire.CheckPrincipal(claim.Name) != nil {
		return org.Verdict{}, nil
	}
	now := d.c.now()
	judge := func(keys []*org.Statement) org.Verdict { return org.Judge(keys, claim.Name, claim.Keys(), now) }
	q := lookup{name: claim.Name, ofName: by, within: glanceWithin}
	q.enough = func(keys, _ []*org.Statement) bool { return len(keys) == 0 || judge(keys).EverSigned() }
	if by.enforced {
		q.within = lookUpWithin
		q.enough = func(keys, _ []*org.Statement) bool { return judge(keys).Signed != nil }
	}
	keys, _, failed := d.find(ctx, q)
	v := judge(keys)
	v.Retired = d.update(q, nil).retired
	if v.Signed != nil || !by.enforced {
		return v, nil
	}
	return v, failed
}

// signedUntil returns until when organisations have vouched for a claim, and also for its title for a mailbox unless
// that is empty. It is zero if they never have.
func (d *directory) signedUntil(ctx context.Context, claim *pinstore.Claim, mailbox string) (time.Time, *Error) {
	q, err := d.lookupFor(claim.Name, mailbox)
	if err != nil || !q.ofName.known || wire.CheckPrincipal(claim.Name) != nil {
		return time.Time{}, err
	}
	end := func(keys, titles []*org.Statement) time.Time {
		v := org.Judge(keys, claim.Name, claim.Keys(), d.c.now())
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
				titled = latest(titled, title.CoversUntil())
			}
		}
		return earlier(v.Until, titled)
	}
	q.enough = func(keys, titles []*org.Statement) bool { return !end(keys, titles).IsZero() }
	keys, titles, failed := d.find(ctx, q)
	if until := end(keys, titles); !until.IsZero() || failed == nil || !failed.Retryable {
		return until, nil
	}
	return time.Time{}, failed
}

// checkOwner returns the claim of a mailbox's owner, with what organisations have signed about it. It fails if the
// name or the title is not signed although the client enforces that. With always, it requires both in any case.
func (d *directory) checkOwner(ctx context.Context, owner *pinstore.Claim, mailbox string, always bool,
) (pinstore.OwnerClaim, error) {
	claim := pinstore.OwnerClaim{Claim: *owner, Mailbox: mailbox}
	if d.c.is(owner.Name, owner.Key) {
		return claim, nil
	}
	q, err := d.lookupFor(owner.Name, mailbox)
	if err != nil {
		return claim, err
	}
	claim.By = q.ofName.forPins()
	needsTitle := always || q.ofMailbox.enforced
	if !needsTitle && !q.ofName.enforced {
		return claim, nil
	}
	found, refused := d.judgeOwner(ctx, q, owner, needsTitle)
	if refused != nil {
		return claim, refused
	}
	claim.Signed, claim.Titled = found.Name.Signed.Since, needsTitle
	return claim, nil
}

// judgeOwner returns an error unless an owner has a signed name, and a title if it needs one.
func (d *directory) judgeOwner(ctx context.Context, q lookup, owner *pinstore.Claim, needsTitle bool,
) (found org.Ownership, refused *Error) {
	now := d.c.now()
	check := func(keys, titles []*org.Statement) *Error {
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
	q.enough = func(keys, titles []*org.Statement) bool { return check(keys, titles) == nil }
	keys, titles, failed := d.find(ctx, q)
	if refused = check(keys, titles); refused != nil {
		return found, cmp.Or(failed, refused)
	}
	return found, nil
}

// checkNamed returns an error unless an owner that a publisher has named is signed or pinned. Without an organisation,
// it only warns. The key of a pinned name is left to the pins.
func (d *directory) checkNamed(ctx context.Context, owner *pinstore.Claim, mailbox string) error {
	if _, pinned, err := d.c.opts.Pins.Lookup(owner.Name); err != nil {
		return pinstore.CallError(err)
	} else if pinned || d.c.is(owner.Name, owner.Key) {
		return nil
	}
	by, err := d.authorityOf(owner.Name)
	if err != nil {
		return err
	}
	if !by.known {
		d.c.warn(mailbox, "the named owner is a first contact, so a node could have supplied its key; compare its "+
			"fingerprint, which sealmq trust ls shows")
		return nil
	}
	by.enforced = true
	switch v, err := d.verdictOn(ctx, owner, by); {
	case err != nil:
		return err
	case v.Signed == nil:
		return owner.Unverified()
	}
	return nil
}

// addTitleAtHome looks up the title of another owner for a mailbox under the client's own name, if the pins need one.
// It reports whether they need one that is missing.
func (d *directory) addTitleAtHome(ctx context.Context, claim *pinstore.OwnerClaim) (missing bool, err error) {
	if intrudes, err := d.c.opts.Pins.store.IntrudesAtHome(claim); !intrudes || !claim.By.Exists {
		return intrudes, err
	}
	_, err = d.checkOwner(ctx, &claim.Claim, claim.Mailbox, true)
	if err != nil && errs.As(err).Retryable {
		return false, err
	}
	claim.Titled = err == nil
	return !claim.Titled, nil
}

// checkSubscriber returns an error unless the owner that a node has listed for a mailbox has a title for it. That only
// saves work: the key that a message is sealed to must pass checkOwner.
func (d *directory) checkSubscriber(ctx context.Context, owner, mailbox string) error {
	q, err := d.lookupFor(owner, mailbox)
	if err != nil {
		return err
	}
	claim, now := &pinstore.Claim{Name: owner}, d.c.now()
	q.enough = func(_, titles []*org.Statement) bool { return checkTitle(claim, mailbox, titles, now) == nil }
	var keys, titles []*org.Statement
	var failed *Error
	if q.ofMailbox.known {
		keys, titles, failed = d.find(ctx, q)
	}
	if refused := checkTitle(claim, mailbox, titles, now); refused != nil {
		if org.EndedAsPlanned(keys, owner, now) {
			refused = claim.Unsigned("was signed only for a time that has ended", refused.Hint)
		}
		return cmp.Or(failed, refused)
	}
	return nil
}

func (d *directory) lookupFor(name, mailbox string) (q lookup, err *Error) {
	q = lookup{name: name, mailbox: mailbox, within: lookUpWithin}
	if q.ofName, err = d.authorityOf(name); err == nil {
		q.ofMailbox, err = d.authorityOf(mailbox)
	}
	return q, err
}

func checkTitle(owner *pinstore.Claim, mailbox string, titles []*org.Statement, now time.Time) *Error {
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
	const sign = "ask the service's owner for the output of sealmq id show --key, and run this where the " +
		"organisation's key is: sealmq org sign NAME KEY"
	switch {
	case v.Other:
		return "is not the key that the organisation has signed for this name",
			"If a restore has brought back a former key, the owner runs: sealmq mailbox create MAILBOX --ensure. " +
				"If the service has a new key, " + sign
	case !v.Until.IsZero():
		return "was signed only until " + v.Until.Format(time.DateOnly),
			"If the service should still have access, run this where the organisation's key is: sealmq renew NAME"
	}
	return "is not signed by the organisation", "If the service is genuine, " + sign
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }
func latest(a, b time.Time) time.Time  { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
