package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/sealmq/sealmq/internal/atrest"
)

// A backup is encrypted to at least two recipients, so that it survives the loss of one key.
const (
	LeastRecipients = 2
	MaxRecipients   = 16
)

// Fingerprint is a short identifier for a recipient, whose full form can be 2,000 characters long.
type Fingerprint [16]byte

// FingerprintOf returns the fingerprint of an age recipient.
func FingerprintOf(recipient string) Fingerprint {
	sum := sha256.Sum256([]byte(recipient))
	return Fingerprint(sum[:16])
}

func (f Fingerprint) String() string { return hex.EncodeToString(f[:]) }

// Key is an operator's key, an age identity. A node has only the public half (the recipient), so it cannot unwrap.
type Key struct {
	text      string // the recipient
	recipient age.Recipient
	identity  age.Identity
}

// NewKey generates a post-quantum key. It returns the key file, in the format of age-keygen, and the recipient.
func NewKey() (file []byte, recipient string, err error) {
	id, err := age.GenerateHybridIdentity()
	if err != nil {
		return nil, "", err
	}
	recipient = id.Recipient().String()
	return fmt.Appendf(nil, "# public key: %s\n%s\n", recipient, id), recipient, nil
}

// ParseKey parses one line of a key file. Its error never contains the line.
func ParseKey(line string) (*Key, error) {
	if id, err := age.ParseHybridIdentity(line); err == nil {
		return &Key{id.Recipient().String(), id.Recipient(), id}, nil
	}
	if id, err := age.ParseX25519Identity(line); err == nil {
		return &Key{id.Recipient().String(), id.Recipient(), id}, nil
	}
	if kind := otherKind(line); kind != "" {
		return nil, fmt.Errorf("%s, %s", kind, onlyNative)
	}
	return nil, errors.New("not an age private key; such a key begins with AGE-SECRET-KEY-")
}

const onlyNative = "which backups do not support; create a key with sealmq backup key new or age-keygen"

// otherKind names a public or private key that the age program takes and backups do not, or returns "".
func otherKind(text string) string {
	switch {
	case strings.HasPrefix(text, "ssh-"), strings.HasPrefix(text, "sk-"), strings.HasPrefix(text, "ecdsa-"),
		strings.Contains(text, "BEGIN OPENSSH PRIVATE KEY"):
		return "an SSH key"
	case strings.HasPrefix(text, "AGE-PLUGIN-"),
		pluginRecipient.MatchString(text) && !strings.HasPrefix(text, "age1pq1"):
		return "an age plugin key"
	}
	return ""
}

// pluginRecipient matches age1NAME1DATA. The data of a recipient never has the digit 1.
var pluginRecipient = regexp.MustCompile(`^age1[a-z0-9.+_-]+1[a-z0-9]+$`)

// CheckRecipients returns an error if backups cannot be encrypted to the recipients. The error never contains a
// recipient, which might be a private key passed by mistake.
func CheckRecipients(recipients []string) error {
	_, _, err := parseRecipients(recipients)
	return err
}

func parseRecipients(texts []string) (roots []atrest.Root, prints []Fingerprint, err error) {
	hybrid := 0
	for i, text := range texts {
		k := &Key{text: text}
		if strings.HasPrefix(text, "age1pq1") {
			hybrid++
			k.recipient, err = age.ParseHybridRecipient(text)
		} else {
			//lint:ignore SA1019 Operators may have classic keys, and clusters have stored their recipients.
			k.recipient, err = age.ParseX25519Recipient(text)
		}
		switch {
		case strings.HasPrefix(text, "AGE-SECRET-KEY-"):
			return nil, nil, fmt.Errorf("recipient %d is a private key; give the cluster only the public key", i+1)
		case otherKind(text) != "":
			return nil, nil, fmt.Errorf("recipient %d is %s, %s", i+1, otherKind(text), onlyNative)
		case err != nil:
			return nil, nil, fmt.Errorf("recipient %d is not an age public key; such a key begins with age1", i+1)
		case slices.Contains(prints, FingerprintOf(text)):
			return nil, nil, fmt.Errorf("recipient %d is given twice", i+1)
		}
		roots, prints = append(roots, k), append(prints, FingerprintOf(text))
	}
	switch {
	case len(texts) < LeastRecipients || len(texts) > MaxRecipients:
		return nil, nil, fmt.Errorf("backups need %d to %d recipients, so that they survive the loss of one key",
			LeastRecipients, MaxRecipients)
	case hybrid != 0 && hybrid != len(texts):
		return nil, nil, errors.New("either all recipients or none must be post-quantum (age1pq1). Any one key " +
			"decrypts a backup, so a classic key would cancel the protection of the others. Replace it with a key " +
			"from age-keygen -pq")
	}
	slices.SortFunc(prints, func(a, b Fingerprint) int { return bytes.Compare(a[:], b[:]) })
	return roots, prints, nil
}

// Fingerprint returns the fingerprint of the key's recipient.
func (k *Key) Fingerprint() Fingerprint { return FingerprintOf(k.text) }

// ID implements [atrest.Root].
func (k *Key) ID() string { return "age:" + k.Fingerprint().String() }

// Format prints the key's fingerprint, never the key.
func (k *Key) Format(f fmt.State, _ rune) { io.WriteString(f, k.Fingerprint().String()) }

// Wrap implements [atrest.Root]. age does not support additional data, so aad is prepended to the key.
func (k *Key) Wrap(key, aad []byte) ([]byte, error) {
	var wrapped bytes.Buffer
	w, err := age.Encrypt(&wrapped, k.recipient)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(slices.Concat(aad, key))
	err = errors.Join(err, w.Close())
	return wrapped.Bytes(), err
}

// Unwrap implements [atrest.Root].
func (k *Key) Unwrap(wrapped, aad []byte) ([]byte, error) {
	r, err := age.Decrypt(bytes.NewReader(wrapped), k.identity)
	if err != nil {
		return nil, err
	}
	both, err := io.ReadAll(r)
	key, ok := bytes.CutPrefix(both, aad)
	if err != nil || !ok {
		return nil, atrest.ErrDamaged
	}
	return key, nil
}
