package server

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Commands of the control group write their own audit events. All other events are written ahead of the action. The
// audit log can therefore contain an action that did not happen, but no action happens without an event.

const (
	// maxAuditWritesPerNode limits the audit events that a node writes concurrently, and maxAuditWritesPerConn those of
	// one caller.
	maxAuditWritesPerNode, maxAuditWritesPerConn = 32, 8
	// refusalsEvery is how often a node adds the refusals that it has counted to the audit log.
	refusalsEvery = 2 * time.Second
	// refusedPrincipals limits the principals that are counted by name in that time. Others are counted anonymously.
	refusedPrincipals = 4096
)

var (
	errNotRecorded = refusal(wire.CodeUnavailable,
		"the request was not carried out because the audit log cannot be written at the moment")
	errNoAllowance = &hinted{
		rateLimited(time.Minute, "this principal has exceeded its rate limit for audited changes"),
		"The principal can make one more change each minute. Other principals are not affected. List its changes " +
			"with: sealmq audit ls --by NAME",
	}
)

// writeAuditEvent commits an event to the audit log and waits for the result.
func (s *Server) writeAuditEvent(command *machine.Audit) error {
	s.auditSlots <- struct{}{}
	defer func() { <-s.auditSlots }()
	switch code, err := s.control.Record(context.Background(), command); {
	case err != nil:
		return errNotRecorded
	case code != machine.CodeOK:
		return codeError(code)
	}
	return nil
}

// newAuditEvent returns the audit event for an action that the caller requests.
func (c *caller) newAuditEvent(kind, subject, format string, args ...any) *machine.Audit {
	return &machine.Audit{Act: audit.Act{
		Principal: c.principal, Kind: kind, Subject: subject, Detail: fmt.Sprintf(format, args...),
	}}
}

// newRoutineEvent is like newAuditEvent, for an action that must not be refused when the caller has used up its
// allowance of events.
func (c *caller) newRoutineEvent(kind, format string, args ...any) *machine.Audit {
	command := c.newAuditEvent(kind, "", format, args...)
	command.Routine = true
	return command
}

// isOwningService reports whether the caller is a service that owns the mailbox. Operators and people can own mailboxes
// too, but are exempt from no event.
func (c *caller) isOwningService(mb *storage.Mailbox) bool {
	return mb.Owner == c.principal && machine.IsService(c.principal)
}

// newMailboxEvent returns the audit event for an action on a mailbox or on some of its messages.
func (c *caller) newMailboxEvent(kind string, mb *storage.Mailbox, seqs []wire.SeqRange, details ...string,
) *machine.Audit {
	command := c.newAuditEvent(kind, "", "%s", strings.Join(append(details, fmt.Sprintf("id=%x", mb.ID)), " "))
	command.Act.Mailbox, command.Routine = audit.NameHash(mb.Name), c.isOwningService(mb)
	for _, r := range seqs {
		command.Act.Count += uint64(r.Count)
	}
	return command
}

// runAudited writes an event to the audit log and then calls do. If do definitely fails, it also records the failure.
func (c *caller) runAudited(command *machine.Audit, do func() error) error {
	s := c.server
	select {
	case c.auditSlots <- struct{}{}:
	case <-c.ctx.Done():
		return errStopping
	}
	err := s.writeAuditEvent(command)
	<-c.auditSlots
	if err != nil {
		return err
	}
	if err = do(); err == nil {
		return nil
	}
	if code := s.toFailure(s.control, err).Code; code.Outcome() == wire.Definite {
		failed := *command
		failed.Act.Kind, failed.Act.Detail = audit.Failed, fmt.Sprintf("act=%s code=%s", command.Act.Kind, code)
		s.writeAuditEvent(&failed) // if this fails, the log still contains the request
	}
	return err
}

// refusals counts the denied requests that are not in the audit log yet.
type refusals struct {
	mu sync.Mutex
	by map[string]audit.Act // the first of each principal, with the count of all
}

// add counts a denied request under its principal, or anonymously if too many principals are counted already.
func (r *refusals) add(act audit.Act) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil {
		r.by = map[string]audit.Act{}
	}
	if _, known := r.by[act.Principal]; !known && len(r.by) >= refusedPrincipals {
		act.Principal = ""
	}
	if first, known := r.by[act.Principal]; known {
		first.Count += act.Count
		act = first
	}
	r.by[act.Principal] = act
}

// takeAll returns the counted refusals by principal, and resets the counts.
func (r *refusals) takeAll() (all map[string]audit.Act) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all, r.by = r.by, nil
	return all
}

// recordRefusals adds the refusals to the audit log until ctx ends. It keeps those that it cannot write.
func (s *Server) recordRefusals(ctx context.Context) {
	look := time.NewTicker(refusalsEvery)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
		}
		var err error
		for _, act := range s.refusals.takeAll() {
			if err == nil {
				_, err = s.control.Record(ctx, &machine.Audit{Act: act})
			}
			if err != nil {
				s.refusals.add(act)
			}
		}
	}
}
