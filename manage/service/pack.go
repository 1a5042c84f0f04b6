package service

import (
	"bytes"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
)

// Pack returns the credentials of the identity in a directory, with the addresses and the CAs of a context.
func Pack(cluster *client.Context, dir string) (credentials.Files, error) {
	if _, err := provision.ReadIdentity(dir); err != nil {
		return nil, err
	}
	entries, err := files.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := slices.Concat(credentials.PinParts, []string{credentials.Certificate, credentials.TLSKey,
		credentials.Identity, credentials.Lineage, credentials.NextIdentity, credentials.Organisations})
	for _, e := range entries {
		if credentials.IsFormerKey(e.Name()) {
			names = append(names, e.Name())
		}
	}
	parts := credentials.Files{}
	if err := parts.CopyIn(dir, names...); err != nil {
		return nil, err
	}
	if len(parts[credentials.NextIdentity]) == 0 { // A crash can leave it empty, before anything has used the key.
		delete(parts, credentials.NextIdentity)
	}
	for _, name := range []string{credentials.Certificate, credentials.TLSKey} {
		if parts[name] == nil {
			return nil, fail.Usage("%s does not exist", filepath.Join(dir, name))
		}
	}
	if parts[credentials.CA], err = provision.TrustedCAs(cluster); err != nil {
		return nil, err
	}
	if err := setContext(parts, *cluster); err != nil {
		return nil, err
	}
	return parts, checkParts(parts)
}

// Write writes credentials. It replaces a file only if they have all its identity keys.
func (o Output) Write(parts credentials.Files) error {
	f, err := o.openFile()
	if err != nil {
		return err
	}
	defer f.Close()
	kept := ca.ListIdentityKeys(parts)
	isLost := func(key [32]byte) bool { return !slices.Contains(kept, key) }
	if slices.ContainsFunc(ca.ListIdentityKeys(f.Parts), isLost) {
		return f.newOccupiedError("another identity key")
	}
	if before := f.Parts[credentials.TLSKey]; before != nil && !bytes.Equal(before, parts[credentials.TLSKey]) {
		return f.newOccupiedError("another TLS key")
	}
	f.Parts = parts
	return f.Save()
}

// setContext stores a context in credentials, with paths that point to their own CA and identity.
func setContext(parts credentials.Files, cluster client.Context) (err error) {
	cluster.CA, cluster.Identity = credentials.CA, "."
	parts[credentials.Context], err = cluster.Marshal()
	return err
}

// checkParts returns an error unless the certificate, its key, the CAs and the context in credentials belong together.
func checkParts(parts credentials.Files) error {
	cluster, err := client.ParseContext(parts[credentials.Context])
	if err != nil {
		return err
	}
	certificate, err := pki.ParseCertificate(parts[credentials.Certificate])
	if err != nil {
		return fail.Usage("the certificate: %v", err)
	}
	if clusterID(certificate.Name.Cluster) != cluster.Cluster {
		return fail.Usage("the certificate of %s belongs to another cluster than the context", certificate.Name.ID)
	}
	if !certificate.HasKey(parts[credentials.TLSKey]) {
		return fail.Usage("the TLS key does not match the certificate of %s", certificate.Name.ID)
	}
	if err := certificate.CheckClientCAs(parts[credentials.CA]); err != nil {
		return fail.Usage("the CA file %v", err)
	}
	return nil
}
