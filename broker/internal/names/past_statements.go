package names

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
)

// Withdrawn titles, and the statements about an erased name, become past statements. Receivers verify stored messages
// and receipts with them, and they are deleted when no such message can be left.

const (
	// minPastRetention covers receipts that are on their way, and deleted mailboxes that a backup can still bring back.
	minPastRetention = 7 * 24 * time.Hour
	// The leader of the control group checks every sweepCheckEvery whether the last sweep was sweepEvery ago.
	sweepCheckEvery, sweepEvery = time.Hour, 24 * time.Hour
	// SendersAsked limits the senders in one call of [MailGroup.FindAbsentSenders].
	SendersAsked = question.Room / 16
)

// pastShelfOf returns the shelf that has the past statements of another shelf. No name has a space.
func pastShelfOf(shelf string) string { return "erased " + shelf }

// PrepareArchive returns the command that copies the statements about a name to its past shelf, before the name is
// erased. The command has no items if there is nothing to copy, as after a repeat.
func (st *Statements) PrepareArchive(name string) (*machine.StatementPut, error) {
	all, err := st.readShelf(name)
	if err != nil {
		return nil, err
	}
	change, now := st.newChange(""), time.UnixMilli(st.control.NowMillis())
	change.erases = true
	for _, stored := range all {
		if withdrawn, err := st.isWithdrawn(stored.Statement); err != nil {
			return nil, err
		} else if withdrawn {
			continue
		}
		stored.Ended = now
		if err := change.addStatement(stored.Statement); err != nil {
			return nil, err
		}
	}
	return &change.Command, nil
}

// archiveTitle adds a past statement to the change for a title that is being withdrawn. No limit may stop a withdrawal,
// so a full shelf gets no copy.
func (c *Change) archiveTitle(title org.Statement) error {
	control := c.statements.control
	title.Ended = time.UnixMilli(control.NowMillis())
	past, _, err := c.loadShelfOf(&title)
	if err != nil || len(past) >= org.MaxShelfStatements || title.Subject == c.author && len(past) >= maxOwnStatements {
		return err
	}
	return c.addStatement(&title)
}

// addIfHistoryHasIt adds an uploaded past statement to the change only if a stored statement says the same, and makes
// it current or past like the stored one. So a new key of an organisation can sign its whole history, and brings back
// nothing that was erased or withdrawn.
func (c *Change) addIfHistoryHasIt(s org.Statement) error {
	s.Ended = time.Time{}
	for _, shelf := range []string{shelfOf(&s), pastShelfOf(shelfOf(&s))} {
		stored, err := c.statements.readShelf(shelf)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(stored, func(old storedStatement) bool { return old.SaysSame(&s) }); i >= 0 {
			s.Ended = stored[i].Ended
			if !s.Since.Equal(stored[i].Since) && CheckNotRevoked(c.statements.control.Grants(), &s) != nil {
				return nil // A revoked key was signed again by mistake, which must not fail every later upload.
			}
			return c.addStatement(&s)
		}
	}
	return nil
}

// rankInReply returns 1 for a past title and 0 for any other statement. Past titles thus sort last, and never take the
// room of a statement that a send needs.
func rankInReply(s storedStatement) int {
	if s.Kind == org.Title && !s.Ended.IsZero() {
		return 1
	}
	return 0
}

// readShelfWithPast returns the statements of a shelf, and its past ones unless they were stored again since.
func (st *Statements) readShelfWithPast(shelf string) ([]storedStatement, error) {
	all, err := st.readShelf(shelf)
	if err != nil {
		return nil, err
	}
	past, err := st.readShelf(pastShelfOf(shelf))
	return append(all, slices.DeleteFunc(past, func(p storedStatement) bool {
		return slices.ContainsFunc(all, func(again storedStatement) bool {
			return again.SaysSame(p.Statement) && again.Signer.Key == p.Signer.Key
		})
	})...), err
}

// sweepDaily deletes unneeded past statements once a day while this node leads the control group, until ctx
// ends.
func (s *Service) sweepDaily(ctx context.Context) {
	look := time.NewTicker(sweepCheckEvery)
	defer look.Stop()
	for swept := (time.Time{}); ; {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if s.control.MustLead() != nil {
			continue
		}
		now := time.UnixMilli(s.control.NowMillis())
		if now.Sub(swept).Abs() < sweepEvery {
			continue
		}
		if err := s.sweepPastStatements(ctx); err != nil {
			s.repeated.Warn("cannot delete the statements about erased names", "err", err)
			continue
		}
		swept = now
	}
}

// sweepPastStatements deletes the past statements that no message can need.
func (s *Service) sweepPastStatements(ctx context.Context) error {
	now := time.UnixMilli(s.control.ConfirmedMillis()) // Messages expire by the confirmed time.
	var outlived []machine.StatementItem
	bySender := map[[16]byte][]machine.StatementItem{}
	lastCovered := map[[16]byte]int64{} // in Unix minutes, with room for the length of a session and for wrong clocks
	err := s.control.Rows().Statements(nil, func(id storage.StatementID, b []byte) error {
		if !org.IsPast(b) {
			return nil
		}
		switch past, err := org.ParseAny(b); {
		case err != nil:
		case now.Sub(past.CoversUntil()) > expiredRetention:
			outlived = append(outlived, machine.StatementItem{ID: id})
		case past.ForMany(): // Sessions do not show which of their senders match a pattern.
		case now.Sub(past.Ended) > minPastRetention:
			sender := storage.Hash16(past.Subject)
			bySender[sender] = append(bySender[sender], machine.StatementItem{ID: id})
			lastCovered[sender] = max(lastCovered[sender], past.CoversUntil().Add(minPastRetention).Unix()/60)
		}
		return nil
	})
	if err == nil {
		err = s.deleteStatements(outlived)
	}
	if err != nil {
		return err
	}
	for some := range slices.Chunk(slices.Collect(maps.Keys(bySender)), SendersAsked) {
		for i := 0; i < len(s.mail) && len(some) > 0; i++ {
			absent, oldestImport, err := s.mail[i].FindAbsentSenders(ctx, some)
			if err != nil {
				return err
			}
			some = slices.DeleteFunc(absent, func(sender [16]byte) bool {
				return int64(oldestImport) <= lastCovered[sender]
			})
		}
		var unneeded []machine.StatementItem
		for _, sender := range some {
			unneeded = append(unneeded, bySender[sender]...)
		}
		if err := s.deleteStatements(unneeded); err != nil {
			return err
		}
	}
	return nil
}

// deleteStatements proposes to delete statements. It does not wait for the outcome, because the next sweep finds what
// is left.
func (s *Service) deleteStatements(items []machine.StatementItem) error {
	for some := range slices.Chunk(items, machine.MaxStatementItems) {
		if err := s.control.ProposeStatements(&machine.StatementPut{Items: some}); err != nil {
			return err
		}
	}
	return nil
}
