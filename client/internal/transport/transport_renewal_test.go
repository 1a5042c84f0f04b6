package transport

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/fixture"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// What a node hands over as the renewal of the client's certificate may be anything. Only a certificate for the same
// key and name that is good and ends later takes the place of the old one.
func TestCheckRenewal(t *testing.T) {
	ca, stranger := fixture.NewCA([16]byte{1}), fixture.NewCA([16]byte{1})
	now := time.Now()
	old := ca.IssueFor("svc/alice", now.Add(-2*time.Hour), now.Add(-time.Hour))
	tr := trusting(ca, FixedCertificate(&old))
	key := old.PrivateKey.(*ecdsa.PrivateKey)
	for _, tt := range []struct {
		what string
		der  []byte
		good bool
	}{
		{"nothing", []byte("nothing"), false},
		{"the same again", old.Certificate[0], false},
		{"another key", ca.Issue("svc/alice").Certificate[0], false},
		{"another name", ca.Sign(key, "svc/mallory", now, now.Add(time.Hour)), false},
		{"another authority", stranger.Sign(key, "svc/alice", now, now.Add(time.Hour)), false},
		{"one that has ended, too", ca.Sign(key, "svc/alice", now.Add(-time.Hour), now.Add(-time.Minute)), false},
		{"its renewal", ca.Sign(key, "svc/alice", now.Add(-time.Minute), now.Add(time.Hour)), true},
	} {
		if _, err := tr.checkRenewal(tt.der, nil); (err == nil) != tt.good {
			t.Errorf("%s: %v", tt.what, err)
		}
	}
}

// Whoever can renew certificates must not become everybody's organisation.
func TestRenewalKeepsTheOrganisation(t *testing.T) {
	ca, now := fixture.NewCA([16]byte{1}), time.Now()
	public, private, _ := ed25519.GenerateKey(nil)
	own, since := org.Signer{Key: [32]byte(public)}, now.Add(-time.Hour)
	old := ca.IssueFor("svc/alice", since, now.Add(time.Minute), (&org.Membership{Signer: own, Enforced: since}).Unit())
	tr := trusting(ca, FixedCertificate(&old))
	successor, _ := org.Endorse(private, [32]byte{2})
	for _, tt := range []struct {
		what string
		next *org.Membership
		good bool
	}{
		{"no organisation", nil, false},
		{"another key", &org.Membership{Signer: org.Signer{Key: [32]byte{2}}, Enforced: since}, false},
		{"no enforcement", &org.Membership{Signer: own}, false},
		{"a later enforcement", &org.Membership{Signer: own, Enforced: now}, false},
		{"the same rules", &org.Membership{Signer: own, Enforced: since}, true},
		{"the key's successor", &org.Membership{Signer: successor, Enforced: since}, true},
	} {
		var units []string
		if tt.next != nil {
			units = append(units, tt.next.Unit())
		}
		der := ca.Sign(old.PrivateKey.(*ecdsa.PrivateKey), "svc/alice", since, now.Add(time.Hour), units...)
		if _, err := tr.checkRenewal(der, nil); (err == nil) != tt.good {
			t.Errorf("%s: %v", tt.what, err)
		}
	}
}

// A renewed certificate is in use at once, and in its file, if that can be written.
func TestRenewalIsKept(t *testing.T) {
	ca := fixture.NewCA([16]byte{1})
	now := time.Now()
	old := ca.IssueFor("svc/alice", now.Add(-2*time.Hour), now.Add(-time.Hour))
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "client.crt"), filepath.Join(dir, "client.key")
	fixture.WritePair(t, cert, key, old)
	own, err := CertificateFiles(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	tr := trusting(ca, own)
	renewal := func(hours time.Duration) []byte {
		return ca.Sign(old.PrivateKey.(*ecdsa.PrivateKey), "svc/alice", now.Add(-time.Minute), now.Add(hours*time.Hour))
	}
	for _, gone := range []bool{false, true} {
		hours := time.Duration(1)
		if gone { // the directory is not there any more: nothing can be written
			hours = 2
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
		}
		renewed, err := tr.checkRenewal(renewal(hours), nil)
		if err != nil {
			t.Fatal(err)
		}
		if unwritten := own.adoptRenewal(renewed); (unwritten != nil) != gone {
			t.Errorf("gone %v: %v", gone, unwritten)
		}
		if !own.leaf().Equal(renewed) {
			t.Errorf("gone %v: it is not in use", gone)
		}
		if gone {
			continue
		}
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil || !bytes.Equal(pair.Certificate[0], renewed.Raw) {
			t.Errorf("the file has another certificate, %v", err)
		}
	}
}

func trusting(ca *fixture.CA, own *Certificate) *Transport {
	return New(Config{Roots: func() *x509.CertPool { return ca.Pool }, Certificate: own})
}

// A path that names a device is refused before anything is read from it.
func TestCertificateFileThatIsNone(t *testing.T) {
	huge := filepath.Join(t.TempDir(), "huge")
	if err := errors.Join(os.WriteFile(huge, nil, 0o600), os.Truncate(huge, 2*textfile.MaxBytes)); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{os.DevNull: "not a regular file", huge: "larger than"} {
		if err := (&authorityFile{path: path}).read(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
