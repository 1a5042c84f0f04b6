package renewal

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
)

// A renewal cannot extend a statement without the organisation's key, and must not extend a replaced identity key. Mail
// stops when such a statement expires, so the run fails in good time.

// learnSuccessors notes the successors of signed keys that the tree's directories and the cluster's mailboxes have,
// before some certificates are renewed.
func (r *Renewal) learnSuccessors(ctx context.Context, wanted []*ca.Certificate, named bool) error {
	if !r.signer.CanSign() || r.Retire {
		return nil
	}
	extendsOwner := false
	for _, c := range r.register.All() {
		if c.Name.Role != pki.Service || c.Retired {
			continue
		}
		for _, file := range c.Files {
			parts := credentials.Files{}
			_ = parts.CopyIn(filepath.Dir(file), credentials.Identity, credentials.Lineage) // It may be another user's.
			if err := r.signer.NoteSuccessorIn(parts); err != nil {
				return err
			}
		}
		if !extendsOwner && r.surveyed != nil && r.surveyed.owners[c.Name.ID] && !r.isBlocked(c) {
			isNamed := named && slices.ContainsFunc(wanted, func(w *ca.Certificate) bool { return w.Name == c.Name })
			extendsOwner = isNamed || r.isNameDue(c)
		}
	}
	if !extendsOwner || r.ConnectOperator == nil {
		return nil
	}
	if err := r.askMailboxes(ctx); err != nil {
		r.Say("warning: cannot see whether an owner of mailboxes has replaced its key: %v", err)
	}
	return nil
}

// isNameDue reports whether a routine run would extend the signed name of a certificate's holder.
func (r *Renewal) isNameDue(c *ca.Certificate) bool {
	signed, _ := r.signer.Name(c.Name.ID) // The renewal reports a damaged file.
	current, _ := c.Current(r.CA)
	return signed != nil && (signed.Due(time.Now()) || c.Due(time.Now()) || !current || r.signer.Outdates(c))
}

// operatorWithin limits the wait for an operator's connection. A renewal must also work when that cannot be had,
// because the certificates have expired.
const operatorWithin = 10 * time.Second

// askMailboxes is [LearnFromMailboxes] with a connection of its own.
func (r *Renewal) askMailboxes(ctx context.Context) error {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	briefly, stop := context.WithTimeout(ctx, operatorWithin)
	defer stop()
	c, err := r.ConnectOperator(briefly)
	if err != nil {
		return err
	}
	defer c.Close()
	return LearnFromMailboxes(ctx, c, r.signer, "")
}

// LearnFromMailboxes notes the successors that the mailboxes have in place of signed keys. A node cannot invent one,
// because the former key must have signed it. Unless pattern is empty, only the mailboxes that match it are read.
func LearnFromMailboxes(ctx context.Context, c *client.Client, signer *ca.Organisation, pattern string) error {
	signed, asked := map[string]*org.Statement{}, map[[32]byte]bool{{}: true}
	var owners, mailboxes []string
	for box, err := range c.Mailboxes(ctx, client.MailboxFilter{Pattern: pattern}) {
		if err != nil {
			return err
		}
		if _, read := signed[box.Owner]; !read {
			signed[box.Owner], _ = signer.Name(box.Owner)
		}
		if name := signed[box.Owner]; name != nil && name.Key != box.OwnerKey && !asked[box.OwnerKey] {
			asked[box.OwnerKey] = true
			owners, mailboxes = append(owners, box.Owner), append(mailboxes, box.Name)
		}
	}
	checks, err := c.CheckMailboxes(ctx, signer.Signer.Key, mailboxes...)
	for i, check := range checks {
		if check.UnsignedKey != "" {
			err = cmp.Or(err, signer.NoteSuccessor(owners[i], check.UnsignedKey))
		}
	}
	return err
}

// ReplacedError says that a signed name was not extended, because its key has a successor.
type ReplacedError struct {
	Signed    *org.Statement
	Successor string // its fingerprint
}

func (e *ReplacedError) Error() string {
	return fmt.Sprintf("the signed key of %s is not renewed, because the key %s has replaced it. Both work until %s. "+
		"If sealmq id show on the service's host has that key, sign it in place of the former one: sealmq service "+
		"update FILE, or sealmq org sign %[1]s KEY. If nobody has rekeyed, a thief may have, so replace all keys: "+
		"sealmq service update FILE --stolen", e.Signed.Subject, e.Successor,
		e.Signed.Until.UTC().Format(time.DateOnly))
}

// CheckReplaced returns an error for each signed name that is not extended because its key has a successor, if it is
// due or among the names in renewed. It only says so for the others. signer may be nil.
func CheckReplaced(signer *ca.Organisation, certificates *ca.Register, renewed []string,
	say func(format string, args ...any)) (failed []Failure) {
	if !signer.CanSign() {
		return nil
	}
	replaced, _ := signer.ListReplaced(certificates) // The renewal of the statements reports a damaged file.
	for _, s := range replaced {
		reason := &ReplacedError{s, signer.FindSuccessor(s)}
		if s.Due(time.Now()) || slices.Contains(renewed, s.Subject) {
			err := &ca.Error{Kind: ca.Unconfirmed, Message: reason.Error(), Err: reason}
			failed = append(failed, Failure{s.Subject, err})
		} else {
			say("warning: %v", reason)
		}
	}
	return failed
}

// reportReplaced records the failures of [CheckReplaced]. A run for named certificates answers only for those.
func (r *Renewal) reportReplaced(named bool) {
	var renewed []string
	for _, item := range r.report.Items {
		if item.Renewed {
			renewed = append(renewed, item.Name)
		}
	}
	certificates := r.register
	if r.NewKeys { // That lacks the certificates of the new keys.
		certificates = ca.OpenRegister(r.CA)
	}
	for _, f := range CheckReplaced(r.signer, certificates, renewed, r.Say) {
		if !named || slices.Contains(renewed, f.Name) {
			r.report.addOutcome(f.Name, f.Err)
		}
	}
}

// checkEnding returns an error if a statement in use ends soon, and the organisation's key is not here to renew it.
func (r *Renewal) checkEnding(ctx context.Context) (err error) {
	var reported [][]byte
	var blocks map[string]int64
	if r.surveyed != nil {
		if reported, err = r.cluster.listStatements(ctx, r.Timeout); err != nil {
			return err
		}
		blocks = r.surveyed.blocks
	}
	ending, err := r.register.FindEnding(r.signer, reported, blocks)
	if err != nil || len(ending) == 0 {
		return err
	}
	first := slices.MinFunc(ending, func(a, b *org.Statement) int { return a.Until.Compare(b.Until) })
	return &ca.Error{Kind: ca.Unconfirmed, Message: fmt.Sprintf("%d name(s) or title(s) in use are not renewed, "+
		"because the organisation's key is not in %s. One about %s is valid only until %s, and mail stops without "+
		"it. Run this where the key is: sealmq org renew", len(ending), r.CA, first.Subject,
		first.Until.UTC().Format(time.DateOnly))}
}
