package doctor

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/wire"
)

// Untitled are mailboxes of one owner for which it has no title.
type Untitled struct {
	Owner     string
	Resource  string // of a title that would cover them, taken from a grant if there is one
	Mailboxes int
	Blocked   bool // the owner is removed or blocked, so a title would not help
}

// Command returns the command that signs the title.
func (u Untitled) Command() string {
	return "sealmq org title " + shell.Quote(u.Owner) + " '" + u.Resource + "'"
}

type ownedMailbox struct{ name, owner string }

// createsMailboxes reports whether a grant lets its subject become an owner.
func createsMailboxes(g admin.Grant) bool {
	actions, _ := wire.ParseActions(strings.Join(g.Actions, ","))
	return org.CreatesMailboxes(actions)
}

// addUntitled records a mailbox without a title under the pattern of its owner's grant, or else under its own name.
func (s *nameSurvey) addUntitled(box ownedMailbox, grants []admin.Grant) {
	missing := Untitled{Owner: box.owner, Resource: box.name}
	for _, g := range grants {
		if wire.Matches(g.Subject, box.owner) && wire.Covers(g.Resource, box.owner, box.name) && createsMailboxes(g) {
			missing.Resource = g.Resource
		}
	}
	s.untitled[missing] = append(s.untitled[missing], box.name)
}

// listUntitled returns the titles that the mailboxes lack. If a pattern would make its owner a possible reader of
// another service's mail, each mailbox is listed by itself.
func (s *nameSurvey) listUntitled() (all []Untitled) {
	for u, mailboxes := range s.untitled {
		if u.Resource == wire.OwnName || u.Resource == mailboxes[0] || !s.reachesOthers(u) {
			all = append(all, Untitled{Owner: u.Owner, Resource: u.Resource, Mailboxes: len(mailboxes)})
			continue
		}
		for _, name := range mailboxes {
			all = append(all, Untitled{Owner: u.Owner, Resource: name, Mailboxes: 1})
		}
	}
	return sortUntitled(all)
}

// listUnusedGrants returns the titles that services would need for mailboxes which they may create, and have not. It
// leaves out those that reach the mail of others, because such a grant is usually that of a tool.
func (s *nameSurvey) listUnusedGrants(grants []admin.Grant) (all []Untitled) {
	for _, g := range grants {
		u := Untitled{Owner: g.Subject, Resource: g.Resource}
		isTitled := func(t *org.Statement) bool { return t.Subject == u.Owner && t.Resource == u.Resource }
		isService := s.services[u.Owner] != nil && !s.services[u.Owner].issued.IsZero() ||
			u.Resource == wire.OwnName && !strings.Contains(u.Owner, "/")
		if isService && createsMailboxes(g) && s.untitled[u] == nil && !slices.Contains(all, u) &&
			!slices.ContainsFunc(s.about[u.Owner], isTitled) && !slices.ContainsFunc(s.about[""], isTitled) &&
			!s.reachesOthers(u) {
			all = append(all, u)
		}
	}
	return sortUntitled(all)
}

// reachesOthers reports whether a title would cover a mailbox of another service, or overlap its title.
func (s *nameSurvey) reachesOthers(u Untitled) bool {
	title := &org.Statement{Kind: org.Title, Subject: u.Owner, Resource: u.Resource}
	return slices.ContainsFunc(s.Statements, title.Rivals) || slices.ContainsFunc(s.owned, func(box ownedMailbox) bool {
		return !title.About(box.owner) && title.Overlaps(box.name)
	})
}

func sortUntitled(all []Untitled) []Untitled {
	slices.SortFunc(all, func(a, b Untitled) int {
		return cmp.Or(strings.Compare(a.Owner, b.Owner), strings.Compare(a.Resource, b.Resource))
	})
	return all
}
