package sqs

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// maxDepth is the deepest nesting of objects and lists. The deepest request of the API has 6 levels.
	maxDepth = 8
	// maxValues limits the members and list items of a request, because each takes much more memory than its text.
	maxValues = 10_000
)

// decode decodes the JSON object in body into the struct that in points to. It refuses members that the struct lacks.
func decode(body []byte, in any) error {
	body = bytes.Trim(body, " \t\r\n")
	if len(body) == 0 {
		return nil // the protocol allows an action without parameters to have no body
	}
	if body[0] != '{' {
		return errSerialization.errorf("the request body must be a JSON object")
	}
	if err := checkJSON(body); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	err := d.Decode(in)
	if err == nil && d.InputOffset() == int64(len(body)) {
		return nil
	}
	// The errors of encoding/json quote parts of the input, so they are not passed on.
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return wrongType(e.Field)
	}
	if name, ok := unknownField(err); ok {
		return errSerialization.errorf("this action has no parameter %s", shown(name))
	}
	return errSerialization.errorf("the request body is not one valid JSON object, or a binary value is not base64")
}

// unknownField extracts the name from the error for an unknown member, which has no type of its own.
func unknownField(err error) (name string, ok bool) {
	if err == nil {
		return "", false
	}
	quoted, ok := strings.CutPrefix(err.Error(), "json: unknown field ")
	return strings.Trim(quoted, `"`), ok
}

// checkJSON refuses what encoding/json would accept at a high cost, or would silently replace with U+FFFD. It leaves
// the syntax to encoding/json.
func checkJSON(text []byte) error {
	if !utf8.Valid(text) {
		return errInvalidMessageContents.errorf("the request body is not valid UTF-8")
	}
	depth, values := 0, 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '{', '[':
			depth, values = depth+1, values+1
		case '}', ']':
			depth--
		case ',':
			values++
		case '"':
			length, ok := stringLength(text[i+1:])
			if !ok {
				return errInvalidMessageContents.errorf("the request contains half of a UTF-16 surrogate pair")
			}
			i += length + 1
		}
		if depth > maxDepth {
			return errSerialization.errorf("the request body is nested more than %d levels deep", maxDepth)
		}
		if values > maxValues {
			return errSerialization.errorf("the request body has more than %d values", maxValues)
		}
	}
	return nil
}

// stringLength returns the number of bytes before the quote that ends a JSON string, or all bytes if there is no such
// quote. ok is false if the string has an escape of a surrogate that is not part of a pair.
func stringLength(text []byte) (length int, ok bool) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			return i, true
		case '\\':
			if first := escapedRune(text[i:]); utf16.IsSurrogate(first) {
				if i += escapeLength; utf16.DecodeRune(first, escapedRune(text[i:])) == utf8.RuneError {
					return 0, false
				}
			}
			i++
		}
	}
	return len(text), true
}

const escapeLength = len(`\u0000`)

// escapedRune returns the value of the \u escape at the beginning of text, or 0 if there is none.
func escapedRune(text []byte) rune {
	if len(text) < escapeLength || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	n, _ := strconv.ParseUint(string(text[2:escapeLength]), 16, 16)
	return rune(n)
}
