package machine

import (
	"errors"
	"strings"
)

var errPattern = errors.New("a pattern is dotted tokens; * stands for one token, a last > for one or more")

// CheckPattern returns an error unless p may be the subject or the resource of a grant: tokens with dots between them,
// none of which is empty. The token "*" stands for any one token, and ">" at the end for one or more. Neither is
// special inside a longer token.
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

// Matches reports whether a name matches a pattern. The name may be a pattern itself: then all that it matches must
// match, so "*" does not stand for ">".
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
		pattern, name = patternRest, nameRest
	}
}

// isPattern reports whether a pattern can match names other than itself.
func isPattern(p string) bool {
	for rest, more := p, true; more; {
		var token string
		if token, rest, more = strings.Cut(rest, "."); token == "*" || token == ">" {
			return true
		}
	}
	return false
}
