package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// dates judges a certificate of a node or in a file.
func (d *diagnosis) dates(subject string, c wire.CertificateInfo) {
	const there = "on the host with the CA keys: "
	switch now, until := d.Now.UnixMilli(), moment(c.UntilMillis); {
	case now < c.FromMillis:
		d.add(certificateEarly, subject, "the %s certificate is valid from %s, but the time on this host is %s", c.Kind,
			moment(c.FromMillis), moment(now)).
			next("correct the clock of this host or of the host that issued the certificate: timedatectl set-ntp true")
	case now < c.RenewMillis:
	case c.Authority && now > c.UntilMillis:
		d.add(authorityEnded, subject, "the %s CA expired at %s", c.Kind, until).
			next(there + "sealmq authority new; then switch, renew --offline, finish --offline, and copy the files")
	case c.Authority:
		d.add(authorityEndsSoon, subject, "the %s CA expires at %s", c.Kind, until).
			next(there + "sealmq authority new")
	case now > c.UntilMillis:
		d.add(certificateEnded, subject, "the %s certificate expired at %s", c.Kind, until).
			next(there + "sealmq renew. If the cluster has no quorum, add --offline and copy the files")
	default:
		d.add(certificateEndsSoon, subject, "the %s certificate expires at %s, in %s", c.Kind, until,
			span(c.UntilMillis-now)).next(there + "sealmq renew")
	}
}

// mostCurrent returns the details of the node that has applied the most of the control group's log, or nil. A node that
// lags may not know of a renewal yet.
func (d *diagnosis) mostCurrent() *wire.NodeInfo {
	nodes := d.described()
	if len(nodes) == 0 {
		return nil
	}
	var applied map[string]uint64
	if len(d.Status.Groups) > 0 {
		applied = d.Status.Groups[0].Applied
	}
	best := slices.MaxFunc(nodes, func(a, b client.NodeStatus) int {
		return cmp.Compare(applied[a.Node], applied[b.Node])
	})
	return best.Info
}

// expiring returns the first certificate of a client to expire without a renewal, if it is time to renew it.
func (d *diagnosis) expiring(temporary bool) (first wire.ExpiringCertificate, due bool) {
	info := d.mostCurrent()
	if info == nil {
		return first, false
	}
	first, ok := info.Expiring(temporary)
	return first, ok && first.RenewMillis <= d.Now.UnixMilli()
}

// clientCertificates judges the certificates of services and operators that the cluster keeps.
func (d *diagnosis) clientCertificates() {
	for _, temporary := range []bool{false, true} {
		c, due := d.expiring(temporary)
		if !due {
			continue
		}
		kind, ends, renew, more := clientEndsSoon, "ends", "sealmq renew", ""
		if temporary {
			kind, renew = temporaryEndsSoon, "sealmq renew "+c.Principal
		} else if c.UntilMillis < d.Now.UnixMilli() {
			kind, ends = clientEnded, "ended"
		}
		if c.Due > 1 {
			more = fmt.Sprintf("; %s certificates in total are due for renewal", count(c.Due))
		}
		lacks := "no renewal is registered with the cluster"
		if strings.Contains(c.Principal, "/") {
			lacks = "its holder has not saved a renewal"
			renew += ", then let the holder fetch it, or copy it from ca/issued. For a program with read-only " +
				"files: sealmq renew --unattended " + c.Principal
		}
		d.add(kind, c.Principal, "the certificate %s at %s, and %s%s", ends, moment(c.UntilMillis), lacks, more).
			next("on the host with the CA keys: %s. If the certificate is unused, stop its renewals: sealmq renew "+
				"--retire %s",
				renew, c.Principal)
	}
}

func (d *diagnosis) nodeCertificates() {
	authorities := map[string][]wire.CertificateInfo{} // by kind
	for _, n := range d.described() {
		if host := n.Info.UncertifiedHost(); host != "" {
			d.add(wrongHost, n.Node, "the operator certificate is not valid for %s, so Prometheus and curl refuse it",
				host).next("on the host with the CA keys: sealmq renew %s --host %s", n.Node, host)
		}
		for _, c := range n.Info.Certificates {
			if !c.Authority {
				d.dates(n.Node, c)
				d.trust(n.Node, c)
			} else if !slices.Contains(authorities[c.Kind], c) {
				d.dates(c.Kind, c)
				authorities[c.Kind] = append(authorities[c.Kind], c)
			}
		}
	}
	for kind, all := range authorities {
		if len(all) > 1 {
			d.add(authoritySuccession, kind, "%s\n%s", d.use(all[0]), d.use(all[len(all)-1])).
				next("to see the next step: sealmq authority ls")
		}
	}
}

// has reports whether a node trusts the signer of c or, without authority, shows a certificate of it.
func has(n client.NodeStatus, c wire.CertificateInfo, authority bool) bool {
	return slices.ContainsFunc(n.Info.Certificates, func(own wire.CertificateInfo) bool {
		return own.Authority == authority && own.Signer == c.Signer
	})
}

// trust finds nodes that would refuse the certificate of another one, and with it all that its authority has signed.
func (d *diagnosis) trust(holder string, c wire.CertificateInfo) {
	for _, n := range d.described() {
		if !has(n, c, true) {
			d.add(authorityNotTrusted, n.Node, "the node does not trust CA %x, which signed the %s certificate of %s",
				c.Signer,
				c.Kind, holder).next("scp ca/%s.crt HOST:/etc/sealmq/tls/%[1]s-ca.crt", c.Kind)
		}
	}
}

func (d *diagnosis) use(authority wire.CertificateInfo) string {
	var trust, show []string
	for _, n := range d.described() {
		if has(n, authority, true) {
			trust = append(trust, n.Node)
		}
		if has(n, authority, false) {
			show = append(show, n.Node)
		}
	}
	if show == nil {
		show = []string{"no node"}
	}
	return fmt.Sprintf("the CA created at %s is trusted by %s and used by %s",
		moment(authority.FromMillis), list(trust),
		list(show))
}
