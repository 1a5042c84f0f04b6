package ca

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// issuedDir returns the directory that has a copy of every certificate that the CAs have signed. Renewals rely on these
// copies, and never take a key's name from the cluster without a CA's signature.
func issuedDir(ca string) string { return filepath.Join(ca, "issued") }

// issuedFolder is the subdirectory of issuedDir in which the copy of a certificate lies. It records the certificate's
// state, which decides whether it is renewed.
type issuedFolder string

const (
	signedHereFolder issuedFolder = ""        // it was signed here, or an operator has confirmed it
	foundFolder      issuedFolder = "found"   // it came from the cluster, so a thief of a CA's key may have signed it
	retiredFolder    issuedFolder = "retired" // its key was replaced, or its holder is out of use
	blockedFolder    issuedFolder = "blocked" // a second copy while it is blocked, until an unblock is confirmed
	deletedFolder    issuedFolder = "deleted" // a second copy if it was found after its files were deleted here
	learnedFolder    issuedFolder = "learned" // a second copy if it came from the cluster, but is not in foundFolder

	disputedFolder issuedFolder = "disputed" // a newer one for the same key; see [Dispute]
)

// issuedFile returns the path for the copy of a certificate that was signed here. Each key of a name has its own file.
func issuedFile(ca string, c *Certificate) string {
	key := c.Key()
	return filepath.Join(issuedDir(ca), fmt.Sprintf("%s-%s-%x.crt", c.Name.Kind, c.Name.ID, key[:4]))
}

// traceFile returns the path of a note, which shows that a certificate had a copy here even after somebody has deleted
// that copy. It says when the key got its first certificate, because renewals replace the copy.
func traceFile(ca string, c *Certificate) string {
	return filepath.Join(issuedDir(ca), "traces", strings.TrimSuffix(filepath.Base(issuedFile(ca, c)), ".crt"))
}

// ensureTraceFile creates the traceFile of a service. It is not synced, because every renewal creates a missing one.
func (c *Certificate) ensureTraceFile(ca string) error {
	file := traceFile(ca, c)
	if c.Name.Role != pki.Service || !readNote(file).IsZero() {
		return nil
	}
	if err := durable.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	return files.WriteFile(file, formatNote(c.findFirstIssued(ca)), 0o600)
}

// findFirstIssued returns the earliest time at which the certificate's key is known to have had a certificate.
func (c *Certificate) findFirstIssued(ca string) time.Time {
	file := traceFile(ca, c)
	first := readNote(file)
	if info, err := files.Stat(file); err == nil && first.IsZero() {
		// Versions up to 0.5.0 created the file empty, and never changed it. A file system's clock may lag a little.
		first = info.ModTime().Round(time.Second)
	}
	if first.IsZero() || c.Issued.Before(first) {
		return c.Issued
	}
	return first
}

// copyPath returns the path that the copy of a certificate has in this folder.
func (s issuedFolder) copyPath(ca string, c *Certificate) string {
	return filepath.Join(issuedDir(ca), string(s), filepath.Base(issuedFile(ca, c)))
}

// writeCopy stores a certificate in this folder, in place of any other for the same key.
func (s issuedFolder) writeCopy(ca string, c *Certificate) error {
	if err := durable.MkdirAll(filepath.Dir(s.copyPath(ca, c)), 0o700); err != nil {
		return err
	}
	return durable.Replace(s.copyPath(ca, c), c.PEM())
}

// hasCopy reports whether this folder has exactly this certificate, and not another for the same key.
func (s issuedFolder) hasCopy(ca string, c *Certificate) bool {
	kept, err := pki.ReadCertificate(s.copyPath(ca, c))
	return err == nil && bytes.Equal(kept.DER(), c.DER())
}

// removeCopy durably deletes this folder's copy for a certificate's key, if there is one.
func (s issuedFolder) removeCopy(ca string, c *Certificate) error {
	if err := files.Remove(s.copyPath(ca, c)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(s.copyPath(ca, c)))
}

// moveCopyTo stores the certificate in a folder, and deletes the copies for its key from the other folders. The learned
// copy always stays, the blocked one unless the target is signedHereFolder, and the deleted one if the target is
// foundFolder.
func (c *Certificate) moveCopyTo(ca string, on issuedFolder) error {
	if err := on.writeCopy(ca, c); err != nil {
		return err
	}
	c.Copy = on.copyPath(ca, c)
	for _, other := range []issuedFolder{
		signedHereFolder, foundFolder, retiredFolder, blockedFolder, deletedFolder, disputedFolder,
	} {
		// A node can have a certificate found or retired, so neither ends its block.
		if other == on || other == deletedFolder && on == foundFolder ||
			other == blockedFolder && on != signedHereFolder {
			continue
		}
		if err := other.removeCopy(ca, c); err != nil {
			return err
		}
	}
	return nil
}

// keepCopy stores a copy of the certificate in the CA directory, so that it gets renewed. It does nothing if the
// directory is read-only.
func (c *Certificate) keepCopy(ca string) error {
	if c.Found {
		return ignoreReadOnly(c.moveCopyTo(ca, foundFolder))
	}
	if err := c.moveCopyTo(ca, signedHereFolder); err != nil {
		return ignoreReadOnly(err)
	}
	return ignoreReadOnly(c.ensureTraceFile(ca))
}

// ignoreReadOnly returns nil if err says that a directory may not be written, and otherwise err.
func ignoreReadOnly(err error) error {
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return nil
	}
	return err
}

// Retire marks a certificate's key as not to be renewed, even if a cluster still has the certificate.
func (c *Certificate) Retire(ca string) error {
	c.Retired = true
	if foundFolder.hasCopy(ca, c) {
		if err := learnedFolder.writeCopy(ca, c); err != nil {
			return err
		}
	}
	return c.moveCopyTo(ca, retiredFolder)
}

// BlockNote returns the file that says that a certificate is blocked.
func (c *Certificate) BlockNote(ca string) string { return blockedFolder.copyPath(ca, c) }

// SetBlocked records whether a certificate is blocked. A node's word is not enough to record that it is not.
func (c *Certificate) SetBlocked(ca string, is bool) error {
	c.Blocked = is
	if !is {
		return ignoreReadOnly(blockedFolder.removeCopy(ca, c))
	}
	if _, err := files.Stat(blockedFolder.copyPath(ca, c)); err == nil {
		return nil
	}
	return ignoreReadOnly(blockedFolder.writeCopy(ca, c))
}

// KeepIssued stores a copy of an issued certificate in the CA directory. If the directory is read-only, there is no
// copy until "sealmq renew" finds the certificate.
func KeepIssued(ca string, certPEM []byte) error {
	parsed, err := pki.ParseCertificate(certPEM)
	if err != nil {
		return err
	}
	return (&Certificate{Certificate: parsed}).keepCopy(ca)
}

// Copies are the paths of copies of certificates.
type Copies []string

// IssuedFor returns the CA directory's copies of the certificates that were issued for a name.
func IssuedFor(ca string, role pki.Role, name string) (Copies, error) {
	var all Copies
	for _, s := range []issuedFolder{signedHereFolder, foundFolder} {
		paths, err := files.Glob(filepath.Join(issuedDir(ca), string(s)), "*.crt")
		if err != nil {
			return nil, err
		}
		for _, file := range paths {
			if c, err := ReadCertificate(file); err == nil && c.Name.Role == role && c.Name.ID == name {
				all = append(all, file)
			}
		}
	}
	return all, nil
}

// Retire marks the certificates as not to be renewed.
func (c Copies) Retire(ca string) error {
	for _, file := range c {
		old, err := ReadCertificate(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := old.Retire(ca); err != nil {
			return err
		}
	}
	return nil
}
