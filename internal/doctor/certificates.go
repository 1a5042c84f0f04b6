package doctor

import (
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// dates judges a certificate of a node or in a file.
func (d *diagnosis) dates(subject string, c wire.CertificateInfo) {
	const there = "where the authorities are: "
	switch now, until := d.Now.UnixMilli(), moment(c.UntilMillis); {
	case now < c.FromMillis:
		d.add(certificateEarly, subject, "the %s certificate begins at %s, and it is %s here", c.Kind,
			moment(c.FromMillis), moment(now)).
			next("set the clock of this host, or of the one that signed it: timedatectl set-ntp true")
	case now < c.RenewMillis:
	case c.Authority && now > c.UntilMillis:
		d.add(authorityEnded, subject, "the %s authority ended at %s", c.Kind, until).
			next(there + "sealmq authority new; then switch, renew --offline, finish --offline, and copy the files")
	case c.Authority:
		d.add(authorityEndsSoon, subject, "the %s authority ends at %s", c.Kind, until).
			next(there + "sealmq authority new")
	case now > c.UntilMillis:
		d.add(certificateEnded, subject, "the %s certificate ended at %s", c.Kind, until).
			next(there + "sealmq renew. If no majority runs, add --offline and copy the files")
	default:
		d.add(certificateEndsSoon, subject, "the %s certificate ends at %s, in %s", c.Kind, until,
			span(c.UntilMillis-now)).next(there + "sealmq renew")
	}
}

func (d *diagnosis) nodeCertificates() {
	authorities := map[string][]wire.CertificateInfo{} // by kind
	for _, n := range d.described() {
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
				next("see which step is next: sealmq authority ls")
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
			d.add(authorityNotTrusted, n.Node, "it lacks authority %x, which signed the %s certificate of %s", c.Signer,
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
	return fmt.Sprintf("that of %s is trusted by %s, and used by %s", moment(authority.FromMillis), list(trust),
		list(show))
}
