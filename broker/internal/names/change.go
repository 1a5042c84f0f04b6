package names

import (
	"cmp"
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
	// Lasting says that the cluster has reached [machine.LevelWithdrawals]. Below that level, a change has no events
	// and no withdrawals, and the caller must audit a withdrawal with [EarlyWithdrawalDetail].
	Lasting bool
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
		statements: st, author: author, Lasting: st.control.Level() >= machine.LevelWithdrawals,
		shelves: map[string][]storedStatement{}, Refused: map[*org.Statement]int64{},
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
			err = change.withdraw(s)
		case s.Ended.IsZero():
			err = change.add(s)
		default:
			err = change.addSignedAnew(*s)
		}
		if err != nil {
			return nil, err
		}
	}
	return change, change.checkOwnWithdrawals()
}

// load returns the statements that are stored beside s, and the recorded withdrawals of what it says.
func (c *Change) load(s *org.Statement) (stored []storedStatement, recorded []storage.Withdrawal, err error) {
	stored, read := c.shelves[shelfOf(s)]
	if !read {
		if stored, err = c.statements.readStatementsAbout(shelfOf(s)); err != nil {
			return nil, nil, err
		}
		c.shelves[shelfOf(s)] = stored
	}
	recorded, err = c.statements.withdrawalsOf(s)
	return stored, recorded, err
}

// deleteFrom deletes the statements of a loaded shelf that match, and those that have expired long ago.
func (c *Change) deleteFrom(shelf string, match func(storedStatement) bool) {
	forgotten := time.UnixMilli(c.statements.control.ConfirmedMillis()).Add(-expiredKept)
	c.shelves[shelf] = slices.DeleteFunc(c.shelves[shelf], func(old storedStatement) bool {
		gone := match(old) || old.Until.Before(forgotten) && len(c.Command.Items) < machine.MaxStatementItems/2
		if gone {
			c.Command.Items = append(c.Command.Items, machine.StatementItem{ID: old.id})
		}
		return gone
	})
}

// withdraw withdraws a title, and those that say the same and are from its signer or that key's predecessor.
func (c *Change) withdraw(title *org.Statement) error {
	if title.Kind == org.Name {
		return c.withdrawName(title)
	}
	stored, recorded, err := c.load(title)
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
	c.deleteFrom(shelfOf(title), same)
	return nil
}

// add stores a statement, unless it was withdrawn, or the cluster has it or a renewal of it. It deletes what the
// statement renews.
func (c *Change) add(s *org.Statement) error {
	stored, recorded, err := c.load(s)
	if err != nil {
		return err
	}
	if through, err := c.withdrawnThrough(s, recorded, stored); err != nil {
		return err
	} else if through > 0 {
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
	c.deleteFrom(shelf, same)
	if s.Subject == c.author && len(c.shelves[shelf]) >= statementsOfSelf {
		return refusal(wire.CodeFull, "a service can store at most %d statements about itself: ask an operator "+
			"to store further ones", statementsOfSelf)
	}
	if len(c.shelves[shelf]) >= statementsOfSubject && !c.erases {
		return refusal(wire.CodeFull, "the cluster stores at most %d statements about %s: replace some titles "+
			"with one for a pattern", statementsOfSubject, cmp.Or(shelf, "patterns"))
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
	if !c.Lasting {
		return
	}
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
