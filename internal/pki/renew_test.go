package pki

import (
	"bytes"
	"crypto/x509"
	"slices"
	"testing"
	"time"
)

// A renewed certificate says the same and lasts longer. That it has ended is no reason to refuse it.
func TestRenew(t *testing.T) {
	w := newWorld(t)
	read := func(leaf Leaf) *Certificate {
		t.Helper()
		cert, err := ParseCertificate(leaf.CertPEM)
		if err != nil {
			t.Fatal(err)
		}
		return cert
	}
	issue := func(leaf Leaf, err error) Leaf {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return leaf
	}
	ended := read(issue(w.by[Peer].IssueNode("n1", []string{"n1.example", "10.0.0.1"}, time.Nanosecond)))
	for _, newKey := range []bool{false, true} {
		leaf := issue(w.by[Peer].Renew(ended, newKey, 0))
		renewed := read(leaf)
		now, ended := renewed.parsed, ended.parsed
		if got := renewed.Name; got != (Name{Peer, testCluster, Node, "n1"}) {
			t.Errorf("it names %v", got)
		}
		if !slices.Equal(now.DNSNames, ended.DNSNames) || len(now.IPAddresses) != 1 ||
			!now.IPAddresses[0].Equal(ended.IPAddresses[0]) || !slices.Equal(now.ExtKeyUsage, ended.ExtKeyUsage) {
			t.Errorf("it is for %v, %v, %v", now.DNSNames, now.IPAddresses, now.ExtKeyUsage)
		}
		if time.Until(now.NotAfter) < LeafLifetime-time.Minute {
			t.Errorf("it ends on %v", now.NotAfter)
		}
		sameKey := bytes.Equal(now.RawSubjectPublicKeyInfo, ended.RawSubjectPublicKeyInfo)
		if sameKey == newKey || len(leaf.KeyPEM) > 0 != newKey {
			t.Errorf("new key %v: the same one %v, private key of %d bytes", newKey, sameKey, len(leaf.KeyPEM))
		}
	}
	stranger, err := CreateAuthority(Peer, testCluster)
	if err != nil {
		t.Fatal(err)
	}
	for _, other := range []*Authority{w.by[Client], w.by[Operator], stranger} {
		if _, err := other.Renew(ended, false, 0); err == nil {
			t.Errorf("the %s authority renews what it has not signed", other.Kind())
		}
	}
}

// It is time to renew a certificate 60 days before its end, or in the last third of a short life.
func TestRenewFrom(t *testing.T) {
	for _, tt := range []struct{ life, before time.Duration }{
		{365 * 24 * time.Hour, 60 * 24 * time.Hour},
		{30*24*time.Hour - backdate, 10 * 24 * time.Hour},
	} {
		c := loaded{leaf: &x509.Certificate{NotBefore: time.Now().Add(-backdate)}}
		c.leaf.NotAfter = c.leaf.NotBefore.Add(backdate + tt.life)
		var credentials Credentials
		credentials.loaded.Store(&c)
		if got := credentials.NotAfter().Sub(credentials.RenewFrom()); got != tt.before {
			t.Errorf("of %v: %v before the end", tt.life, got)
		}
	}
}

// A certificate is good before it was issued, for hosts whose clocks are behind. It says itself when it was issued.
func TestIssuedAt(t *testing.T) {
	w := newWorld(t)
	for lifetime, early := range map[time.Duration]time.Duration{
		0: 24 * time.Hour, 30 * time.Minute: 5 * time.Minute, 10 * time.Hour: time.Hour,
	} {
		c, err := ParseCertificate(must(w.by[Client].IssueService("billing", lifetime)).CertPEM)
		if err != nil {
			t.Fatal(err)
		}
		if off := time.Since(c.Issued); off < 0 || off > time.Minute {
			t.Errorf("a life of %v: issued %v ago", lifetime, off)
		}
		if got := c.Issued.Sub(c.parsed.NotBefore); (got - early).Abs() > 2*time.Second {
			t.Errorf("a life of %v: it begins %v before, want %v", lifetime, got, early)
		}
	}
	old := &x509.Certificate{NotBefore: time.Unix(1_800_000_000, 0)}
	if at := IssuedAt(old); at.Unix() != 1_800_000_300 {
		t.Errorf("one of an early version was issued at %v", at)
	}
}

// A certificate that the end of its authority has cut short was not meant to be short.
func TestLifetime(t *testing.T) {
	const month = 30 * 24 * time.Hour
	a := newWorld(t).by[Client]
	lifetime := func(asked time.Duration) time.Duration {
		c, err := ParseCertificate(must(a.IssueService("shop", asked)).CertPEM)
		if err != nil {
			t.Fatal(err)
		}
		return a.Lifetime(c)
	}
	for asked, want := range map[time.Duration]time.Duration{
		0: LeafLifetime, LeafLifetime - backdate: LeafLifetime, month: month, 24 * month: 24 * month,
	} {
		if got := lifetime(asked); got != want {
			t.Errorf("issued for %v, it has the lifetime %v", asked, got)
		}
	}
	a.cert.NotAfter = time.Now().Add(month).Truncate(time.Second)
	if got := lifetime(0); got != LeafLifetime {
		t.Errorf("a month before the end of its authority, it has the lifetime %v", got)
	}
}
