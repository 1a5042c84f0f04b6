package web

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
)

// The issuer writes no file, so from its second year on it starts with an expired certificate.
func TestIssuerFetchesItsRenewal(t *testing.T) {
	f := newFixture(t, 1)
	own := get(ca.ReadCertificate(f.path("client.crt")))
	f.write("client.crt", string(get(own.Renew(f.ca(), false, time.Nanosecond)).PEM()))
	if _, err := f.tryStart("http://localhost:PORT", ""); !isConfigError(err, "expired on") {
		t.Fatalf("without a renewal: %v", err)
	}
	r := renewal.Renewal{CA: f.ca(), Timeout: time.Minute, Say: t.Logf}
	get(r.Run(t.Context(), []string{own.Name.Principal()}))
	s := f.start("")
	s.browser().createPasskey(newAuthenticator(), s.invite("ann")).leadsTo("/")

	r = renewal.Renewal{CA: f.ca(), Timeout: time.Minute, Say: t.Logf, Life: 500 * 24 * time.Hour}
	get(r.Run(t.Context(), []string{own.Name.Principal()}))
	f.write("client.crt", string(own.PEM()))
	s = f.start("")
	s.reload(t.Context())
	if ends, _ := s.pages.Issuer.Ends(); time.Until(ends) < 400*24*time.Hour {
		t.Errorf("the running issuer's certificate still expires at %v", ends)
	}
}
