package workload

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/world"
	"github.com/sealmq/sealmq/wire"
)

var accessFound = world.Declare("delivery found in the access records")

// receptions collects the deliveries from mailboxes with audit=access, until the operator looks for their records.
type receptions struct {
	mu  sync.Mutex
	all []reception
}

type reception struct {
	mailbox          string
	incarnation, seq uint64
	attempt          int
}

func (r *receptions) add(one reception) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, one)
}

func (r *receptions) take() (all []reception) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all, r.all = r.all, nil
	return all
}

// verifyAccess requires a record of each message that a receiver has got from an audited mailbox, and an unbroken hash
// chain in each group. A restore rolls the records back, so it skips the deliveries from before one.
func (t *turn) verifyAccess() {
	due := t.receptions.take()
	var records []admin.AuditEvent
	var dropped uint64
	if !t.repeat("reading the access records", func(ctx context.Context) error {
		groups, err := t.admin().MailGroups(ctx)
		records, dropped = nil, 0
		for group := 1; group <= groups && err == nil; group++ {
			var chain admin.AuditPage
			chain, err = t.readChain(ctx, uint16(group))
			records, dropped = append(records, chain.Events...), dropped+chain.Dropped
		}
		return err
	}) || dropped > 0 {
		return
	}
	incarnation := t.world.Admin().Incarnation()
	for _, r := range due {
		if r.incarnation != incarnation {
			continue
		}
		name := admin.AuditName(r.mailbox)
		if !slices.ContainsFunc(records, func(e admin.AuditEvent) bool {
			return e.Act == "receive" && e.Mailbox == name && covers(e.Detail, r.seq-wire.SeqBase(incarnation))
		}) {
			t.world.Failf("no access record has attempt %d of %s %d", r.attempt, r.mailbox, r.seq)
		}
		t.world.Count(accessFound)
	}
}

// covers reports whether the detail of an access record has a sequence number.
func covers(detail string, seq uint64) bool {
	_, spans, _ := strings.Cut(detail, "seqs=")
	for span := range strings.SplitSeq(spans, ",") {
		var first, last uint64
		if n, _ := fmt.Sscanf(span, "%d-%d", &first, &last); n > 0 && first <= seq && seq <= max(first, last) {
			return true
		}
	}
	return false
}
