package nodeconfig

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"io"
	"strings"

	"github.com/sealmq/sealmq/internal/atrest"
)

// StoredSuffix is appended to the name of a credential for a second one, which has it still encrypted. Only root can
// read the stored file, so a node has no other way to learn what protects its key.
const StoredSuffix = ".stored"

// hostKeyFile has the key with which systemd encrypts credentials.
const hostKeyFile = "/var/lib/systemd/credential.secret"

// Protection says what it takes to decrypt a stored credential.
type Protection int

// These are the kinds of protection.
const (
	ByUnknown Protection = iota
	ByHostKey            // a file on the host is enough
	ByTPM
)

// ParseProtection reads the ID with which the output of "systemd-creds encrypt" begins.
func ParseProtection(stored []byte) Protection {
	var id [16]byte
	if _, err := io.ReadFull(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(stored)), id[:]); err != nil {
		return ByUnknown
	}
	switch hex.EncodeToString(id[:]) {
	case "5a1c6a86df9d4096b1d5a65e0862f19a":
		return ByHostKey
	case "0c7cc07b117645919c4b0bea08bc20fe", "93a894094874449090caf2fc93cab553", // without and with the host's key
		"faf7eb9341e3412ca1a436f95a29362f", "af4950a849134eb1a73846304ff30c05": // the same with a signed policy
		return ByTPM
	}
	return ByUnknown
}

// CredentialName returns the name of the credential in the setting of a root key, or "" if it has another source.
func CredentialName(source string) string {
	prefix, secret := atrest.SplitSource(source)
	if name, is := strings.CutPrefix(secret, "cred:"); is && prefix != atrest.FromProgram {
		return name
	}
	return ""
}
