package doctor

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// The digest of a recovery kit has a short hash of each thing that outdates the kit, so that it tells which one has
// changed: the signer, the destination, the authorities of each kind, and the organisation. It guards against
// oversights, not attacks.
const (
	kitDigestVersion = 1
	kitPartBytes     = 5
)

var kitAuthorities = []pki.Kind{pki.Client, pki.Peer, pki.Operator}

// KitDigest returns the digest of a recovery kit, which the cluster stores so that an outdated kit can be detected.
func KitDigest(signer, destination string, authorities []pki.Life, rules *org.Membership) [32]byte {
	digest := slices.Concat([]byte{kitDigestVersion, 0}, kitHash(signer), kitHash(destination))
	var all []wire.CertificateInfo
	for _, a := range authorities {
		all = append(all, wire.CertificateInfo(a))
	}
	for _, kind := range kitAuthorities {
		digest = append(digest, kitHash(authorityIDs(all, kind))...)
	}
	return [32]byte(append(digest, kitHash(rulesText(rules))...))
}

// rulesText returns the organisation's key, and whether it enforces names, as input for a kit's digest. It is empty if
// m is nil.
func rulesText(m *org.Membership) string {
	if m == nil {
		return ""
	}
	return fmt.Sprint(m.Signer.Key, m.Enforced.IsZero())
}

// kitHash returns the short hash that one part has in a kit's digest.
func kitHash(text string) []byte {
	sum := sha256.Sum256([]byte(text))
	return sum[:kitPartBytes]
}

// authorityIDs returns the sorted key IDs of the CAs of one kind as a single string, for a kit's digest.
func authorityIDs(certificates []wire.CertificateInfo, kind pki.Kind) string {
	var ids []string
	for _, c := range certificates {
		if c.Authority && c.Kind == string(kind) {
			ids = append(ids, fmt.Sprintf("%x", c.Signer))
		}
	}
	slices.Sort(ids)
	return strings.Join(slices.Compact(ids), " ")
}

// KitOutdated returns why the kit with the given digest no longer matches a cluster that has backups set up, or "" if
// it matches. rules are those of [NewestRules]. Values that are missing are not compared.
func KitOutdated(digest [32]byte, s *admin.Status, rules *org.Membership) string {
	differs := func(part int, now string) bool {
		return now != "" && !bytes.Equal(digest[2+part*kitPartBytes:][:kitPartBytes], kitHash(now))
	}
	var reasons, nodes []string
	if differs(0, s.Backups.Signer) {
		reasons = append(reasons, "the cluster has a different signer")
	}
	if differs(1, s.Backups.Destination) {
		reasons = append(reasons, "backups go to a different destination")
	}
	for _, n := range s.Nodes {
		for i, kind := range kitAuthorities {
			if n.Info != nil && differs(2+i, authorityIDs(n.Info.Certificates, kind)) {
				nodes = append(nodes, n.Node)
				break
			}
		}
	}
	if nodes != nil {
		reasons = append(reasons, "different CAs are trusted by "+joinList(nodes))
	}
	if differs(2+len(kitAuthorities), rulesText(rules)) {
		reasons = append(reasons, "the services have a different organisation key or enforcement")
	}
	return strings.Join(reasons, ", and ")
}

// checkRecoveryKit reports that a cluster with backups has no recovery kit, or an outdated one.
func (d *diagnosis) checkRecoveryKit() {
	const there = "on the host with the CA keys: sealmq backup kit --out FILE"
	switch b := d.Status.Backups; {
	case b == nil || b.Signer == "":
	case b.Kit.Made.IsZero():
		d.add(noKit, "", "no kit is registered with the cluster").advise(there)
	case b.Kit.Digest[0] != kitDigestVersion:
		d.add(notChecked, "recovery kit",
			"a newer version of SealMQ created the kit").advise("run sealmq doctor with that version")
	default:
		var rules *org.Membership
		if d.Security != nil && d.Security.Names != nil {
			rules = d.Security.Names.Rules
		}
		if because := KitOutdated(b.Kit.Digest, d.Status, rules); because != "" {
			d.add(kitOutdated, "", "the kit created at %s is outdated because %s",
				formatTime(b.Kit.Made.UnixMilli()), because).
				advise(there + " --yes")
		}
	}
}
