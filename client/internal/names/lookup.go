package names

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

const (
	// statementsFresh is how long the client relies on statements before it asks for them again.
	statementsFresh = 5 * time.Minute
	// askAgainAfter is how long it relies on them even if it has a reason for doubt.
	askAgainAfter = 2 * time.Second
	// LookupTimeout limits a lookup that a message depends on.
	LookupTimeout = 5 * time.Second
	// maxNames limits how many names the directory remembers, and maxTitles how many titles for each.
	maxNames, maxTitles = 1 << 16, 256
)

// lookup is a question about a name, and perhaps about its title for a mailbox.
type lookup struct {
	name, mailbox     string
	ofName, ofMailbox authority
	// enough reports whether the answer that is remembered will do.
	enough func(keys, titles []*org.Statement) bool
}

func (d *Directory) newLookup(name, mailbox string) (q lookup, err *errs.Error) {
	q = lookup{name: name, mailbox: mailbox}
	if q.ofName, err = d.authorityOf(name); err == nil {
		q.ofMailbox, err = d.authorityOf(mailbox)
	}
	return q, err
}

// Remembered is a context with which the checks of an owner never wait for the cluster.
type Remembered struct{ context.Context }

var errNotRemembered = errs.Unreachable(nil, "the statements must be fetched")

// WithoutFetching returns a context in which a check fails if it would have to ask the cluster.
func WithoutFetching(ctx context.Context) *Remembered { return &Remembered{Context: ctx} }

// findStatements returns the verified statements for a lookup. If the cluster cannot be asked, it returns those that it
// remembers, with the error.
func (d *Directory) findStatements(ctx context.Context, q lookup) (keys, titles []*org.Statement, failed *errs.Error) {
	if wire.CheckPrincipal(q.name) != nil || q.mailbox != "" && wire.CheckName(q.mailbox) != nil {
		return nil, nil, nil // Nothing is signed about it, and a node would end the connection.
	}
	now := d.host.Now()
	fresh := func(at time.Time) bool { return now.Sub(at).Abs() < statementsFresh }
	known := d.updateName(q, nil)
	mayBeBack := known.retired && q.mailbox == "" // The name can get a new certificate at any moment.
	titles = known.titlesFor(q, fresh)
	if fresh(known.at) && !mayBeBack && q.enough(known.keys, titles) {
		return known.keys, titles, nil
	}
	if _, ok := ctx.(*Remembered); ok {
		return nil, nil, errNotRemembered
	}
	ctx, stop := context.WithTimeout(ctx, LookupTimeout)
	defer stop()
	shown, err := d.host.FetchStatements(ctx, q.name, q.mailbox)
	if err != nil {
		return known.keys, known.titlesFor(q, func(time.Time) bool { return true }), errs.As(err)
	}
	answer := q.verifyAnswer(shown)
	d.noteEarlySightings(ctx, answer, now)
	known = d.updateName(q, func(n signedName) signedName {
		if q.mailbox == "" {
			n.retired = slices.ContainsFunc(shown, org.IsRetiredNote)
		}
		return n.mergeAnswer(q, answer, now)
	})
	return known.keys, known.titlesFor(q, fresh), nil
}

// ExpireStatements makes the next lookup of a name ask the cluster, unless one has just done so.
func (d *Directory) ExpireStatements(name string) {
	now := d.host.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if n, ok := d.names[name]; ok && now.Sub(n.at).Abs() >= askAgainAfter {
		n.at = time.Time{}
		d.names[name] = n
	}
}

// expireTitles makes the next lookup of a name ask the cluster.
func (d *Directory) expireTitles(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n, ok := d.names[name]; ok {
		n.at = time.Time{}
		d.names[name] = n
	}
}

// updateName returns what is known about the name of a lookup, after a change unless that is nil.
func (d *Directory) updateName(q lookup, change func(signedName) signedName) signedName {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.names[q.name]
	if n.root != q.ofName.key {
		n = signedName{root: q.ofName.key}
	}
	if change == nil {
		return n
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

// verifyAnswer returns the statements in a node's answer that the right organisation has signed. Any other counts as
// one that the node has withheld.
func (q *lookup) verifyAnswer(answer [][]byte) (all []*org.Statement) {
	for _, b := range answer {
		s, err := org.ParseAny(b)
		if err == nil && (s.Kind == org.Name && s.Subject == q.name && q.ofName.known && s.From(q.ofName.key) ||
			q.mailbox != "" && s.Entitles(q.name, q.mailbox) && q.ofMailbox.known && s.From(q.ofMailbox.key)) {
			all = append(all, s)
		}
	}
	return all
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

// titlesFor returns the cached titles that entitle the name of a lookup to its mailbox. usable decides by the time at
// which a title was fetched whether it is still recent enough.
func (n *signedName) titlesFor(q lookup, usable func(at time.Time) bool) (titles []*org.Statement) {
	for _, t := range n.titles {
		if q.mailbox != "" && t.root == q.ofMailbox.key && usable(t.at) && t.Entitles(q.name, q.mailbox) {
			titles = append(titles, t.Statement)
		}
	}
	return titles
}

// mergeAnswer returns what is known after a node's verified answer. Signed keys are never forgotten, so that a node
// cannot take back the news of a replaced key.
func (n *signedName) mergeAnswer(q lookup, answer []*org.Statement, now time.Time) signedName {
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
