// Package passphrase reads the passphrases of identities, kits and root keys. Years may lie between the two times that
// a passphrase is written down, so it is one line of text, whichever editor, shell or keyboard has encoded it.
//
// No error quotes a passphrase. The errors about its content are predicates such as "is empty", to which the caller
// adds the subject. The Node.js client has the same rules in internal/text.ts.
package passphrase

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// The limits of a passphrase.
const (
	MinCharacters = 12
	MaxBytes      = 4 << 10
)

var errTooLong = fmt.Errorf("is longer than %d bytes", MaxBytes)

// ErrTooShort means that a passphrase has fewer than [MinCharacters].
var ErrTooShort = fmt.Errorf("has fewer than %d characters", MinCharacters)

// ReadFile returns the bytes of a passphrase's file, which only its owner may read. The path may be a misplaced
// passphrase, so the caller must not show that of an [*io/fs.PathError].
func ReadFile(path string) ([]byte, error) {
	info, err := files.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular(): // Opening a pipe would wait for its writer.
		return nil, errors.New("is not a regular file")
	case durable.Exposed(path, info):
		return nil, fmt.Errorf("is readable by other users (mode %04o); %s", info.Mode().Perm(),
			durable.HowToProtect(path, 0o600))
	}
	f, err := files.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(f)
}

// Read is like [ReadFile] for a stream.
func Read(r io.Reader) ([]byte, error) {
	raw, err := textfile.ReadBytes("", r, MaxBytes)
	if errors.As(err, new(*textfile.Error)) {
		return nil, errTooLong
	}
	return raw, err
}

// Line returns the one line of text in the bytes of a passphrase, without the white space around it. A byte order
// mark after a blank line stays, because kits and root keys have been encrypted with it.
func Line(raw []byte) ([]byte, error) {
	text, err := textfile.DecodeKeepingMarks("", raw)
	switch line := bytes.TrimSpace(text); {
	case len(raw) > MaxBytes:
		return nil, errTooLong
	case err != nil:
		return nil, errors.New("is not UTF-8 text")
	case len(line) == 0:
		return nil, errors.New("is empty")
	case bytes.ContainsAny(line, "\r\n"):
		return nil, errors.New("has more than one line")
	default:
		return line, nil
	}
}

// Parse returns the passphrase under which to encrypt: its [Line], with each accented letter as one character.
func Parse(raw []byte) ([]byte, error) {
	line, err := Line(raw)
	return norm.NFC.Bytes(line), err
}

// ParseNew is like [Parse], and also refuses a passphrase that is too short, or that nobody could type again.
func ParseNew(raw []byte) ([]byte, error) {
	text, err := Parse(raw)
	switch {
	case err != nil:
		return nil, err
	case bytes.ContainsAny(text, "\ufeff\ufffd"):
		return nil, errors.New("has an invisible or damaged character")
	case utf8.RuneCount(text) < MinCharacters:
		return nil, ErrTooShort
	}
	return text, nil
}

// CheckExact is like [ParseNew] for a passphrase whose very bytes become the key. It also refuses bytes that [Parse]
// would change, so that the passphrase is the same for a reader that parses it and for one that does not.
func CheckExact(given []byte) error {
	text, err := ParseNew(given)
	switch _, isUTF16 := textfile.CutMark(given); {
	case err != nil || bytes.Equal(text, given):
		return err
	case isUTF16:
		return errors.New("is UTF-16, and not UTF-8")
	case len(bytes.TrimSpace(given)) < len(given):
		return errors.New("begins or ends with white space or an empty line")
	case !norm.NFC.IsNormal(given):
		return errors.New("has accents that are stored apart from their letters")
	}
	return errors.New("begins with a byte order mark")
}

// Trim returns the bytes of a file without the byte order mark of UTF-8, and without the line breaks at their end.
func Trim(raw []byte) []byte {
	raw, _ = textfile.CutMark(raw)
	return bytes.TrimRight(raw, "\r\n")
}

// Forms returns what to try as the passphrase of stored data, beginning with the result of [Parse]. The others are the
// bytes under which releases up to 0.7.0 have encrypted, which need not be text.
func Forms(raw []byte) (forms [][]byte) {
	all := [][]byte{Trim(raw), raw}
	if line, err := Line(raw); err == nil {
		all = append([][]byte{norm.NFC.Bytes(line), line, norm.NFD.Bytes(line), Trim(line)}, all...)
	}
	for _, form := range all {
		if !slices.ContainsFunc(forms, func(earlier []byte) bool { return bytes.Equal(earlier, form) }) {
			forms = append(forms, form)
		}
	}
	return forms
}
