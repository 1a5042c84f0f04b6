package local

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/pki"
)

// Certificate is the certificate of a service, an operator or a node.
type Certificate struct {
	*pki.Certificate
	Files  []string // where it lies, apart from the copy beside the authorities
	Copy   string   // that copy, if there is one
	Behind bool     // one of the files has an older certificate for the same key

	Found   bool // only the cluster had it, and no operator has confirmed it
	Retired bool // it is not to be renewed
	Blocked bool // it was blocked when the cluster was last asked
}

// Key returns the hash of the public key.
func (c *Certificate) Key() [sha256.Size]byte { return sha256.Sum256(c.PublicKey()) }

// Due reports whether a third of the certificate's life is over. Whoever asks twice a year then never waits until the
// last days, whenever the certificate was made.
func (c *Certificate) Due(now time.Time) bool {
	return now.After(c.Issued.Add(c.Until.Sub(c.Issued) / 3))
}

// Lifetime returns for how long the certificate was meant to last. temporary reports that it gives a service or a
// person access for less than the usual time, which must not be extended unless somebody asks for that.
func (c *Certificate) Lifetime(ca string) (lifetime time.Duration, temporary bool, err error) {
	authority, err := pki.LoadAuthority(ca, c.Name.Kind)
	if err != nil {
		return 0, false, err
	}
	lifetime = authority.Lifetime(c.Certificate)
	return lifetime, lifetime < pki.LeafLifetime && c.Name.Role != pki.Node, nil
}

// Certificates returns the newest certificate for each key that the authorities in a directory have signed, as far as
// it lies in their tree: the copies that they keep, and those of identities and nodes. unread has an error for each
// file that cannot be read.
func Certificates(ca string) (all []Certificate, unread []error) {
	tree := filepath.Dir(filepath.Clean(ca))
	newest := map[[sha256.Size]byte]Certificate{}
	for place, isCopy := range map[string]bool{
		filepath.Join(issuedDir(ca), string(found), "*.crt"):                true,
		filepath.Join(issuedDir(ca), string(retired), "*.crt"):              true,
		filepath.Join(issuedDir(ca), "*.crt"):                               true,
		filepath.Join(tree, filepath.FromSlash("id/*/client.crt")):          false,
		filepath.Join(tree, filepath.FromSlash("nodes/*/tls/client.crt")):   false,
		filepath.Join(tree, filepath.FromSlash("nodes/*/tls/peer.crt")):     false,
		filepath.Join(tree, filepath.FromSlash("nodes/*/tls/operator.crt")): false,
	} {
		files, err := filepath.Glob(place)
		if err != nil {
			unread = append(unread, err)
		}
		for _, file := range files {
			c, err := ReadCertificate(file)
			if err != nil {
				unread = append(unread, err)
				continue
			}
			if isCopy {
				on := shelf(filepath.Base(filepath.Dir(file)))
				c.Files, c.Copy, c.Found, c.Retired = nil, file, on == found, on == retired
			}
			if other, ok := newest[c.Key()]; ok {
				files := append(other.Files, c.Files...)
				behind, copied := other.Behind || !other.Until.Equal(c.Until), c.Copy
				onlyFound, everRetired := other.Found && c.Found, other.Retired || c.Retired
				if cmp.Or(other.Issued.Compare(c.Issued), other.Until.Compare(c.Until)) > 0 {
					c = other
				}
				c.Files, c.Copy, c.Behind = files, cmp.Or(c.Copy, other.Copy, copied), behind
				c.Found, c.Retired = onlyFound, everRetired
			}
			newest[c.Key()] = c
		}
	}
	for _, c := range newest {
		slices.Sort(c.Files)
		_, err := os.Stat(blocked.file(ca, &c))
		c.Blocked = err == nil
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b Certificate) int {
		return cmp.Or(strings.Compare(a.Name.String(), b.Name.String()), a.Issued.Compare(b.Issued))
	})
	return all, unread
}

// ReadCertificate reads a certificate, which may have expired.
func ReadCertificate(file string) (Certificate, error) {
	c, err := pki.ReadCertificate(file)
	if err != nil {
		return Certificate{}, err
	}
	return Certificate{Certificate: c, Files: []string{file}}, nil
}

// keyFile returns where the private key lies, "" if that is not here.
func (c *Certificate) keyFile() string {
	if len(c.Files) == 0 {
		return ""
	}
	return strings.TrimSuffix(c.Files[0], ".crt") + ".key"
}

// Renewal is a certificate that was signed again, and is not written yet.
type Renewal struct {
	Certificate
	old  *Certificate
	leaf pki.Leaf
}

// Again returns the certificate as its own renewal, to bring all its files up to date.
func (c *Certificate) Again() *Renewal {
	return &Renewal{Certificate: *c, old: c, leaf: pki.Leaf{CertPEM: c.PEM()}}
}

// Renew signs a certificate again, with the authority in the directory ca, and with newKey for a new key.
func (c *Certificate) Renew(ca string, newKey bool, lifetime time.Duration) (*Renewal, error) {
	if _, err := os.Stat(c.keyFile()); newKey && err != nil {
		return nil, fmt.Errorf("the private key of %s is on another host: make a new identity there, and sign its "+
			"request", c.Name.ID)
	}
	authority, err := pki.LoadAuthority(ca, c.Name.Kind)
	if err != nil {
		return nil, err
	}
	r := &Renewal{Certificate: Certificate{Files: c.Files, Found: c.Found}, old: c}
	if r.leaf, err = authority.Renew(c.Certificate, newKey, lifetime); err != nil {
		return nil, fmt.Errorf("the certificate of %s %w", c.Name.ID, err)
	}
	r.Certificate.Certificate, err = pki.ParseCertificate(r.leaf.CertPEM)
	return r, err
}

// Write replaces the files of the old certificate, and the copy beside the authorities. A new private key comes first.
// It lies beside the certificate and ends in .key. If Write is interrupted between the two, another renewal puts both
// in order.
func (r *Renewal) Write(ca string) error {
	for _, file := range r.Files {
		if r.leaf.KeyPEM != nil {
			if err := durable.Renew(strings.TrimSuffix(file, ".crt")+".key", r.leaf.KeyPEM); err != nil {
				return err
			}
		}
		if err := durable.Renew(file, r.leaf.CertPEM); err != nil {
			return err
		}
	}
	if err := r.keepCopy(ca); err != nil || r.leaf.KeyPEM == nil {
		return err
	}
	// A key that was replaced, perhaps because it was stolen, is never renewed again.
	return unlessLocked(r.old.Retire(ca))
}
