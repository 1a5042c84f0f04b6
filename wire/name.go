package wire

import (
	"crypto/sha256"
	"unicode"
	"unicode/utf8"

	"github.com/sealmq/sealmq/internal/schema"
)

// SlotOf returns the slot of a mailbox name, from 0 to Slots-1. A [SlotMapReply] maps the slot to a group.
func SlotOf(name string) uint16 {
	h := sha256.New()
	h.Write([]byte("sealmq/slot/v1"))
	h.Write([]byte(name))
	var sum [sha256.Size]byte
	h.Sum(sum[:0])
	return uint16(sum[0])<<4 | uint16(sum[1])>>4
}

// CheckName returns [ErrName] unless name is a valid mailbox name. A name has 1 to 255 bytes and consists of tokens
// separated by dots. A token contains the characters a-z, 0-9, '-' and '_', and begins with a letter or a digit. As a
// result, names cannot differ only in case or look like a flag or a pattern. Names that begin with '_' are reserved.
func CheckName(name string) error {
	if len(name) == 0 || len(name) > NameBytes {
		return ErrName
	}
	start := true
	for i := range len(name) {
		c := name[i]
		switch {
		case isAlphanumeric(c):
			start = false
		case start:
			return ErrName
		case c == '.':
			start = true
		case c != '-' && c != '_':
			return ErrName
		}
	}
	if start {
		return ErrName
	}
	return nil
}

// CheckPattern returns [ErrName] unless pattern is a valid wildcard pattern. A pattern is a mailbox name in which any
// token may be '*', and the last token may be '>'. '*' matches one token, and '>' matches one or more tokens.
func CheckPattern(pattern string) error {
	if len(pattern) == 0 || len(pattern) > NameBytes {
		return ErrName
	}
	for start := 0; start <= len(pattern); {
		end := start
		for end < len(pattern) && pattern[end] != '.' {
			end++
		}
		token := pattern[start:end]
		last := end == len(pattern)
		if token != "*" && !(token == ">" && last) && CheckName(token) != nil {
			return ErrName
		}
		start = end + 1
	}
	return nil
}

// Matches reports whether a mailbox name matches a pattern. See [CheckPattern] for the syntax. If name is itself a
// pattern, every name that it matches must match pattern, so "*" does not match ">".
func Matches(pattern, name string) bool { return schema.Matches(pattern, name) }

// checkPrefix refuses text that no mailbox name can begin with.
func checkPrefix(prefix string) error {
	for i := range len(prefix) {
		if c := prefix[i]; !isAlphanumeric(c) && c != '.' && c != '-' && c != '_' {
			return ErrName
		}
	}
	return nil
}

// CheckPrincipal returns [ErrText] unless s consists of 1 to 255 printable ASCII characters without spaces. The same
// rule applies to principal patterns and to the names and addresses of nodes.
func CheckPrincipal(s string) error {
	if len(s) == 0 || len(s) > NameBytes {
		return ErrText
	}
	return checkToken(s)
}

// checkToken is like [CheckPrincipal], for a value that may be empty and whose length was already checked.
func checkToken(s string) error {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return ErrText
		}
	}
	return nil
}

// checkText refuses text that could deceive a terminal or the person who reads it: control, format and line-separating
// characters, and bytes that are not UTF-8.
func checkText(s string) error {
	if !utf8.ValidString(s) {
		return ErrText
	}
	for _, c := range s {
		if unicode.IsControl(c) || unicode.In(c, unicode.Cf, unicode.Zl, unicode.Zp) {
			return ErrText
		}
	}
	return nil
}

func isAlphanumeric(c byte) bool { return 'a' <= c && c <= 'z' || '0' <= c && c <= '9' }
