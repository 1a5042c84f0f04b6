package token

import (
	"errors"
	"log/slog"
	"slices"
)

// Scope says what a token allows.
type Scope int

// The scopes.
const (
	None   Scope = iota // the token is unknown
	Deploy              // creating, describing, configuring, tagging and deleting queues, in both APIs
	URL                 // the SQS API, with the token in the request's path
	Full                // everything
)

// Source says where the tokens of one scope come from. Both fields may be empty.
type Source struct {
	File  string // is opened like [Open]
	Fixed []string
}

// scoped has the tokens of one scope.
type scoped []*File

func (s scoped) accepts(presented string) bool {
	return slices.ContainsFunc(s, func(f *File) bool { return f.Valid(presented) })
}

func (s scoped) checkUsable() error {
	if slices.ContainsFunc(s, func(f *File) bool { return f.Usable() != nil }) {
		return ErrUnusable
	}
	return nil
}

func (s scoped) listTokens() (all []string) {
	if len(s) == 1 {
		return s[0].All()
	}
	for _, f := range s {
		all = append(all, f.All()...)
	}
	return all
}

// Set has the tokens of a sidecar. A token that is in several scopes has the narrowest of them.
type Set struct{ full, deploy, url scoped }

// OpenSet opens the source of each scope.
func OpenSet(full, deploy, url Source, log *slog.Logger) (*Set, error) {
	var opened [3]scoped
	var taken []string
	for i, source := range []Source{full, deploy, url} {
		if source.File != "" {
			f, err := Open(source.File, log)
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(taken, f.Valid) {
				return nil, errors.New("a token in " + source.File + " is also another token of the sidecar: " +
					"name a new file, and the sidecar creates a separate token")
			}
			opened[i] = append(opened[i], f)
		}
		if len(source.Fixed) > 0 {
			opened[i] = append(opened[i], Fixed(source.Fixed...))
		}
		if slices.ContainsFunc(taken, opened[i].accepts) {
			return nil, errors.New("a token in a variable is also another token of the sidecar: give each variable " +
				"a token of its own")
		}
		taken = slices.Concat(taken, opened[i].listTokens())
	}
	return &Set{full: opened[0], deploy: opened[1], url: opened[2]}, nil
}

// ScopeOf returns the scope of a token.
func (s *Set) ScopeOf(presented string) Scope {
	switch {
	case s.Usable() != nil:
	case s.deploy.accepts(presented):
		return Deploy
	case s.url.accepts(presented):
		return URL
	case s.full.accepts(presented):
		return Full
	}
	return None
}

// Usable returns [ErrUnusable] while the file of the scope Full is missing or invalid. No token has a scope then.
func (s *Set) Usable() error { return s.full.checkUsable() }

// Ready is like [Set.Usable], but also covers the file of the scope URL, on which the application depends too.
func (s *Set) Ready() error {
	if s.url.checkUsable() != nil {
		return ErrUnusable
	}
	return s.Usable()
}

// HasURLTokens reports whether the scope URL has a source.
func (s *Set) HasURLTokens() bool { return s.url != nil }

// URLTokens returns the tokens of the scope URL, which the caller must not modify.
func (s *Set) URLTokens() []string { return s.url.listTokens() }

// Full returns the tokens of the scope Full, which the caller must not modify.
func (s *Set) Full() []string { return s.full.listTokens() }

// Secrets returns the tokens with which SQS requests can be signed. The caller must not modify them.
func (s *Set) Secrets() []string {
	if s.deploy == nil {
		return s.Full()
	}
	return slices.Concat(s.Full(), s.deploy.listTokens())
}
