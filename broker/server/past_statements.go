package server

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
)

// Withdrawn titles, and the statements about an erased name, become past statements. Receivers verify stored messages
// and receipts with them, and they are deleted when no such message can be left.

const (
	// pastKeptLeast covers receipts that are on their way, and deleted mailboxes that a backup can still bring back.
	pastKeptLeast = 7 * 24 * time.Hour
	// The leader of the control group looks every pastLook whether the last sweep was pastSweep ago.
	pastLook, pastSweep = time.Hour, 24 * time.Hour
	// sendersAsked limits the senders in one question.
	sendersAsked = question.Room / 16
)

// erasedShelf returns the subject under which the past statements about a name are stored. No name has a space.
func erasedShelf(name string) string { return "erased " + name }

// archiveStatements copies the statements about a name that is about to be erased. A repeat changes nothing.
func (s *Server) archiveStatements(name string) error {
	if s.control.Level() < machine.LevelPastSenders {
		return nil
	}
	all, err := s.readStatementsAbout(name)
	if err != nil {
		return err
	}
	change, now := s.newStatementChange(), time.UnixMilli(s.control.NowMillis())
	change.erases = true
	for _, stored := range all {
		if withdrawn, err := s.isWithdrawn(stored.Statement); err != nil {
			return err
		} else if withdrawn {
			continue
		}
		stored.Ended = now
		if err := change.add(stored.Statement); err != nil {
			return err
		}
	}
	return s.commitStatements(&change.command)
}

// archiveTitle copies a title that is being withdrawn. No limit may stop a withdrawal, so a full shelf gets no copy.
func (c *statementChange) archiveTitle(title org.Statement) error {
	control := c.server.control
	if control.Level() < machine.LevelPastTitles {
		return nil
	}
	title.Ended = time.UnixMilli(control.NowMillis())
	past, _, err := c.load(&title)
	if err != nil || len(past) >= statementsOfSubject || title.Subject == c.author && len(past) >= statementsOfSelf {
		return err
	}
	return c.add(&title)
}

// addSignedAnew stores a past statement only beside one that says the same, and in that one's state. So a new key of an
// organisation can sign its whole history, and brings back nothing that was erased or withdrawn.
func (c *statementChange) addSignedAnew(s org.Statement) error {
	s.Ended = time.Time{}
	for _, shelf := range []string{shelfOf(&s), erasedShelf(shelfOf(&s))} {
		stored, err := c.server.readStatementsAbout(shelf)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(stored, func(old storedStatement) bool { return old.SaysSame(&s) }); i >= 0 {
			s.Ended = stored[i].Ended
			return c.add(&s)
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

// statementsWithPast returns the statements under a subject, and its past ones unless they were stored again since.
func (s *Server) statementsWithPast(shelf string) ([]storedStatement, error) {
	all, err := s.readStatementsAbout(shelf)
	if err != nil {
		return nil, err
	}
	past, err := s.readStatementsAbout(erasedShelf(shelf))
	return append(all, slices.DeleteFunc(past, func(p storedStatement) bool {
		return slices.ContainsFunc(all, func(again storedStatement) bool {
			return again.SaysSame(p.Statement) && again.Signer.Key == p.Signer.Key
		})
	})...), err
}

// commitStatements proposes a command that stores or deletes statements, unless it is empty, and waits for the result.
func (s *Server) commitStatements(command *machine.StatementPut) error {
	if len(command.Items) == 0 {
		return nil
	}
	done := make(awaited, 1)
	return done.wait(s.control.ProposeNow(node.NewCommand(command.Append, done)))
}

// watchPastStatements deletes unneeded past statements once a day while this node leads the control group, until ctx
// ends.
func (s *Server) watchPastStatements(ctx context.Context) {
	look := time.NewTicker(pastLook)
	defer look.Stop()
	for swept := (time.Time{}); ; {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		if s.control.MustLead() != nil || s.control.Level() < machine.LevelPastSenders {
			continue
		}
		now := time.UnixMilli(s.control.NowMillis())
		if now.Sub(swept).Abs() < pastSweep {
			continue
		}
		if err := s.sweepPastStatements(ctx, now); err != nil {
			s.repeated.Warn("cannot delete the statements about erased names", "err", err)
			continue
		}
		swept = now
	}
}

// sweepPastStatements deletes the past statements that no message can need.
func (s *Server) sweepPastStatements(ctx context.Context, now time.Time) error {
	now = now.Add(-s.control.TimeState().Held) // Messages expire by the confirmed time.
	var outlived []machine.StatementItem
	bySender := map[[16]byte][]machine.StatementItem{}
	lastCovered := map[[16]byte]int64{} // in Unix minutes, with room for the length of a session and for wrong clocks
	err := s.control.Rows().Statements(nil, func(id storage.StatementID, b []byte) error {
		if !org.IsPast(b) {
			return nil
		}
		switch past, err := org.ParseAny(b); {
		case err != nil:
		case now.Sub(past.CoversUntil()) > expiredKept:
			outlived = append(outlived, machine.StatementItem{ID: id})
		case past.ForMany(): // Sessions do not show which of their senders match a pattern.
		case now.Sub(past.Ended) > pastKeptLeast:
			sender := storage.Hash16(past.Subject)
			bySender[sender] = append(bySender[sender], machine.StatementItem{ID: id})
			lastCovered[sender] = max(lastCovered[sender], past.CoversUntil().Add(pastKeptLeast).Unix()/60)
		}
		return nil
	})
	if err == nil {
		err = s.deleteStatements(outlived)
	}
	if err != nil {
		return err
	}
	for some := range slices.Chunk(slices.Collect(maps.Keys(bySender)), sendersAsked) {
		for i := 0; i < len(s.mail) && len(some) > 0; i++ {
			q := sendersQuestion{senders: some}
			if err := s.mail[i].AnswerOrAsk(ctx, question.Slow, &q); err != nil {
				return err
			}
			some = slices.DeleteFunc(q.absent, func(sender [16]byte) bool {
				return int64(q.oldestImport) <= lastCovered[sender]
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
func (s *Server) deleteStatements(items []machine.StatementItem) error {
	for some := range slices.Chunk(items, machine.MaxStatementItems) {
		command := machine.StatementPut{Items: some}
		if err := s.control.ProposeNow(node.NewCommand(command.Append, node.Nobody{})); err != nil {
			return err
		}
	}
	return nil
}

// sendersQuestion asks which of some principals have no session in a group.
type sendersQuestion struct {
	senders [][16]byte // the hashes of the principals

	absent [][16]byte
	// oldestImport is the Unix minute at which the oldest imported session ended, or the highest value. Nodes cannot
	// tell whose such a session is.
	oldestImport uint32
}

func (*sendersQuestion) Op() peerrpc.Op { return 16 }

func (q *sendersQuestion) RequestFields(f *peerrpc.Fields) {
	peerrpc.List(f, &q.senders, sendersAsked, f.ID)
}

func (q *sendersQuestion) ReplyFields(f *peerrpc.Fields) {
	peerrpc.List(f, &q.absent, sendersAsked, f.ID)
	peerrpc.Uvarint(f, &q.oldestImport)
}

// answer scans the group's sessions for the senders that have none, and for the oldest imported session.
func (q *sendersQuestion) answer(ctx context.Context, g *mailGroup) error {
	if err := g.CatchUp(ctx); err != nil {
		return errNotCurrent(g)
	}
	rows, closer, err := g.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	absent := map[[16]byte]bool{}
	for _, sender := range q.senders {
		absent[sender] = true
	}
	q.oldestImport = math.MaxUint32
	err = rows.SessionSenders(func(mailbox uint64, id, sender [16]byte) error {
		if sender == [16]byte{} {
			signer, ended, err := g.readSessionOrigin(rows, mailbox, id)
			if err != nil {
				return err
			}
			if signer == "" {
				q.oldestImport = min(q.oldestImport, ended)
			}
			sender = storage.Hash16(signer)
		}
		delete(absent, sender)
		if len(absent) == 0 {
			return storage.ErrStop
		}
		return ctx.Err()
	})
	q.absent = slices.Collect(maps.Keys(absent))
	return err
}

// readSessionOrigin returns the principal in a session header, which only an imported one lacks, and the Unix minute
// at which the session ends. That is the highest value if the header or its mailbox is gone.
func (g *mailGroup) readSessionOrigin(rows storage.Reader, mailbox uint64, id [16]byte,
) (principal string, notAfterMinutes uint32, err error) {
	mb, err := rows.Mailbox(mailbox)
	if errors.Is(err, storage.ErrNotFound) {
		return "", math.MaxUint32, nil
	} else if err != nil {
		return "", 0, err
	}
	headers, err := g.Headers(&mb, [][16]byte{id})
	if err != nil || headers[id] == nil {
		return "", math.MaxUint32, err
	}
	origin, header := cutOrigin(headers[id])
	notAfterMinutes, err = sessionNotAfter(header)
	return origin.Principal, notAfterMinutes, err
}
