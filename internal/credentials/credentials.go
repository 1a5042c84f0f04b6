// Package credentials reads and writes the text of a credentials file, which has everything that one identity needs to
// use a cluster. docs/reference/formats.md describes it. No error of this package quotes the text.
package credentials

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// The parts of credentials. Each has the name and the format of a file of an identity's directory.
const (
	Context       = "context.toml"
	CA            = "client-ca.crt"
	Certificate   = "client.crt"
	TLSKey        = "client.key"
	Request       = "client.csr"     // until there is a certificate
	NamesEnforced = "names.enforced" // empty; versions up to 0.7.0 wrote it beside a request
	Identity      = "identity.key"
	Lineage       = "identity.former"
	NextIdentity  = "identity.next"     // during a rekey
	LastSwitch    = "identity.switched" // the public keys before and after the last rekey in two steps
	Organisations = "orgs.toml"
	Pins          = "pins.toml"
	PinNotes      = "pins.seen"
	KnownOnly     = "pins.known"

	// A former identity key has the beginning of its public key between these.
	formerPrefix, formerSuffix = "identity.former-", ".key"
	// A prepared key is named after the key that it is to succeed, so it lapses when any program replaces that key.
	preparedPrefix = "identity.after-"
)

// PinParts are the parts that together hold the pins.
var PinParts = []string{KnownOnly, PinNotes, Pins}

// FormerKey returns the name of the part with a former identity key.
func FormerKey(key [32]byte) string {
	return fmt.Sprintf("%s%x%s", formerPrefix, key[:8], formerSuffix)
}

// IsFormerKey reports whether a name is a result of [FormerKey].
func IsFormerKey(name string) bool {
	return strings.HasPrefix(name, formerPrefix) && strings.HasSuffix(name, formerSuffix)
}

// PreparedKey returns the name of the part with the key that is to succeed an identity key.
func PreparedKey(after [32]byte) string { return fmt.Sprintf("%s%x.key", preparedPrefix, after[:8]) }

// IsIdentityKey reports whether a part has a present, former or future identity key.
func IsIdentityKey(name string) bool {
	return name == Identity || name == NextIdentity || IsFormerKey(name) || strings.HasPrefix(name, preparedPrefix)
}

const (
	// MaxBytes limits the text. It is also the limit of a Kubernetes Secret.
	MaxBytes = 1 << 20

	version     = 1
	lineLength  = 64
	comment     = "# SealMQ credentials. Pass this file as a context, or its text in " + Variable + ".\n"
	beginMarker = "-----BEGIN SEALMQ CREDENTIALS-----"
	endMarker   = "-----END SEALMQ CREDENTIALS-----"
)

var (
	errNoBeginning = errors.New("the line BEGIN SEALMQ CREDENTIALS is missing: the text is cut off, or is not that " +
		"of a credentials file")
	errNoEnd    = errors.New("the credentials are cut off: the line END SEALMQ CREDENTIALS is missing")
	errDamaged  = errors.New("the credentials are damaged: a part of the text is cut out or changed")
	errSeveral  = errors.New("there are several credentials in one text")
	errTooLarge = fmt.Errorf("credentials cannot be larger than %d bytes", MaxBytes)
)

// Files are the parts of credentials by their names. Readers ignore unknown parts, and writers keep them.
type Files map[string][]byte

// Format prints the names of the parts for every verb, and never their contents.
func (f Files) Format(to fmt.State, _ rune) { fmt.Fprint(to, slices.Sorted(maps.Keys(f))) }

// Recognize reports whether a text is meant as credentials, even if one of its ends is cut off.
func Recognize(text []byte) bool {
	if decoded, err := textfile.Decode("", text); err == nil {
		defer clear(decoded)
		text = decoded
	}
	return bytes.Contains(text, []byte("SEALMQ CREDENTIALS-")) || bytes.Contains(text, []byte("-BEGIN SEALMQ C")) ||
		bytes.Contains(text, []byte("# SealMQ credentials. Pass"))
}

// Parse reads the credentials in a text. It ignores whatever surrounds them, white space, and line breaks that are
// written as \n or \r, as some stores of variables return them.
func Parse(text []byte) (Files, error) {
	_, encoded, _, err := splitText(text)
	if err != nil {
		return nil, err
	}
	for _, escape := range []string{`\n`, `\r`} {
		encoded = bytes.ReplaceAll(encoded, []byte(escape), nil)
	}
	b, err := base64.StdEncoding.AppendDecode(nil, bytes.Join(bytes.Fields(encoded), nil))
	end := len(b) - sha256.Size
	if err != nil || end < 1 || sha256.Sum256(b[:end]) != [sha256.Size]byte(b[end:]) {
		return nil, errDamaged
	}
	r, f := codec.NewReader(b[:end]), Files{}
	if v := r.U8(); v != version {
		return nil, fmt.Errorf("the credentials have format version %d, which needs a newer program", v)
	}
	for last := ""; r.Len() > 0; {
		name, content := string(r.Bytes8()), r.Bytes(MaxBytes)
		if r.Err() != nil || name <= last {
			return nil, errDamaged
		}
		f[name], last = append([]byte{}, content...), name
	}
	return f, nil
}

func splitText(text []byte) (before, encoded, after []byte, err error) {
	if len(text) > MaxBytes {
		return nil, nil, nil, errTooLarge
	}
	if text, err = textfile.Decode("", text); err != nil {
		return nil, nil, nil, err
	}
	before, rest, begins := bytes.Cut(text, []byte(beginMarker))
	encoded, after, ends := bytes.Cut(rest, []byte(endMarker))
	switch {
	case !begins:
		err = errNoBeginning
	case !ends:
		err = errNoEnd
	case bytes.Contains(rest, []byte(beginMarker)):
		err = errSeveral
	}
	return before, encoded, after, err
}

// Marshal returns the text of a credentials file.
func (f Files) Marshal() []byte { return slices.Concat([]byte(comment), f.encode("\n"), []byte("\n")) }

// ReplaceIn returns a text with f in place of the credentials that it has. The surroundings, the indentation and the
// line endings stay, so that the manifest of a Secret remains one. The result is UTF-8 without a byte order mark.
func (f Files) ReplaceIn(text []byte) ([]byte, error) {
	before, encoded, after, err := splitText(text)
	if err != nil {
		return nil, err
	}
	lineBreak := encoded[:len(encoded)-len(bytes.TrimLeft(encoded, " \t\r\n"))]
	text = slices.Concat(before, f.encode(string(lineBreak)), after)
	if len(text) > MaxBytes {
		return nil, errTooLarge
	}
	return text, nil
}

func (f Files) encode(lineBreak string) []byte {
	b := []byte{version}
	for _, name := range slices.Sorted(maps.Keys(f)) {
		b = codec.AppendBytes(codec.AppendBytes8(b, []byte(name)), f[name])
	}
	sum := sha256.Sum256(b)
	text := []byte(beginMarker + lineBreak)
	for line := range slices.Chunk(base64.StdEncoding.AppendEncode(nil, append(b, sum[:]...)), lineLength) {
		text = append(append(text, line...), lineBreak...)
	}
	return append(text, endMarker...)
}

// CheckComplete returns an error unless a client can connect with the credentials.
func (f Files) CheckComplete() error {
	switch {
	case f[Identity] == nil || f[TLSKey] == nil:
		return errors.New("this is the answer to a request, and has no private keys. Add it to the service's " +
			"file: sealmq service update FILE --from ANSWER")
	case f[Certificate] == nil || f[CA] == nil || f[Context] == nil:
		return errors.New("the credentials have no certificate yet. Repeat sealmq service add, or add the answer " +
			"to their request: sealmq service update FILE --from ANSWER")
	}
	return nil
}
