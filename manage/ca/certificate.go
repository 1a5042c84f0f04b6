package ca

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
)

// Certificate is the certificate of a service, an operator or a node.
type Certificate struct {
	*pki.Certificate
	Files  []string // its files, other than the copy in the CA directory
	Copy   string   // the copy in the CA directory, if any
	Behind bool     // one of the files contains an older certificate for the same key

	Found   bool // it was found only in the cluster, and no operator has confirmed it
	Retired bool // it must not be renewed
	Blocked bool // it was blocked, and no operator has confirmed an unblock
	Deleted bool // it was found after somebody had deleted its files here
}

// Key returns the hash of the public key.
func (c *Certificate) Key() [sha256.Size]byte { return sha256.Sum256(c.PublicKey()) }

// Due reports whether a third of the certificate's validity period has passed. With this rule, renewing twice a year
// never lets a certificate get close to expiry, whenever it was issued.
func (c *Certificate) Due(now time.Time) bool {
	return now.After(c.Issued.Add(c.Until.Sub(c.Issued) / 3))
}

// Lifetime returns the certificate's intended validity period. temporary is true if it gives a service or a person
// access for less than the default period. Such a certificate must be renewed only on explicit request.
func (c *Certificate) Lifetime(ca string) (lifetime time.Duration, temporary bool, err error) {
	authority, err := pki.LoadAuthority(ca, c.Name.Kind)
	if err != nil {
		return 0, false, err
	}
	lifetime = authority.Lifetime(c.Certificate)
	return lifetime, lifetime < pki.LeafLifetime && c.Name.Role != pki.Node, nil
}

// Certificates returns the newest certificate for each key that the CAs in a directory have signed. It searches the CA
// directory's copies and the identities and nodes of the same tree. unread has an error for each unreadable file.
func Certificates(ca string) (all []Certificate, unread []error) {
	treeDir := tree.OfCA(ca)
	newest := map[[sha256.Size]byte]Certificate{}
	for _, place := range []struct {
		dir, pattern string
		isCopy       bool
	}{
		{issuedDir(ca), string(foundFolder) + "/*.crt", true},
		{issuedDir(ca), string(retiredFolder) + "/*.crt", true},
		{issuedDir(ca), "*.crt", true},
		{treeDir, "id/*/client.crt", false},
		{treeDir, "nodes/*/tls/client.crt", false},
		{treeDir, "nodes/*/tls/peer.crt", false},
		{treeDir, "nodes/*/tls/operator.crt", false},
	} {
		paths, err := files.Glob(place.dir, place.pattern)
		if err != nil {
			unread = append(unread, err)
		}
		for _, file := range paths {
			c, err := ReadCertificate(file)
			if err != nil {
				unread = append(unread, err)
				continue
			}
			if place.isCopy {
				on := issuedFolder(filepath.Base(filepath.Dir(file)))
				c.Files, c.Copy, c.Found, c.Retired = nil, file, on == foundFolder, on == retiredFolder
			}
			if other, ok := newest[c.Key()]; ok {
				merged := append(other.Files, c.Files...)
				behind, copied := other.Behind || !other.Until.Equal(c.Until), c.Copy
				onlyFound, everRetired := other.Found && c.Found, other.Retired || c.Retired
				if cmp.Or(other.Issued.Compare(c.Issued), other.Until.Compare(c.Until)) > 0 {
					c = other
				}
				c.Files, c.Copy, c.Behind = merged, cmp.Or(c.Copy, other.Copy, copied), behind
				c.Found, c.Retired = onlyFound, everRetired
			}
			newest[c.Key()] = c
		}
	}
	for _, c := range newest {
		slices.Sort(c.Files)
		_, err := files.Stat(blockedFolder.copyPath(ca, &c))
		c.Blocked = err == nil
		c.Found = c.Found || c.Retired && len(c.Files) == 0 && learnedFolder.hasCopy(ca, &c)
		if c.Found {
			_, err = files.Stat(deletedFolder.copyPath(ca, &c))
			c.Deleted = err == nil
		}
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

// keyFile returns the path of the private key beside the certificate's first file, or "" if it has no file on this
// machine.
func (c *Certificate) keyFile() string {
	if len(c.Files) == 0 {
		return ""
	}
	return strings.TrimSuffix(c.Files[0], ".crt") + ".key"
}

// Renewal is a renewed certificate that has not been written to its files yet.
type Renewal struct {
	Certificate
	old  *Certificate
	leaf pki.Leaf
}

// AsRenewal returns a Renewal with the unchanged certificate, for bringing all of its files up to date.
func (c *Certificate) AsRenewal() *Renewal {
	return &Renewal{Certificate: *c, old: c, leaf: pki.Leaf{CertPEM: c.PEM()}}
}

// Renew reissues a certificate with the CA in the directory ca. If newKey is set, it also generates a new key.
func (c *Certificate) Renew(ca string, newKey bool, lifetime time.Duration) (*Renewal, error) {
	if _, err := files.Stat(c.keyFile()); newKey && err != nil {
		return nil, fmt.Errorf("the private key of %s is on another host. To replace the key in a credentials file, "+
			"run: sealmq service update FILE --new-key. Otherwise create a new identity there and sign its "+
			"request", c.Name.ID)
	}
	authority, err := pki.LoadAuthority(ca, c.Name.Kind)
	if err != nil {
		return nil, err
	}
	if err := authority.Check(c.Certificate); err != nil {
		return nil, fmt.Errorf("the certificate of %s %w", c.Name.ID, err)
	}
	signer, err := OpenOrganisation(ca)
	if err == nil {
		authority, err = signer.authorityForRenewal(authority, c, lifetime)
	}
	if err != nil {
		return nil, err
	}
	if newKey {
		if err := c.noteDirectoryKeys(ca); err != nil {
			return nil, err
		}
	}
	r := &Renewal{Certificate: Certificate{Files: c.Files, Found: c.Found}, old: c}
	if r.leaf, err = authority.Renew(c.Certificate, newKey, lifetime); signing.IsFailure(err) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("the certificate of %s %w", c.Name.ID, err)
	}
	r.Certificate.Certificate, err = pki.ParseCertificate(r.leaf.CertPEM)
	return r, err
}

// Write replaces the files of the old certificate and the copy in the CA directory. A new private key is written first,
// to the .key file next to the certificate. If Write is interrupted in between, another renewal repairs both files.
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
	return ignoreReadOnly(r.old.Retire(ca))
}
