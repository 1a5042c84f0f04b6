package client

import (
	"context"

	"github.com/sealmq/sealmq/client/internal/identity"
	"github.com/sealmq/sealmq/envelope"
)

// PassphraseFile is the name of an environment variable. Its value is the path of a file that contains the identity's
// passphrase, such as a systemd credential. See [ReadPassphrase].
const PassphraseFile = identity.PassphraseFile

// ReadIdentity reads an identity's private key from a file. It rejects a file that other users can read. If the key is
// encrypted with a passphrase, the environment variable [PassphraseFile] must be set.
func ReadIdentity(path string) (*envelope.Identity, error) { return identity.Read(path, nil) }

// WriteFormer saves the identity's lineage, the chain of signatures from its former keys, in the directory dir.
// [ReadIdentity] loads it from there.
func WriteFormer(dir string, id *envelope.Identity) error { return identity.WriteLineage(dir, id) }

// ReadPassphrase reads a passphrase from a file. It ignores trailing newlines and a leading byte order mark, and
// rejects a file that other users can read. It does not decode the file: a key opens with the line of text in the
// result, or else with its exact bytes.
func ReadPassphrase(path string) ([]byte, error) { return identity.ReadPassphrase(path) }

// PublicIdentity reads an identity's name and public key from its key file or its credentials file. sealed reports
// whether the private key is encrypted with a passphrase. PublicIdentity does not need the passphrase.
func PublicIdentity(path string) (name string, key [32]byte, sealed bool, err error) {
	return identity.ReadPublic(path)
}

// WriteIdentity writes an identity's private key to a new file. It never replaces an existing file.
func WriteIdentity(path string, id *envelope.Identity) error { return identity.Write(path, id) }

// SetPassphrase protects the private keys in an identity's directory with a passphrase. This covers the identity key,
// its former keys and its mailbox keys. Running programs that use the directory are not affected.
//
// ask returns the current passphrase, and is called only if one is set. If ask is nil, the current passphrase is read
// from the file in [PassphraseFile].
func SetPassphrase(dir string, ask func() ([]byte, error), passphrase []byte) error {
	return SetPassphraseContext(context.Background(), dir, ask, passphrase)
}

// SetPassphraseContext is like [SetPassphrase]. While another process has locked the mailbox keys, it waits until ctx
// ends, or for 30 seconds if ctx has no deadline. After an error, call it again.
func SetPassphraseContext(ctx context.Context, dir string, ask func() ([]byte, error), passphrase []byte) error {
	if err := CheckPassphrase(passphrase); err != nil {
		return err
	}
	return identity.RewriteKeys(ctx, dir, ask, passphrase)
}

// CheckPassphrase returns an error unless a new passphrase is one line of UTF-8 in the normal form NFC, with at least
// 12 characters and no white space around them. [SetPassphrase] encrypts under exactly these bytes.
func CheckPassphrase(passphrase []byte) error { return identity.CheckPassphrase(passphrase) }

// RemovePassphrase removes the passphrase from an identity's directory and stores its private keys unencrypted. ask has
// the same meaning as in [SetPassphrase].
func RemovePassphrase(dir string, ask func() ([]byte, error)) error {
	return RemovePassphraseContext(context.Background(), dir, ask)
}

// RemovePassphraseContext is like [RemovePassphrase], and waits like [SetPassphraseContext].
func RemovePassphraseContext(ctx context.Context, dir string, ask func() ([]byte, error)) error {
	return identity.RewriteKeys(ctx, dir, ask, nil)
}

// SaveFormerKey copies identity.key to another file in the same directory, and returns the path of the copy. Call it
// before you replace the key. Clients use the copy to open backups and exports that were created with that key.
func SaveFormerKey(dir string) (path string, err error) { return identity.SaveFormerKey(dir) }
