package pki

import "testing"

func TestRenewalKeepsAReplacement(t *testing.T) {
	a := newWorld(t).by[Client]
	for _, want := range []Replacement{{[32]byte{7}, 1_800_000_000_123}, {}} {
		c, _ := ParseCertificate(must(a.Replacing(want).IssueService("billing", 0)).CertPEM)
		renewed, _ := ParseCertificate(must(a.Renew(c, true, 0)).CertPEM)
		if got := ReplacementOf(renewed.parsed); got != want {
			t.Errorf("%v, want %v", got, want)
		}
	}
}
