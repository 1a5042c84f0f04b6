package doctor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
)

// Names says how far the services and mailboxes of a cluster are signed, according to the nodes.
type Names struct {
	Key        [32]byte        // of the organisation; zero if no certificate names one
	Rules      *org.Membership // in the newest certificate that names an organisation
	Replaced   bool            // a successor of Key has signed something
	Services   []Service
	Untitled   []Untitled
	Statements []*org.Statement // that the organisation has signed, and that have not expired
	EndSoon    []*org.Statement // those in use that are overdue for renewal

	// UnusedGrants has the titles that services lack for mailboxes which they may create, and have not.
	UnusedGrants []Untitled
	// MayLag has the services that are not known to start with Key, if that has replaced another key.
	MayLag []string

	Messages, Occupied uint64 // the stored messages, and the mailboxes that have them
}

// Service is a service that has a certificate or a mailbox.
type Service struct {
	Name     string
	Until    time.Time // when its signed name expires; zero if it has none for the key of its mailboxes
	Enforces bool      // its newest certificate names an organisation, and the time of the enforcement

	Temporary bool // that certificate is renewed only by name
	Blocked   bool // it is removed or blocked, so a signature would not help

	// UnsignedKey is the fingerprint of a key of its mailboxes that only succeeds the signed one, or empty.
	UnsignedKey string

	issued time.Time  // of that certificate; zero if it has none
	root   [32]byte   // the organisation's key in it
	keys   [][32]byte // the identity keys of its mailboxes
}

// ReadNames compares the services and mailboxes of a cluster with what an organisation has signed. If key is zero, that
// is the organisation in the newest certificate. The caller needs the admin permission on all mailboxes.
func ReadNames(ctx context.Context, c *client.Client, key [32]byte) (*Names, error) {
	certificates, err := admin.New(c).Certificates(ctx)
	if err != nil {
		return nil, err
	}
	stored, err := admin.New(c).Statements(ctx)
	if err != nil {
		return nil, err
	}
	grants, err := client.Collect(admin.New(c).Grants(ctx, admin.GrantFilter{}))
	if err != nil {
		return nil, err
	}
	s := newNameSurvey(key, certificates, stored, time.Now())
	s.addGrantees(grants)
	for box, err := range c.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return nil, err
		}
		s.addMailbox(&box, grants)
	}
	if s.otherKeys, err = findOtherKeys(ctx, c, s.Key); err != nil {
		return nil, err
	}
	if s.Rules != nil && s.Rules.Signer.Endorsement != nil {
		if s.MayLag, err = listPendingServices(ctx, c, s.now); err != nil {
			return nil, err
		}
	}
	names := s.buildResult()
	names.UnusedGrants = s.listUnusedGrants(grants)
	markBlockedOwners(ctx, c, names)
	return names, nil
}

// listPendingServices returns the services that have a pending renewal which has not expired.
func listPendingServices(ctx context.Context, c *client.Client, now time.Time) (names []string, err error) {
	pending, err := admin.New(c).PendingRenewals(ctx)
	for _, der := range pending {
		if c, err := pki.ParseCertificateDER(der); err == nil && c.Name.Role == pki.Service && now.Before(c.Until) {
			names = append(names, c.Name.ID)
		}
	}
	return slices.Compact(names), err
}

// nameSurvey collects a cluster's certificates, statements and mailboxes, from which it builds [Names].
type nameSurvey struct {
	Names
	now      time.Time
	services map[string]*Service
	about    map[string][]*org.Statement // by subject; "" has those for patterns
	used     map[*org.Statement]bool
	owned    []ownedMailbox
	untitled map[Untitled][]string // the names of the mailboxes

	otherKeys map[string]bool // see findOtherKeys
}

// newNameSurvey begins a survey with the cluster's encoded certificates and statements. It keeps the unexpired
// statements from the organisation with this key. A zero key means the one in the newest certificate.
func newNameSurvey(key [32]byte, certificates, stored [][]byte, now time.Time) *nameSurvey {
	s := &nameSurvey{
		Names: Names{Key: key}, now: now, services: map[string]*Service{}, about: map[string][]*org.Statement{},
		used: map[*org.Statement]bool{}, untitled: map[Untitled][]string{},
	}
	s.Rules = NewestRules(certificates)
	if s.Rules != nil && key == [32]byte{} {
		s.Key = s.Rules.Signer.Key
	}
	for _, der := range certificates {
		c, err := pki.ParseCertificateDER(der)
		if err != nil || c.Name.Role != pki.Service || now.After(c.Until) {
			continue
		}
		m, _ := org.MembershipOf(c.X509())
		if service := s.ensureService(c.Name.ID); c.Issued.After(service.issued) {
			*service = Service{Name: c.Name.ID, issued: c.Issued}
			service.Temporary = pki.IsTemporary(c.Until.Sub(c.Issued))
			if m != nil {
				service.Enforces, service.root = !m.Enforced.IsZero(), m.Signer.Key
			}
		}
	}
	for _, b := range stored {
		if st, err := org.Parse(b); err == nil && now.Before(st.Until) && s.Key != [32]byte{} && st.From(s.Key) {
			s.Replaced = s.Replaced || st.Signer.Key != s.Key
			subject := st.Subject
			if st.ForMany() {
				subject = ""
			}
			s.Statements, s.about[subject] = append(s.Statements, st), append(s.about[subject], st)
		}
	}
	return s
}

// NewestRules returns the membership in the newest of these certificates that has one, or nil.
func NewestRules(certificates [][]byte) (rules *org.Membership) {
	var newest time.Time
	for _, der := range certificates {
		if c, err := pki.ParseCertificateDER(der); err == nil && c.Issued.After(newest) {
			if m, _ := org.MembershipOf(c.X509()); m != nil {
				rules, newest = m, c.Issued
			}
		}
	}
	return rules
}

// ensureService returns the entry for a service, which it creates if necessary.
func (s *nameSurvey) ensureService(name string) *Service {
	if s.services[name] == nil {
		s.services[name] = &Service{Name: name}
	}
	return s.services[name]
}

// addGrantees adds the services that only grants name, unless the cluster is migrated. Early versions kept no
// certificates, so a sender that has not connected since the upgrade is known in no other way.
func (s *nameSurvey) addGrantees(grants []admin.Grant) {
	if s.Rules != nil && !s.Rules.Enforced.IsZero() {
		return
	}
	for _, g := range grants {
		if pki.CheckID(g.Subject) == nil {
			s.ensureService(g.Subject)
		}
	}
}

// addMailbox counts a mailbox's messages, and records its owner's key and whether a title covers it. The grants suggest
// the pattern for a missing title.
func (s *nameSurvey) addMailbox(box *client.Mailbox, grants []admin.Grant) {
	if stored := box.Ready + box.Leased + box.Parked + box.Behind + box.Dead + box.Retained; stored > 0 {
		s.Messages, s.Occupied = s.Messages+stored, s.Occupied+1
	}
	if pki.CheckID(box.Owner) != nil { // An operator's mailbox never has keys.
		return
	}
	if owner := s.ensureService(box.Owner); box.OwnerKey != [32]byte{} && !slices.Contains(owner.keys, box.OwnerKey) {
		owner.keys = append(owner.keys, box.OwnerKey)
	}
	owned := ownedMailbox{box.Name, box.Owner}
	s.owned = append(s.owned, owned)
	title := cmp.Or(org.TitleOf(s.about[box.Owner], box.Owner, box.Name), org.TitleOf(s.about[""], box.Owner, box.Name))
	if title != nil {
		s.used[title] = true
		return
	}
	s.addUntitled(owned, grants)
}

// buildResult completes the survey with each service's signed name, the overdue statements and the missing titles.
func (s *nameSurvey) buildResult() *Names {
	for _, name := range slices.Sorted(maps.Keys(s.services)) {
		var newest *org.Statement
		for _, st := range s.about[name] {
			if st.Kind == org.Name && (newest == nil || st.Since.After(newest.Since)) {
				newest = st
			}
		}
		if newest != nil && !s.otherKeys[name] {
			s.services[name].Until, s.used[newest] = newest.Until, true
			s.services[name].noteUnsignedKey(newest.Key)
		}
		s.Services = append(s.Services, *s.services[name])
	}
	for _, st := range s.Statements {
		if s.used[st] && st.EndsSoon(s.now) && s.isRenewed(st) {
			s.EndSoon = append(s.EndSoon, st)
		}
	}
	s.Untitled = s.listUntitled()
	return &s.Names
}

// isRenewed reports whether a routine renewal extends a statement in use. It leaves out the services that have no
// usable certificate, and the names of temporary ones.
func (s *nameSurvey) isRenewed(st *org.Statement) bool {
	service := s.services[st.Subject]
	return st.ForMany() || !service.issued.IsZero() && (st.Kind == org.Title || !service.Temporary)
}

// noteUnsignedKey sets s.UnsignedKey if one of the service's mailboxes has another key than the signed one.
func (s *Service) noteUnsignedKey(signed [32]byte) {
	for _, key := range s.keys {
		if key != signed {
			s.UnsignedKey = envelope.Fingerprint(key)
		}
	}
}

// SettleSuccessor says what to do about [Service.UnsignedKey].
const SettleSuccessor = "first check whether somebody has started a switch or a rekey. If so, finish replacing the " +
	"key by repeating that command, such as sealmq --context FILE id rekey --switch --yes. If sealmq id show then " +
	"has this key, sign it in place of the former key with sealmq service update FILE or sealmq org sign. If " +
	"nobody has started one, a thief may have rekeyed, so block the service and replace its keys: sealmq service " +
	"update FILE --stolen"

// Unsigned returns the names of the services that are not signed, except for blocked ones.
func (n *Names) Unsigned() []string {
	return n.filterServiceNames(func(s Service) bool { return s.Until.IsZero() && !s.Blocked })
}

// Unmigrated returns the names of the services whose certificates are from before the migration to signed names,
// and which "sealmq org init" renews.
func (n *Names) Unmigrated() []string {
	return n.filterServiceNames(func(s Service) bool {
		return !s.Enforces && !s.issued.IsZero() && (!s.Temporary || n.Key == [32]byte{})
	})
}

// OutdatedTemporary returns the names of the services whose temporary certificates do not name the organisation's key.
func (n *Names) OutdatedTemporary() []string {
	return n.filterServiceNames(func(s Service) bool { return s.Temporary && s.root != n.Key })
}

// WithFormerKey returns the names of the services whose certificates name a key that has been replaced, except for
// those of [Names.OutdatedTemporary].
func (n *Names) WithFormerKey() []string {
	return n.filterServiceNames(func(s Service) bool {
		return s.root != [32]byte{} && (n.Replaced || s.root != n.Key && !s.Temporary)
	})
}

// FollowReplacement says what to do about certificates that name a replaced key.
const FollowReplacement = "finish the replacement where the CAs are: sealmq org init. If the key is kept elsewhere, " +
	"first copy its newest org.pem there. If nobody has the newest key, it is lost or a thief's: see " +
	"docs/operating/organisation.md"

// UpdateCredentials says what to do about [Names.MayLag].
const UpdateCredentials = "let each connect once. If it has a credentials file, first run sealmq service update " +
	"FILE --yes, and deploy that file. Replace other read-only certificates too"

// filterServiceNames returns the names of the services for which is returns true.
func (n *Names) filterServiceNames(is func(Service) bool) (names []string) {
	for _, s := range n.Services {
		if is(s) {
			names = append(names, s.Name)
		}
	}
	return names
}

// checkSignedNames reports gaps that would let a node impersonate a service, such as a replaced organisation key.
// It also reports names and titles that are missing, overlap or expire soon.
func (d *diagnosis) checkSignedNames(n *Names) {
	const named = 5
	if early := n.Unmigrated(); len(early) > 0 {
		d.add(namesUnsigned, "certificates", "%d service(s) have a certificate from before signed names, such as %s",
			len(early), joinList(early[:min(len(early), named)])).advise("where the CAs are: sealmq org init")
	}
	if n.Key == [32]byte{} {
		return
	}
	if behind := n.WithFormerKey(); len(behind) > 0 {
		d.add(formerOrgKey, "", "%d service(s) have a certificate that names a replaced key, such as %s", len(behind),
			joinList(behind[:min(len(behind), named)])).advise(FollowReplacement)
	} else if len(n.MayLag) > 0 {
		d.add(formerOrgKey, "", "%d service(s) may still start with the former key, such as %s", len(n.MayLag),
			joinList(n.MayLag[:min(len(n.MayLag), named)])).advise(UpdateCredentials)
	}
	for _, name := range n.OutdatedTemporary() {
		d.add(formerOrgKey, name, "the temporary certificate of %s does not name the organisation's present key", name).
			advise("where the CAs are, extend it: sealmq renew %s. Or end its access: sealmq block %[1]s", name)
	}
	if unsigned := n.Unsigned(); len(unsigned) > 0 {
		d.add(namesUnsigned, "names", "%d service(s) have no signed name, such as %s", len(unsigned),
			joinList(unsigned[:min(len(unsigned), named)])).advise("sealmq org status")
	}
	for _, s := range n.Services {
		if s.UnsignedKey != "" {
			d.add(successorUnsigned, s.Name, "mailboxes of %s have the key %s, which only its predecessor vouches for",
				s.Name, s.UnsignedKey).advise(SettleSuccessor)
		}
	}
	if len(n.Untitled) > 0 {
		first := n.Untitled[0]
		d.add(namesUnsigned, "titles", "%d title(s) are missing, such as that of %s for %s", len(n.Untitled),
			first.Owner, first.Resource).advise("sealmq org status")
	}
	if first, second := org.FindRivals(n.Statements); first != nil {
		d.add(titlesOverlap, "", "the title of %s for %s overlaps that of %s for %s, so a node can choose the reader",
			first.Subject, first.Resource, second.Subject, second.Resource).
			advise("unless they are meant to share these mailboxes, remove the wrong title: sealmq org withdraw '%s' "+
				"'%s', or sealmq org withdraw '%s' '%s'", first.Subject, first.Resource, second.Subject,
				second.Resource)
	}
	if len(n.EndSoon) > 0 {
		first := slices.MinFunc(n.EndSoon, func(a, b *org.Statement) int { return a.Until.Compare(b.Until) })
		d.add(statementsEnding, "", "%d statement(s) are overdue; one about %s expires at %s", len(n.EndSoon),
			first.Subject, formatTime(first.Until.UnixMilli())).
			advise("where the organisation's key is: sealmq renew. If they stay overdue, run there: sealmq org status")
	}
}
