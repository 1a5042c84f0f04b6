package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/pki"
)

// issuedDir returns the directory beside the authorities that has a copy of every certificate that they have signed.
// Renewals go by these copies: which name a key has is never taken from the cluster.
func issuedDir(ca string) string { return filepath.Join(ca, "issued") }

// issuedFile returns where the copy of a certificate lies. Two keys of one name have a file each.
func issuedFile(ca string, c *Certificate) string {
	key := c.Key()
	return filepath.Join(issuedDir(ca), fmt.Sprintf("%s-%s-%x.crt", c.Name.Kind, c.Name.ID, key[:4]))
}

// KeepIssued keeps a copy of a certificate that the authorities in a directory have signed. If nothing can be written
// there, as on a locked medium, there is no copy, and "sealmq renew" has to be given the certificate's own file.
func KeepIssued(ca string, certPEM []byte) error {
	parsed, err := pki.ParseCertificate(certPEM)
	if err != nil {
		return err
	}
	c := Certificate{Certificate: parsed}
	if err = os.MkdirAll(issuedDir(ca), 0o700); err == nil {
		err = durable.Replace(issuedFile(ca, &c), certPEM)
	}
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return nil
	}
	return err
}

// Copies are files with copies of certificates.
type Copies []string

// IssuedFor returns the copies of the certificates that the authorities in a directory have signed for a name.
func IssuedFor(ca string, role Role, name string) (Copies, error) {
	files, err := filepath.Glob(filepath.Join(issuedDir(ca), "*.crt"))
	if err != nil {
		return nil, err
	}
	var all Copies
	for _, file := range files {
		if c, err := ReadCertificate(file); err == nil && c.Name.Role == role && c.Name.ID == name {
			all = append(all, file)
		}
	}
	return all, nil
}

// Lack reports whether there are copies, and none of them is for the key of a certificate.
func (c Copies) Lack(certPEM []byte) bool {
	wanted, err := pki.ParseCertificate(certPEM)
	return err != nil || len(c) > 0 && !slices.ContainsFunc(c, func(file string) bool {
		have, err := ReadCertificate(file)
		return err == nil && slices.Equal(have.PublicKey(), wanted.PublicKey())
	})
}

// Forget deletes the copies, so that these certificates are not renewed any more.
func (c Copies) Forget() error {
	for _, file := range c {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
