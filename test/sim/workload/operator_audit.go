package workload

import (
	"context"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/world"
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
// by an event for each confirmed action. Then verifyAudit saves the new head. It verifies the access records first.
func (t *turn) verifyAudit() {
	t.verifyAccess()
	var log admin.AuditPage
	if !t.repeat("reading the audit log", func(ctx context.Context) (err error) {
		log, err = t.readChain(ctx, 0)
		return err
	}) {
		return
	}
	saved := t.operator.audit
	t.operator.audit = auditState{number: log.Last, hash: log.Hash}
	if log.Last < saved.number {
		t.world.Failf("the audit log ends with event %d, but the saved head is event %d", log.Last, saved.number)
	}
	for _, e := range log.Events {
		switch {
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

// readChain returns the whole audit log, or all access records of a mail group, as one page. It fails the schedule if
// they are not a hash chain.
func (t *turn) readChain(ctx context.Context, group uint16) (all admin.AuditPage, err error) {
	for after := uint64(0); ; {
		var page admin.AuditPage
		if group == 0 {
			page, err = t.admin().AuditLog(ctx, after, time.Time{})
		} else {
			page, err = t.admin().AccessRecords(ctx, group, after, time.Time{})
		}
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
			break
		}
	}
	for i, e := range all.Events {
		if i > 0 && (e.Number != all.Events[i-1].Number+1 || e.Previous != all.Events[i-1].Hash) {
			t.world.Failf("the audit chain of group %d is broken before event %d", group, e.Number)
		}
	}
	return all, nil
}
