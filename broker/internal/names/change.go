package names

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Change has the commands that store or withdraw some statements. They must be committed in the order of its fields.
type Change struct {
	Events      []machine.Audit
	Withdrawals []machine.TitleWithdraw
	Command     machine.StatementPut // is not to be committed if it has no items
	// Refused has the titles that are not stored because they were withdrawn, each with the Unix millisecond after
	// which it would have to begin.
	Refused map[*org.Statement]int64

	statements *Statements
	author     string                       // the principal that asks, if any
	shelves    map[string][]storedStatement // as they are after the command
	erases     bool                         // No limit may stop an erasure.
}

// newChange returns an empty change that a principal asks for.
func (st *Statements) newChange(author string) *Change {
	return &Change{
		statements: st, author: author, shelves: map[string][]storedStatement{}, Refused: map[*org.Statement]int64{},
	}
}

// PrepareChange verifies the signatures of statements, and returns the change that stores or withdraws them for a
// principal. The replica of the control group must be current. The error is a [Refusal] if the request is at fault.
func (st *Statements) PrepareChange(author string, all []*org.Statement, withdraw bool) (*Change, error) {
	change := st.newChange(author)
	for _, s := range all {
		if !s.Genuine() {
			return nil, refusal(wire.CodeBadRequest, "the signature of a statement about %s is invalid", s.Subject)
		}
		var err error
		switch {
		case withdraw:
			err = change.withdrawStatement(s)
		case s.Ended.IsZero():
			err = change.addStatement(s)
		default:
			err = change.addIfHistoryHasIt(*s)
		}
		if err != nil {
			return nil, err
		}
	}
	return change, change.checkOwnWithdrawals()
}

// loadShelfOf returns the shelf on which s belongs, as the change leaves it so far, and the recorded withdrawals of
// titles with the subject and resource of s.
func (c *Change) loadShelfOf(s *org.Statement) (stored []storedStatement, recorded []storage.Withdrawal, err error) {
	stored, read := c.shelves[shelfOf(s)]
	if !read {
		stored, err = c.statements.readShelf(shelfOf(s))
		if err != nil {
			return nil, nil, err
		}
		c.shelves[shelfOf(s)] = stored
	}
	recorded, err = c.statements.readWithdrawals(s)
	return stored, recorded, err
}

// deleteFromShelf deletes the statements of a loaded shelf that match, and those that have expired long ago.
func (c *Change) deleteFromShelf(shelf string, match func(storedStatement) bool) {
	forgotten := time.UnixMilli(c.statements.control.ConfirmedMillis()).Add(-expiredRetention)
	c.shelves[shelf] = slices.DeleteFunc(c.shelves[shelf], func(old storedStatement) bool {
		gone := match(old) || old.Until.Before(forgotten) && len(c.Command.Items) < machine.MaxStatementItems/2
		if gone {
			c.Command.Items = append(c.Command.Items, machine.StatementItem{ID: old.id})
		}
		return gone
	})
}

// withdrawStatement adds the withdrawal of a signed name or a title to the change. With a title, it also withdraws,
// archives and deletes the stored titles that say the same and are from its signer or that key's predecessor.
func (c *Change) withdrawStatement(title *org.Statement) error {
	if title.Kind == org.Name {
		return c.withdrawName(title)
	}
	stored, recorded, err := c.loadShelfOf(title)
	if err != nil {
		return err
	}
	same := func(old storedStatement) bool { return old.SaysSame(title) && title.Signer.SpeaksFor(old.Signer.Key) }
	c.recordWithdrawal(title, recorded)
	for _, old := range stored {
		if !same(old) {
			continue
		}
		c.recordWithdrawal(old.Statement, recorded)
		if err := c.archiveTitle(*old.Statement); err != nil {
			return err
		}
	}
	c.deleteFromShelf(shelfOf(title), same)
	return nil
}

// addStatement makes the change store a statement, unless it was withdrawn, or the cluster has it or a renewal of it.
// The change also deletes the earlier versions of the statement. A full shelf or a revoked key causes a [Refusal].
func (c *Change) addStatement(s *org.Statement) error {
	stored, recorded, err := c.loadShelfOf(s)
	if err != nil {
		return err
	}
	through, err := c.withdrawnThrough(s, recorded, stored)
	if err != nil {
		return err
	}
	if through > 0 {
		c.Refused[s] = through
		return nil
	}
	same := func(old storedStatement) bool { return old.SaysSame(s) && old.Signer.Key == s.Signer.Key }
	if slices.ContainsFunc(stored, func(old storedStatement) bool {
		return same(old) && !old.Issued.Before(s.Issued) && coveredThrough(recorded, old.Statement) == 0
	}) {
		return nil
	}
	renews := slices.ContainsFunc(stored, func(old storedStatement) bool {
		return old.SaysSame(s) && old.Since.Equal(s.Since) && s.Signer.SpeaksFor(old.Signer.Key)
	})
	if err := CheckNotRevoked(c.statements.control.Grants(), s); err != nil && !renews {
		return err
	}
	shelf := shelfOf(s)
	c.deleteFromShelf(shelf, same)
	if s.Subject == c.author && len(c.shelves[shelf]) >= maxOwnStatements {
		return refusal(wire.CodeFull, "a service can store at most %d statements about itself: ask an operator "+
			"to store further ones", maxOwnStatements)
	}
	if len(c.shelves[shelf]) >= org.MaxShelfStatements && !c.erases {
		return refusal(wire.CodeFull, "%s: replace some titles with one for a pattern", org.DescribeFullShelf(shelf))
	}
	b := s.Marshal()
	if !s.Ended.IsZero() {
		b = s.MarshalPast(s.Ended)
	} else if !renews {
		c.addAuditEvent(audit.StatementPut, s)
	}
	id := storage.NewStatementID(shelf, b)
	c.shelves[shelf] = append(c.shelves[shelf], storedStatement{id, s})
	c.Command.Items = append(c.Command.Items, machine.StatementItem{ID: id, Statement: b})
	return nil
}

// addAuditEvent adds an event about a statement to the change.
func (c *Change) addAuditEvent(kind string, s *org.Statement) {
	event := machine.Audit{Act: audit.Act{Principal: c.author, Kind: kind, Subject: s.Subject}}
	what := "kind=title"
	switch {
	case s.Kind == org.Name:
		what = fmt.Sprintf("kind=name key=%x", s.Key)
		event.Routine = true // A cluster can have more names than the log has room.
	case s.Resource == wire.OwnName || strings.ContainsAny(s.Resource, "*>"):
		what += " resource=" + s.Resource
	default:
		event.Act.Mailbox = audit.NameHash(s.Resource)
	}
	event.Act.Detail = fmt.Sprintf("%s signer=%x issued=%s", what, s.Signer.Key[:8],
		s.Issued.UTC().Format(time.RFC3339))
	c.Events = append(c.Events, event)
}
