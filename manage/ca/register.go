package ca

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
)

// Register tracks the certificates that the CAs in a directory have issued, from local files and from a cluster's
// reports. Nodes and backups are not trusted: a reported certificate counts only if a CA has signed it, and a report
// never overrides an operator's local decision.
type Register struct {
	Unread []error // one error for each unreadable file

	ca          string
	byKey       map[[sha256.Size]byte]*Certificate
	byPrincipal map[string][]*Certificate
	disputed    map[[sha256.Size]byte]*pki.Certificate // kept here too, because the directory may be read-only

	organisedSince func() time.Time
}

// OpenRegister reads the [Certificates] of the CAs in a directory.
func OpenRegister(ca string) *Register {
	all, unread := Certificates(ca)
	r := &Register{
		Unread: unread, ca: ca, byKey: map[[sha256.Size]byte]*Certificate{}, byPrincipal: map[string][]*Certificate{},
		disputed: map[[sha256.Size]byte]*pki.Certificate{},
	}
	r.organisedSince = sync.OnceValue(r.findOrganisedSince)
	for i := range all {
		r.add(&all[i])
	}
	return r
}

// add indexes a certificate in memory by its key and its principal. It writes no file.
func (r *Register) add(c *Certificate) {
	r.byKey[c.Key()] = c
	r.byPrincipal[c.Name.Principal()] = append(r.byPrincipal[c.Name.Principal()], c)
}

// All returns the certificates sorted by name.
func (r *Register) All() (all []*Certificate) {
	for _, some := range r.byPrincipal {
		all = append(all, some...)
	}
	slices.SortStableFunc(all, func(a, b *Certificate) int {
		return cmp.Or(strings.Compare(a.Name.String(), b.Name.String()), a.Issued.Compare(b.Issued))
	})
	return all
}

// Of returns a principal's certificates, including retired ones.
func (r *Register) Of(principal string) []*Certificate { return r.byPrincipal[principal] }

// ForKey returns the registered certificate with the same key as c, or nil.
func (r *Register) ForKey(c *pki.Certificate) *Certificate {
	return r.byKey[sha256.Sum256(c.PublicKey())]
}

// RenewsNode reports whether a node has a certificate of each kind that is not retired.
func (r *Register) RenewsNode(node string) bool {
	kinds := map[pki.Kind]bool{}
	for _, c := range r.Of(string(pki.Node) + "/" + node) {
		if !c.Retired {
			kinds[c.Name.Kind] = true
		}
	}
	return len(kinds) == len(Kinds)
}

// Check returns an error unless the current CA or its predecessor signed the certificate.
func (r *Register) Check(c *pki.Certificate) error {
	authority, err := pki.LoadAuthority(r.ca, c.Name.Kind)
	if err != nil {
		return err
	}
	return authority.Check(c)
}

// CopyAll creates any missing copies, so that the CA directory alone lists all certificates to renew.
func (r *Register) CopyAll() error {
	for _, c := range r.byKey {
		if !c.Found {
			if err := ignoreReadOnly(c.ensureTraceFile(r.ca)); err != nil {
				return err
			}
		}
		if c.Copy != "" || r.Check(c.Certificate) != nil {
			continue
		}
		if err := ignoreReadOnly(signedHereFolder.writeCopy(r.ca, c)); err != nil {
			return err
		}
	}
	return nil
}

// Learn adds the certificate of a client that a cluster has reported, and stores a copy if it is new. isRetired
// is true if the cluster reports that the certificate must not be renewed. An error explains why it was rejected.
func (r *Register) Learn(reported *pki.Certificate, isRetired bool) error {
	if role := reported.Name.Role; role == pki.Node || role == pki.Person {
		return nil // the certificates of nodes that a restore has replaced must end
	}
	known := r.ForKey(reported)
	if known != nil && (known.Retired || known.Name != reported.Name) {
		return nil
	}
	err := r.Check(reported)
	if err == nil && time.Until(reported.Issued) > time.Minute {
		err = fmt.Errorf("is dated %s, in the future; check the clock of this host",
			reported.Issued.UTC().Format(time.RFC3339))
	}
	if err != nil {
		if known != nil || isRetired {
			return nil
		}
		return err
	}
	c := &Certificate{Certificate: reported, Found: true}
	current, err := c.Current(r.ca)
	switch {
	case err != nil:
		return err
	case known == nil:
		c.Deleted = r.wasDeleted(c)
		if c.Deleted {
			if err := ignoreReadOnly(deletedFolder.writeCopy(r.ca, c)); err != nil {
				return err
			}
		}
		r.add(c)
		known = c
		err = c.keepCopy(r.ca)
	case reported.Issued.After(known.Issued) && (current || known.Found):
		if !known.Found && !isRetired {
			if err := r.checkNewer(c, known); err != nil {
				return err
			}
		}
		if !known.Found || isRetired {
			if err := ignoreReadOnly(learnedFolder.writeCopy(r.ca, c)); err != nil {
				return err
			}
		}
		known.Certificate, known.Behind = reported, len(known.Files) > 0
		if !isRetired {
			err = known.keepCopy(r.ca)
		}
	}
	if err == nil && isRetired && !known.Issued.After(reported.Issued) {
		err = ignoreReadOnly(known.Retire(r.ca))
	}
	return err
}

// NoteBlock notes that an operator has blocked the certificates of a principal that were issued before a time.
func (r *Register) NoteBlock(principal string, before time.Time) (err error) {
	for _, c := range r.Of(principal) {
		if c.Issued.Before(before) && c.Name.Role != pki.Node && r.Check(c.Certificate) == nil {
			err = cmp.Or(err, c.SetBlocked(r.ca, true))
		}
	}
	return err
}

// NoteUnblock notes that an operator has unblocked a principal.
func (r *Register) NoteUnblock(principal string) (err error) {
	for _, c := range r.Of(principal) {
		err = cmp.Or(err, c.SetBlocked(r.ca, false))
	}
	return err
}

// HasRival reports whether the certificate's principal has another key in use. One key may have replaced the other.
func (r *Register) HasRival(c *Certificate) bool {
	return slices.ContainsFunc(r.Of(c.Name.Principal()), func(other *Certificate) bool {
		if other.Key() == c.Key() || other.Retired || other.Blocked {
			return false
		}
		_, temporary, _ := other.Lifetime(r.ca)
		return !temporary || time.Now().Before(other.Until)
	})
}

// Doubt returns why an operator must confirm a certificate before it is renewed, or "" if no confirmation is needed.
func (r *Register) Doubt(c *Certificate) string {
	if !c.Found {
		return ""
	}
	newer := func(other *Certificate) bool { return other.Issued.After(c.Issued) } // even if that is out of use
	switch current, _ := c.Current(r.ca); {
	case r.HasRival(c), slices.ContainsFunc(r.Of(c.Name.Principal()), newer):
		return "another key exists for the same name"
	case !current:
		return "it was signed by a previous CA, whose key may have been stolen"
	case c.Name.Role == pki.Human:
		return "it is an operator certificate"
	case c.Name.Role == pki.Issuing:
		return "it is an issuer certificate"
	case c.Name.Role != pki.Service:
		return "it is a " + string(c.Name.Role) + " certificate"
	case time.Now().After(c.Until):
		return "it has expired"
	case c.Deleted:
		return "its files were deleted from this machine"
	}
	return ""
}
