package credentials

import (
	"errors"
	"io/fs"
	"regexp"
	"strings"
	"sync"
	"unicode"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// The error of a file operation has the path, so it would print a secret that was given in place of one. The Node.js
// client has the same rules in files/misplaced.ts.

const (
	// leastEncodedFile is the length from which base64 is taken for a whole file. No name of a file is longer.
	leastEncodedFile = 256
	// leastToken is the length from which random characters are taken for a token.
	leastToken = 20
)

// secretMark matches the marks of PEM, of age's keys and files, of webhook secrets and of JSON web tokens. The last
// alternatives are the base64 of the beginnings of credentials, PEM, a key of age and a file with such a key.
var secretMark = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`-----BEGIN |PRIVATE KEY-----|(?i:AGE-(SECRET-KEY|PLUGIN)-[A-Z0-9-]*1[A-Z0-9]{20})|` +
		`age-encryption\.org/v1\s|whsec_[A-Za-z0-9+/]{32}|eyJ[\w-]{10,}\.eyJ|` +
		`IyBTZWFsTVEgY3JlZ|LS0tLS1CRUdJT|QUdFLVNFQ1JFVC1LRVkt|IyBjcmVhdGVkOi`)
})

// singleCaseToken matches the end of a text that is a token in base32, in hexadecimal, or a UUID.
var singleCaseToken = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(^|[/\\:])([A-Z2-7]{26,}=*|[0-9a-fA-F]{32,}|[0-9a-fA-F]{8}(-?[0-9a-fA-F]{4}){6})$`)
})

// IsSecret reports whether a text has credentials, a key or another encoded file, and so is not meant as a path.
func IsSecret(text string) bool {
	if Recognize([]byte(text)) || len(text) >= leastToken && secretMark().MatchString(text) {
		return true
	}
	encoded := trimToBase64(strings.Join(strings.Fields(text), ""))
	return len(encoded) >= leastEncodedFile && mixesCases(encoded)
}

// MayBeSecret reports whether a text is a secret, or is not the path of an existing file and ends like a random token.
// A path can look like that too, so the answer must only decide what an error shows.
func MayBeSecret(text string) bool {
	if IsSecret(text) {
		return true
	}
	if !endsInToken(strings.TrimSpace(text)) && !strings.Contains(text, "\n") {
		return false
	}
	_, err := files.Lstat(text)
	return err != nil
}

// endsInToken reports whether a text ends with random characters. A directory may have been put before them.
func endsInToken(text string) bool {
	if len(text) >= leastToken && singleCaseToken().MatchString(text) {
		return true
	}
	end := trimToBase64(text)
	for end = end[max(0, len(end)-leastEncodedFile):]; len(end) >= leastToken; _, end, _ = strings.Cut(end, "/") {
		if mixesCases(end) {
			return true
		}
	}
	return false
}

// trimToBase64 returns the longest end of a text that has only characters of base64, in either of its alphabets.
func trimToBase64(text string) string {
	start := strings.TrimRightFunc(text, func(c rune) bool {
		return c <= unicode.MaxASCII && (unicode.IsLetter(c) || unicode.IsDigit(c) || strings.ContainsRune("+/=_-", c))
	})
	return text[len(start):]
}

// mixesCases reports whether capitals and small letters each make up a fifth of a text. In base64, each has two fifths.
func mixesCases(text string) bool {
	capitals, small := 0, 0
	for _, c := range text {
		if unicode.IsUpper(c) {
			capitals++
		} else if unicode.IsLower(c) {
			small++
		}
	}
	return 5*min(capitals, small) >= len(text)
}

// CheckPath refuses a secret in place of a path.
func CheckPath(path string) error {
	switch {
	case Recognize([]byte(path)):
		return errors.New("got the text of credentials in place of a path: pass that text in " + Variable)
	case IsSecret(path):
		return errors.New("got a key or an encoded file in place of a path: decode any base64, save the text in a " +
			"file, and pass its path")
	}
	return nil
}

// HiddenPath stands for a path that [MayBeSecret].
const HiddenPath = "a path that looks like a secret, and is not shown"

// ShowPath returns a path as an error or a log may show it. Call it before the file is created.
func ShowPath(path string) string {
	if MayBeSecret(path) {
		return HiddenPath
	}
	return path
}

// ErrHiddenPath is the error for a missing file whose path [MayBeSecret]. It matches [fs.ErrNotExist].
var ErrHiddenPath error = &fs.PathError{Op: "open", Path: HiddenPath, Err: fs.ErrNotExist}

// CheckInputPath is [CheckPath] for a file that must exist. It also refuses a missing file whose path may be a secret.
func CheckInputPath(path string) error {
	if err := CheckPath(path); err != nil || !MayBeSecret(path) {
		return err
	}
	return ErrHiddenPath
}
