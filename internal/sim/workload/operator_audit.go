package workload

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sim/world"
)

var auditVerified = world.Declare("audit chain verified against a saved head")

// auditState is the saved head of the audit log, and the actions that the cluster has confirmed since then.
type auditState struct {
	number uint64
	hash   [32]byte
	acts   map[string]int
}

// audited notes that the cluster has confirmed an action, so the audit log must have an event for it.
func (t *turn) audited(act string) {
	a := &t.operator.audit
	if a.acts == nil {
		a.acts = map[string]int{}
	}
	a.acts[act]++
}

// verifyAudit reads the whole audit log. The log must be an unbroken hash chain that contains the saved head, followed
// by an event for each confirmed action. Then verifyAudit saves the new head.
func (t *turn) verifyAudit() {
	var log admin.AuditPage
	if !t.repeat("reading the audit log", func(ctx context.Context) (err error) {
		log, err = t.readAudit(ctx)
		return err
	}) {
		return
	}
	saved := t.operator.audit
	t.operator.audit = auditState{number: log.Last, hash: log.Hash}
	if log.Last < saved.number {
		t.world.Failf("the audit log ends with event %d, but the saved head is event %d", log.Last, saved.number)
	}
	for i, e := range log.Events {
		switch {
		case i > 0 && (e.Number != log.Events[i-1].Number+1 || e.Previous != log.Events[i-1].Hash):
			t.world.Failf("the audit chain is broken before event %d", e.Number)
		case e.Number == saved.number && e.Hash != saved.hash, e.Number == log.Last && e.Hash != log.Hash:
			t.world.Failf("audit event %d does not match its head", e.Number)
		case e.Number == saved.number:
			t.world.Count(auditVerified)
		case e.Number > saved.number && saved.acts[e.Act] > 0:
			saved.acts[e.Act]--
		}
	}
	if uint64(len(log.Events)) != log.Last-log.Dropped {
		t.world.Failf("the audit log has %d events for the numbers %d to %d", len(log.Events), log.Dropped+1, log.Last)
	}
	if log.Dropped > saved.number {
		return // the retention period of some of the actions may have ended
	}
	for act, missing := range saved.acts {
		if missing > 0 {
			t.world.Failf("the audit log lacks %d confirmed %s events after event %d", missing, act, saved.number)
		}
	}
}

// readAudit returns the whole audit log as one page.
func (t *turn) readAudit(ctx context.Context) (all admin.AuditPage, err error) {
	for after := uint64(0); ; {
		page, err := t.admin().AuditLog(ctx, after, time.Time{})
		if err != nil {
			return all, err
		}
		if after == 0 {
			all.Dropped = page.Dropped
		}
		all.Events, all.Last, all.Hash = append(all.Events, page.Events...), page.Last, page.Hash
		if len(page.Events) > 0 {
			after = page.Events[len(page.Events)-1].Number
		}
		if len(page.Events) == 0 || after >= page.Last {
			return all, nil
		}
	}
}
