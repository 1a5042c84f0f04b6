package server

import (
	"bytes"
	"cmp"
	"context"
	"sort"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleAuditList reads a page of the audit log, or of a mail group's access records. Only a leader that has just
// confirmed its leadership is certain to have all committed events.
func handleAuditList(r *request, m *wire.AuditList) (wire.Message, error) {
	id, ok := m.Group()
	g, err := r.server.group(id)
	if !ok || err != nil {
		return nil, cmp.Or(err, refusal(wire.CodeBadRequest, "the option with the group is malformed"))
	}
	mail, isMail := g.(*mailGroup)
	r.group = g
	if err := cmp.Or(g.MustLead(), r.mayInspect(">")); err != nil {
		return nil, err
	}
	return r.runListing([]Group{g}, func(func() error) (wire.Message, error) {
		if !isMail {
			return readEvents(g.Rows(), r.server.control.Audit().AuditHead, m)
		}
		rows, closer, err := mail.Messages()
		if err != nil {
			return nil, err
		}
		defer closer.Close()
		head, err := rows.AuditHead()
		if err != nil {
			return nil, err
		}
		return readEvents(rows, head, m)
	})
}

// readEvents returns a page of the audit events or access records in rows, starting after the request's number and at
// its time.
func readEvents(rows storage.Reader, log storage.AuditHead, m *wire.AuditList) (_ wire.Message, err error) {
	after := min(max(m.After, log.Dropped), log.Last)
	if m.SinceMillis > 0 {
		after += uint64(sort.Search(int(log.Last-after), func(i int) (since bool) {
			number := after + 1 + uint64(i)
			err = cmp.Or(err, rows.AuditEvents(number, number, func(event []byte) error {
				e, err := audit.Parse(event)
				since = e.TimeMillis >= m.SinceMillis
				return err
			}))
			return since
		}))
	}
	reply := &wire.AuditListReply{Dropped: log.Dropped, Last: log.Last, Hash: log.Hash}
	err = cmp.Or(err, rows.AuditEvents(after+1, min(after+uint64(m.Limit), log.Last), func(event []byte) error {
		reply.Events = append(reply.Events, bytes.Clone(event))
		return nil
	}))
	return reply, err
}

// handleAuditNote records a restore drill or a report. The cluster has only the caller's word for either.
func handleAuditNote(r *request, m *wire.AuditNote) (wire.Message, error) {
	control := r.server.control
	if err := cmp.Or(control.MustLead(), r.mayInspect(">")); err != nil {
		return nil, err
	}
	act := r.newAuditEvent(audit.Report, "", "sha256=%x", m.Report)
	isDrill := m.Drill != 0 || m.Failed()
	switch {
	case !r.hasRole(), isDrill && !r.isOperator():
		return nil, notOperator("only an operator can record a drill, and only an operator or a viewer a report")
	case isDrill == (m.Report != [32]byte{}):
		return nil, refusal(wire.CodeBadRequest, "the request must specify either a drill or a report")
	case m.Failed() && m.Drill == 0:
		act = r.newAuditEvent(audit.BackupDrillFailed, "", "backup=newest")
	case m.Failed():
		act = r.newAuditEvent(audit.BackupDrillFailed, "", "backup=%d", m.Drill)
	case isDrill:
		act = r.newAuditEvent(audit.BackupDrill, "", "backup=%d", m.Drill)
	}
	return r.respondInBackground(func() (wire.Message, error) {
		return &wire.Done{}, r.runAudited(act, func() error {
			if !isDrill {
				return nil
			}
			ctx, cancel := context.WithTimeout(context.Background(), backupTimeout)
			defer cancel()
			return r.server.o.Backups.NoteDrill(ctx, m.Drill, m.Failed())
		})
	})
}

// recordReading commits an access record for messages that the caller is about to read without a lease, if the mailbox
// is audited. mb must have been looked up after the messages were read. seqs are the numbers that clients see.
func (c *caller) recordReading(g *mailGroup, mb *storage.Mailbox, how machine.Reading, seqs ...uint64) error {
	if len(seqs) == 0 || !machine.Audited(mb) {
		return nil
	}
	command := machine.Access{Principal: c.principal, Mailbox: mb.ID, Reading: how}
	for _, seq := range seqs {
		command.Ranges = append(command.Ranges, machine.SeqRange{First: c.server.numbers.toStored(seq), Count: 1})
	}
	done := make(awaited, 1)
	return done.wait(g.Propose(nil, node.NewCommand(command.Append, done)))
}

// mayEndAudit returns an error unless the caller may turn off the access records of a mailbox, or delete or erase it.
func (c *caller) mayEndAudit(mb *storage.Mailbox) error {
	if !machine.Audited(mb) || c.isOperator() {
		return nil
	}
	return notOperator("the mailbox has audit=access, so only an operator can turn that off or delete the mailbox")
}
