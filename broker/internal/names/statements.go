package names

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// maxOwnStatements limits the statements that a service stores about itself. It can sign those with any key, so it
	// must leave room for its organisation's statements, in the cluster and in the reply to a lookup.
	maxOwnStatements = wire.StatementItems / 2
	// expiredRetention is how long an expired name stays. It tells receivers until when the mail of that name was
	// signed.
	expiredRetention = (machine.MaxLongTTLMillis + machine.MaxTimeToLiveMillis) * time.Millisecond
	// storeNameTimeout is how long the first connection of a service waits until the cluster has its signed name.
	storeNameTimeout = 2 * time.Second
)

// Statements reads the statements that the control group stores, and prepares changes of them. It is safe for
// concurrent use.
type Statements struct {
	control Control
	early   earlyWithdrawals
}

// shelfOf returns the name of the shelf on which a statement is stored, which is usually its subject. Statements about
// patterns share one shelf, and past statements have their own.
func shelfOf(s *org.Statement) string {
	if !s.Ended.IsZero() {
		return pastShelfOf(s.Shelf())
	}
	return s.Shelf()
}

// storedStatement is a statement with the ID of its row.
type storedStatement struct {
	id storage.StatementID
	*org.Statement
}

// readShelf returns the statements that are stored on a shelf. It skips those that this version cannot parse.
func (st *Statements) readShelf(shelf string) (all []storedStatement, err error) {
	err = st.control.Rows().StatementsAbout(shelf, func(id storage.StatementID, b []byte) error {
		if statement, err := org.ParseAny(b); err == nil { // A later version may have stored other kinds.
			all = append(all, storedStatement{id, statement})
		}
		return nil
	})
	return all, err
}

// ListAbout returns the current and the past statements that are stored about a name, including withdrawn ones.
func (st *Statements) ListAbout(name string) (current, past []*org.Statement, err error) {
	for _, shelf := range []string{name, pastShelfOf(name)} {
		stored, err := st.readShelf(shelf)
		if err != nil {
			return nil, nil, err
		}
		for _, s := range stored {
			if shelf == name {
				current = append(current, s.Statement)
			} else {
				past = append(past, s.Statement)
			}
		}
	}
	return current, past, nil
}

// ListPage returns a page of all stored statements, without past and withdrawn ones.
func (st *Statements) ListPage(after []byte) (*wire.StatementListReply, error) {
	reply := new(wire.StatementListReply)
	return reply, st.control.Rows().Statements(after, func(id storage.StatementID, b []byte) error {
		if org.IsPast(b) {
			return nil
		}
		if statement, err := org.Parse(b); err == nil {
			if withdrawn, err := st.isWithdrawn(statement); withdrawn || err != nil {
				return err
			}
		}
		reply.Statements = append(reply.Statements, bytes.Clone(b))
		if len(reply.Statements) < wire.StatementItems {
			return nil
		}
		reply.Next = id[:]
		return storage.ErrStop
	})
}

// ListPageForRenewal is like [Statements.ListPage], but shows a withdrawn name as past. If it were left out, the name
// that it has replaced would seem to be the newest.
func (st *Statements) ListPageForRenewal(after []byte) (*wire.StatementListReply, error) {
	reply, err := st.ListPage(after)
	if err != nil {
		return nil, err
	}
	for i, b := range reply.Statements {
		name, err := org.Parse(b)
		if err != nil || name.Kind != org.Name {
			continue
		}
		recorded, err := st.control.Rows().Withdrawals(name.Subject, "")
		if err != nil {
			return nil, err
		}
		if MatchWithdrawn(recorded)(name) {
			reply.Statements[i] = name.MarshalPast(name.Until)
		}
	}
	return reply, nil
}

// LookUp returns the signed keys of a name, and its titles for a mailbox unless that is empty. It leaves out
// other titles, because they name mailboxes that the client may not know.
func (s *Service) LookUp(name, mailbox, asker string) (*wire.StatementListReply, error) {
	all, err := s.Statements.readShelfWithPast(name)
	if err == nil && mailbox != "" {
		var more []storedStatement
		more, err = s.Statements.readShelfWithPast(org.PatternShelf)
		all = append(all, more...)
	}
	all = slices.DeleteFunc(all, func(s storedStatement) bool {
		return s.Kind != org.Name && (mailbox == "" || !s.Entitles(name, mailbox))
	})
	slices.SortFunc(all, func(a, b storedStatement) int {
		return cmp.Or(cmp.Compare(rankInReply(a), rankInReply(b)), b.Issued.Compare(a.Issued))
	})
	reply := new(wire.StatementListReply)
	for _, statement := range all {
		if withdrawn, err := s.Statements.isWithdrawn(statement.Statement); err != nil {
			return nil, err
		} else if withdrawn {
			// The ledger has withdrawn this title during a restore, so its receipts are older than that.
			statement.Ended = wire.RestoredAt(s.node.Incarnation())
			if statement.Ended.IsZero() {
				continue
			}
		}
		endIfRevoked(s.control.Grants(), statement.Statement, asker)
		if statement.Ended.IsZero() {
			reply.Statements = append(reply.Statements, statement.Marshal())
		} else {
			reply.Statements = append(reply.Statements, statement.MarshalPast(statement.Ended))
		}
	}
	if mailbox == "" && len(all) > 0 && s.Certificates.isRetired(name) {
		reply.Statements = append(reply.Statements, []byte(org.RetiredNote))
	}
	reply.Statements = reply.Statements[:min(len(reply.Statements), wire.StatementItems)]
	return reply, err
}
