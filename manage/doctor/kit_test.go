package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

func TestKitIsMissingOrOutdated(t *testing.T) {
	authority := func(kind string, id byte) wire.CertificateInfo {
		return wire.CertificateInfo{Kind: kind, Authority: true, Signer: [8]byte{id}}
	}
	trusted := []wire.CertificateInfo{
		authority("client", 1), authority("client", 2), authority("peer", 3), authority("operator", 4),
	}
	var lives []pki.Life
	for _, c := range slices.Backward(trusted) {
		lives = append(lives, pki.Life(c))
	}
	var s *admin.Status
	var n2 *wire.NodeInfo
	var rules org.Membership
	for i, test := range []struct {
		want, evidence string
		change         func()
	}{
		{"", "", func() {}},
		{"", "", func() { s.Backups.Destination = "" }}, // only operators are told
		{"", "", func() { s.Nodes[1].Info = nil }},
		{"", "", func() { n2.Certificates = append(n2.Certificates, wire.CertificateInfo{Kind: "peer"}) }},
		{"", "", func() { s.Backups = &admin.Backups{} }},
		{"no_kit", "", func() { s.Backups.Kit = admin.BackupKit{} }},
		{"not_checked", "", func() { s.Backups.Kit.Digest[0]++ }},
		{"kit_outdated", "because the cluster has a different signer", func() { s.Backups.Signer = "0b" }},
		{"kit_outdated", "because backups go to a different destination", func() { s.Backups.Destination = "/b" }},
		{"kit_outdated", "CAs are trusted by n2", func() { n2.Certificates = n2.Certificates[1:] }},
		{"kit_outdated", "or enforcement", func() { rules.Signer.Key[0]++ }},
		{"kit_outdated", "or enforcement", func() { rules.Enforced = s.Backups.Kit.Made }},
		{"kit_outdated", "by n2", func() { n2.Certificates = append(n2.Certificates, authority("operator", 5)) }},
	} {
		d := &diagnosis{Facts: healthy()}
		rules, d.Security = org.Membership{}, &Security{Names: &Names{Rules: &rules}}
		s, n2 = d.Status, d.Status.Nodes[1].Info
		s.Backups.Signer, s.Backups.Destination = "0a", "/a"
		s.Backups.Kit = admin.BackupKit{Made: d.Now, Digest: KitDigest("0a", "/a", lives, &org.Membership{})}
		for _, n := range s.Nodes {
			n.Info.Certificates = slices.Clone(trusted)
		}
		test.change()
		d.checkRecoveryKit()
		if ids(d.findings) != test.want ||
			test.want != "" && !strings.HasSuffix(d.findings[0].Evidence, test.evidence) {
			t.Errorf("%d: found %+v, not %q with %q", i, d.findings, test.want, test.evidence)
		}
	}
}
