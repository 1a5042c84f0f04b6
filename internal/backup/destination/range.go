package destination

import (
	"slices"
	"strings"
)

// A Range limits a listing to the names between two bounds, which are themselves left out. An empty bound is no limit.
type Range struct {
	After, Before string
	Without       []string // directories that are left out, such as "run/", at any depth below the top
	// Enough, if it is not 0, lets [Store.List] end once it has that many names. It leaves out none before its last.
	Enough int
}

// Beginning returns the range of the names that begin with an ASCII text, and are longer.
func Beginning(text string) Range {
	last := len(text) - 1
	return Range{After: text, Before: text[:last] + string(text[last]+1)}
}

// InRanges reports whether a listing that is limited to ranges includes a name. No ranges mean no limit.
func InRanges(ranges []Range, name string) bool {
	return slices.ContainsFunc(orWhole(ranges), func(r Range) bool { return r.has(name) })
}

func orWhole(ranges []Range) []Range {
	if len(ranges) == 0 {
		return []Range{{}}
	}
	return ranges
}

func (r Range) has(name string) bool {
	return name > r.After && !r.endsBy(name) && r.skipTo(name) == ""
}

// skipTo returns the end of the directory that a name is in, if that is left out, and otherwise "".
func (r Range) skipTo(name string) string {
	for _, dir := range r.Without {
		if above, _, found := strings.Cut(name, "/"+dir); found {
			return Beginning(above + "/" + dir).Before
		}
	}
	return ""
}

func (r Range) endsBy(name string) bool { return r.Before != "" && name >= r.Before }

// reaches reports whether the range may have names that begin with a prefix.
func (r Range) reaches(prefix string) bool {
	return !r.endsBy(prefix) && r.skipTo(prefix) == "" && (prefix > r.After || strings.HasPrefix(r.After, prefix))
}

// narrow returns the longest prefix that the names of the range below a prefix share, and the name that their listing
// has to start after, if any.
func (r Range) narrow(prefix string) (shared, after string) {
	n := 0
	for n < min(len(r.After), len(r.Before)) && r.After[n] == r.Before[n] {
		n++
	}
	if n < len(r.After) && r.Before == Beginning(r.After[:n+1]).Before {
		n++
	}
	shared = r.After[:n]
	if !strings.HasPrefix(shared, prefix) {
		shared = prefix
	}
	if r.After > shared {
		after = r.After
	}
	return shared, after
}
