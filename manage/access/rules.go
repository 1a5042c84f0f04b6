// Package access keeps grants, titles and quotas in a file. It exports them, compares a file with a cluster, and
// applies the difference. It also finds likely mistakes, both in a file and in a single command.
package access

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// Scope is a service or a pattern of services, with a pattern of mailboxes.
type Scope struct{ Subject, Resource string }

// Grant is what makes a grant unique in a cluster.
type Grant struct {
	Scope
	Actions wire.Actions
}

// rules say who may do what, according to a file or a cluster.
type rules struct {
	grants map[Grant]admin.GrantLimits
	titles map[Scope]bool
	quotas map[string]uint64 // by owner, which may be admin.EveryOwner
}

func newRules() rules {
	return rules{map[Grant]admin.GrantLimits{}, map[Scope]bool{}, map[string]uint64{}}
}

func grantOf(g admin.Grant) Grant {
	actions, _ := wire.ParseActions(strings.Join(g.Actions, ","))
	return Grant{Scope{g.Subject, g.Resource}, actions}
}

func scopeOf(title *org.Statement) Scope { return Scope{title.Subject, title.Resource} }

func (s Scope) asTitle() *org.Statement {
	return &org.Statement{Kind: org.Title, Subject: s.Subject, Resource: s.Resource}
}

func compareScopes(a, b Scope) int {
	return cmp.Or(strings.Compare(a.Subject, b.Subject), strings.Compare(a.Resource, b.Resource))
}

func (r rules) listGrants() []Grant {
	return slices.SortedFunc(maps.Keys(r.grants), func(a, b Grant) int {
		return cmp.Or(compareScopes(a.Scope, b.Scope), cmp.Compare(a.Actions, b.Actions))
	})
}

func (r rules) listTitles() []Scope { return slices.SortedFunc(maps.Keys(r.titles), compareScopes) }

// listOwners returns the sorted scopes in which a title or a grant lets a service own mailboxes.
func (r rules) listOwners() []Scope {
	owners := maps.Clone(r.titles)
	for g := range r.grants {
		if org.CreatesMailboxes(g.Actions) {
			owners[g.Scope] = true
		}
	}
	return slices.SortedFunc(maps.Keys(owners), compareScopes)
}

func isPattern(subject string) bool { return strings.ContainsAny(subject, "*>") }

// checkSubject returns an error unless a subject is the name of a service, or a pattern that such a name can match.
func checkSubject(subject string) error {
	example := strings.NewReplacer("*", "a", ">", "a").Replace(subject)
	if wire.CheckPattern(subject) != nil || pki.CheckID(example) != nil {
		return fmt.Errorf("%+.80q is neither the name of a service nor a pattern such as \"device.*\"", subject)
	}
	return nil
}

// checkResource returns an error unless the resource is a mailbox name or pattern that is valid for the subject.
func (s Scope) checkResource() error {
	switch {
	case s.Resource == wire.OwnName && strings.HasSuffix(s.Subject, ">"):
		return fmt.Errorf("%s needs a service or a pattern without >, such as \"device.*\"", wire.OwnName)
	case s.Resource != wire.OwnName && wire.CheckPattern(s.Resource) != nil:
		return fmt.Errorf("%+.80q is neither a mailbox name nor a pattern such as \"billing.>\"", s.Resource)
	}
	return nil
}
