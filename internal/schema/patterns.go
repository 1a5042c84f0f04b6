package schema

import "strings"

// Nodes decide permissions with these functions while they apply the log, so their results must never change.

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

// OwnName is a resource of grants and titles that stands for the principal's own name, and for all names below it.
const OwnName = "{self}"

// Covers is [Matches] for the resource of a grant or a title that applies to a principal.
func Covers(resource, principal, name string) bool {
	if resource != OwnName {
		return Matches(resource, name)
	}
	rest, has := strings.CutPrefix(name, principal)
	return has && (rest == "" || rest[0] == '.')
}
