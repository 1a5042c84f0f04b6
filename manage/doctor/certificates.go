package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

// checkCertificateDates reports a certificate that is not valid yet, is due for renewal, or has expired. isLasting
// says that it is not meant to expire.
func (d *diagnosis) checkCertificateDates(subject string, c wire.CertificateInfo, isLasting bool) {
	escalate := func(k Kind) Kind {
		if !isLasting {
			return k
		}
		return k.escalate(time.UnixMilli(c.UntilMillis), d.Now)
	}
	const there = "on the host with the CA keys: "
	switch now, until := d.Now.UnixMilli(), formatTime(c.UntilMillis); {
	case now < c.FromMillis:
		d.add(certificateEarly, subject, "the %s certificate is valid from %s, but the time on this host is %s", c.Kind,
			formatTime(c.FromMillis), formatTime(now)).
			advise("correct the clock of this host or of the host that issued the certificate: " +
				"timedatectl set-ntp true")
	case now < c.RenewMillis:
	case c.Authority && now > c.UntilMillis:
		d.add(authorityEnded, subject, "the %s CA expired at %s", c.Kind, until).
			advise(there + "sealmq authority new; then switch, renew --offline, finish --offline, and copy the files")
	case c.Authority:
		d.add(escalate(authorityEndsSoon), subject, "the %s CA expires at %s", c.Kind, until).
			advise(there + "sealmq authority new, and then all other steps of the rotation: sealmq authority --help")
	case now > c.UntilMillis:
		d.add(certificateEnded, subject, "the %s certificate expired at %s", c.Kind, until).
			advise(there + "sealmq renew. If the cluster has no quorum, add --offline and copy the files")
	default:
		d.add(escalate(certificateEndsSoon), subject, "the %s certificate expires at %s, in %s", c.Kind, until,
			formatSpan(c.UntilMillis-now)).advise(there + "sealmq renew")
	}
}

// findMostCurrentNode returns the details of the node that has applied the most of the control group's log, or nil. A
// node that lags may not know of a renewal yet.
func (d *diagnosis) findMostCurrentNode() *wire.NodeInfo {
	nodes := d.nodesWithInfo()
	if len(nodes) == 0 {
		return nil
	}
	var applied map[string]uint64
	if len(d.Status.Groups) > 0 {
		applied = d.Status.Groups[0].Applied
	}
	best := slices.MaxFunc(nodes, func(a, b admin.NodeStatus) int {
		return cmp.Compare(applied[a.Node], applied[b.Node])
	})
	return best.Info
}

// findFirstExpiring returns the client certificate that expires first without a renewal, among either the temporary or
// the ordinary ones. due is true if it is time to renew it.
func (d *diagnosis) findFirstExpiring(temporary bool) (first wire.ExpiringCertificate, due bool) {
	info := d.findMostCurrentNode()
	if info == nil {
		return first, false
	}
	first, ok := info.Expiring(temporary)
	return first, ok && first.RenewMillis <= d.Now.UnixMilli()
}

// checkClientCertificates reports the first ordinary and the first temporary client certificate that the cluster knows
// to be due for renewal.
func (d *diagnosis) checkClientCertificates() {
	for _, temporary := range []bool{false, true} {
		c, due := d.findFirstExpiring(temporary)
		if !due {
			continue
		}
		kind, ends, renew, more := clientEndsSoon, "ends", "sealmq renew", ""
		if temporary {
			kind, renew = temporaryEndsSoon, "sealmq renew "+c.Principal
		} else if c.UntilMillis < d.Now.UnixMilli() {
			kind, ends = clientEnded, "ended"
		} else {
			kind = kind.escalate(time.UnixMilli(c.UntilMillis), d.Now)
		}
		if c.Due > 1 {
			more = fmt.Sprintf("; %s certificates in total are due for renewal", formatCount(c.Due))
		}
		lacks := "no renewal is registered with the cluster"
		if strings.Contains(c.Principal, "/") {
			lacks = "its holder has not saved a renewal"
			renew += ", then let the holder fetch it, or copy it from ca/issued. For a program with read-only " +
				"files: sealmq renew --unattended " + c.Principal
		}
		d.add(kind, c.Principal, "the certificate %s at %s, and %s%s", ends, formatTime(c.UntilMillis), lacks, more).
			advise("on the host with the CA keys: %s. If the certificate is unused, stop its renewals: sealmq renew "+
				"--retire %s",
				renew, c.Principal)
	}
}

// checkNodeCertificates reports problems with the dates, hosts and trust of the nodes' certificates and CAs, and any
// unfinished CA rotation.
func (d *diagnosis) checkNodeCertificates() {
	authorities := map[string][]wire.CertificateInfo{} // by kind
	for _, n := range d.nodesWithInfo() {
		if host := n.Info.UncertifiedHost(); host != "" {
			d.add(wrongHost, n.Node, "the operator certificate is not valid for %s, so Prometheus and curl refuse it",
				host).advise("on the host with the CA keys: sealmq renew %s --host %s", n.Node, host)
		}
		for _, c := range n.Info.Certificates {
			if !c.Authority {
				d.checkCertificateDates(n.Node, c, true)
				d.checkSignerTrusted(n.Node, c)
			} else if !slices.Contains(authorities[c.Kind], c) {
				d.checkCertificateDates(c.Kind, c, true)
				authorities[c.Kind] = append(authorities[c.Kind], c)
			}
		}
	}
	for kind, all := range authorities {
		if len(all) > 1 {
			d.add(authoritySuccession, kind, "%s\n%s",
				d.describeAuthorityUse(all[0]), d.describeAuthorityUse(all[len(all)-1])).
				advise("sealmq authority ls shows how far the rotation is. It ends when the nodes have the files " +
					"from its last step: sealmq authority --help")
		}
	}
}

// hasCertificateFromSigner reports whether a node has a certificate with the same signer as c. With authority, it looks
// at the CAs that the node trusts, and otherwise at the node's own certificates.
func hasCertificateFromSigner(n admin.NodeStatus, c wire.CertificateInfo, authority bool) bool {
	return slices.ContainsFunc(n.Info.Certificates, func(own wire.CertificateInfo) bool {
		return own.Authority == authority && own.Signer == c.Signer
	})
}

// checkSignerTrusted reports each node that does not trust the CA which signed c, a certificate of the node holder.
func (d *diagnosis) checkSignerTrusted(holder string, c wire.CertificateInfo) {
	for _, n := range d.nodesWithInfo() {
		if !hasCertificateFromSigner(n, c, true) {
			d.add(authorityNotTrusted, n.Node, "the node does not trust CA %x, which signed the %s certificate of %s",
				c.Signer,
				c.Kind, holder).advise("scp ca/%s.crt HOST:/etc/sealmq/tls/%[1]s-ca.crt", c.Kind)
		}
	}
}

// describeAuthorityUse says which nodes trust a CA, and which have a certificate from it.
func (d *diagnosis) describeAuthorityUse(authority wire.CertificateInfo) string {
	var trust, show []string
	for _, n := range d.nodesWithInfo() {
		if hasCertificateFromSigner(n, authority, true) {
			trust = append(trust, n.Node)
		}
		if hasCertificateFromSigner(n, authority, false) {
			show = append(show, n.Node)
		}
	}
	if show == nil {
		show = []string{"no node"}
	}
	return fmt.Sprintf("the CA created at %s is trusted by %s and used by %s",
		formatTime(authority.FromMillis), joinList(trust),
		joinList(show))
}
