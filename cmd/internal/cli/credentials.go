package cli

import (
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/fail"
)

// CredentialsFile returns the path of this invocation's context if that is a credentials file, and otherwise "".
func (a *App) CredentialsFile() string {
	if path, err := a.ContextFile(); err == nil && credentials.AreAt(path) {
		return path
	}
	return ""
}

// CheckHolder returns an error if a name is neither empty nor that of the identity in the credentials at a path.
func CheckHolder(path, name string) error {
	holder, _, _, err := client.PublicIdentity(path)
	if err != nil {
		return fail.Usage("%v", err)
	}
	if name != "" && name != holder {
		return fail.NotFound("leave out --as, and pass the other identity's own file with --context FILE",
			"%s has only the identity %q, not %q", path, holder, name)
	}
	return nil
}

// IdentityFile returns the file with the key of the identity that this invocation acts as, and its certificate. The
// certificate is nil if it cannot be read.
func (a *App) IdentityFile() (path string, certificate *pki.Certificate, err error) {
	dir, err := a.IdentityDir()
	if err != nil {
		return "", nil, err
	}
	if path = a.CredentialsFile(); path != "" {
		parts, _, err := credentials.Read(path)
		certificate, _ = pki.ParseCertificate(parts[credentials.Certificate])
		return path, certificate, err
	}
	certificate, _ = pki.ReadCertificate(filepath.Join(dir, credentials.Certificate))
	return filepath.Join(dir, credentials.Identity), certificate, nil
}
