package names

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// nameRules says which signatures the cluster's clients require, as far as their certificates and grants show that.
// It serves only the health checks, and is immutable.
type nameRules struct {
	signers  []org.Signer // the keys of the organisation that certificates name
	enforced bool         // some service refuses unsigned names
	// topics has the grants to send to a pattern, by the part of the pattern before its first wildcard.
	topics map[string][]*storage.Grant
}

// nameRulesCache keeps the rules until a certificate or a grant changes.
type nameRulesCache struct {
	mu           sync.Mutex
	rules        nameRules
	certificates machine.Renewals
	grants       *machine.Grants
}

// loadRules returns the current rules, and rebuilds the parts whose certificates or grants have changed.
func (c *nameRulesCache) loadRules(s *Service) nameRules {
	c.mu.Lock()
	defer c.mu.Unlock()
	var waiting []Certificate
	if len(c.rules.signers) == 0 {
		waiting = s.Certificates.listQueued()
	}
	// The control group replaces its map of certificates for each change.
	if now := s.control.Renewals(); reflect.ValueOf(now).Pointer() != reflect.ValueOf(c.certificates).Pointer() {
		c.certificates = now
		c.rules.signers, c.rules.enforced = readMemberships(s.Certificates.listStored())
	}
	if now := s.control.Grants(); now != c.grants {
		c.grants = now
		c.rules.topics = indexTopics(now)
	}
	rules := c.rules
	if len(rules.signers) == 0 { // A new cluster can take a second to store its first certificates.
		rules.signers, rules.enforced = readMemberships(waiting)
	}
	return rules
}

// listQueued returns the certificates that this node has seen, and that the cluster does not keep yet.
func (k *Certificates) listQueued() (all []Certificate) {
	k.mu.Lock()
	waiting := maps.Clone(k.waiting)
	k.mu.Unlock()
	for _, seen := range waiting {
		if c, ok := parseKnownCertificate(seen.Certificate); ok {
			all = append(all, c)
		}
	}
	return all
}

// readMemberships returns the distinct signers of organisations that the certificates name, and whether any certificate
// enforces signed names.
func readMemberships(certificates []Certificate) (signers []org.Signer, enforced bool) {
	for _, c := range certificates {
		m := c.membership
		if m == nil {
			continue
		}
		enforced = enforced || !m.Enforced.IsZero()
		if !slices.ContainsFunc(signers, func(s org.Signer) bool { return s.Key == m.Signer.Key }) {
			signers = append(signers, m.Signer)
		}
	}
	return signers, enforced
}

// indexTopics returns the grants to send to a pattern, by the part of the pattern before its first wildcard.
func indexTopics(grants *machine.Grants) map[string][]*storage.Grant {
	topics := map[string][]*storage.Grant{}
	for g := range grants.List("", [8]byte{}) {
		if i := strings.IndexAny(g.Resource, "*>"); i >= 0 && wire.Actions(g.Actions)&wire.ActionSend != 0 {
			topics[g.Resource[:i]] = append(topics[g.Resource[:i]], g)
		}
	}
	return topics
}

// needsTitle reports whether some sender would refuse or skip a mailbox without a title.
func (r *nameRules) needsTitle(mb *storage.Mailbox) bool {
	if r.enforced {
		return true
	}
	matches := func(g *storage.Grant) bool { return g.Subject != mb.Owner && wire.Matches(g.Resource, mb.Name) }
	for i := range len(mb.Name) {
		if (i == 0 || mb.Name[i-1] == '.') && slices.ContainsFunc(r.topics[mb.Name[:i]], matches) {
			return true
		}
	}
	return false
}

// isReplaced reports whether a certificate names the successor of a key, so that its holder ignores that key.
func (r *nameRules) isReplaced(key [32]byte) bool {
	return slices.ContainsFunc(r.signers, func(s org.Signer) bool { return s.Key != key && s.SpeaksFor(key) })
}
