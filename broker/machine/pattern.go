package machine

import (
	"errors"
	"strings"
)

var errPattern = errors.New("invalid pattern: use dotted tokens; * matches one token, a final > matches one or more")

// CheckPattern returns an error unless p is valid as the subject or resource of a grant. A pattern consists of
// non-empty tokens separated by dots. The token "*" matches any one token, and a final ">" matches one or more. Neither
// character is special inside a longer token.
func CheckPattern(p string) error {
	if p == "" || len(p) > MaxPatternBytes {
		return errPattern
	}
	for rest, more := p, true; more; {
		var token string
		token, rest, more = strings.Cut(rest, ".")
		if token == "" || token == ">" && more {
			return errPattern
		}
	}
	return nil
}

// Matches reports whether a name matches a pattern. If name is itself a pattern, every name that it matches must match
// pattern, so "*" does not match ">".
func Matches(pattern, name string) bool {
	for {
		want, patternRest, patternMore := strings.Cut(pattern, ".")
		have, nameRest, nameMore := strings.Cut(name, ".")
		if want == ">" && !patternMore {
			return have != "" || nameMore
		}
		if want != "*" && want != have || want == "*" && (have == "" || have == ">") || patternMore != nameMore {
			return false
		}
		if !patternMore {
			return true
		}
		pattern = patternRest
		name = nameRest
	}
}

// OwnName is a resource of grants that stands for the principal's own name, and for all names below it.
const OwnName = "{self}"

// covers is [Matches] for the resource of a grant that applies to a principal.
func covers(resource, principal, name string) bool {
	if resource != OwnName {
		return Matches(resource, name)
	}
	rest, has := strings.CutPrefix(name, principal)
	return has && (rest == "" || rest[0] == '.')
}

// isPattern reports whether a pattern can match names other than itself.
func isPattern(p string) bool {
	for rest, more := p, true; more; {
		var token string
		token, rest, more = strings.Cut(rest, ".")
		if token == "*" || token == ">" {
			return true
		}
	}
	return false
}
