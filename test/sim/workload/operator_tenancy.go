package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	usageCompared  = world.Declare("usage of owners compared with their mailboxes")
	quotaReached   = world.DeclareRare("send refused at a quota")
	accountRemoved = world.Declare("account removed")
)

// personName is the account that the operator adds and removes.
const personName = "ann"

// changeTenancy lets an owner reach its quota for a while. A high quota stays, so that the nodes add up the sizes
// through all later faults. It also adds an account, and mostly removes it again.
func (t *turn) changeTenancy() {
	if !t.setQuota(admin.EveryOwner, 1<<40) || !t.reachQuota() {
		return
	}
	t.operator.personRemoved = false
	if !t.repeat("adding an account", func(ctx context.Context) error {
		_, err := t.admin().AddAccount(ctx, personName, admin.Operator)
		return ignoring(client.CodeExists, err)
	}) || t.chance(33) {
		return
	}
	t.operator.personRemoved = t.repeat("removing an account", func(ctx context.Context) error {
		return ignoring(client.CodeNotFound, t.admin().RemoveAccount(ctx, personName))
	})
	t.audited("account_remove")
	t.world.Count(accountRemoved)
}

func (t *turn) setQuota(owner string, bytes uint64) bool {
	return t.repeat("setting a quota", func(ctx context.Context) error { return t.admin().SetQuota(ctx, owner, bytes) })
}

// reachQuota keeps the owner of the backlog at its quota for some seconds, while traffic and faults go on.
func (t *turn) reachQuota() bool {
	owner := t.backlog.owner.name
	defer t.model.ReachQuota(owner).End(model.Succeeded)
	if !t.setQuota(owner, 1<<10) {
		return false
	}
	t.pause(2*time.Second, 4*time.Second)
	for _, b := range []*mailbox{t.pulled[0], t.backlog} { // The first one retains messages.
		if errors.Is(t.post(t.write(t.anySender(), option(client.FailFast())), b), client.CodeFull) {
			t.world.Count(quotaReached)
		}
	}
	return t.setQuota(owner, 1<<40)
}

func ignoring(code client.Code, err error) error {
	if errors.Is(err, code) {
		return nil
	}
	return err
}

// checkAccountRestored requires that a restore does not undo a removal that has reached the ledger.
func (t *turn) checkAccountRestored(ledgerComplete bool) {
	if t.operator.personRemoved = t.operator.personRemoved && ledgerComplete; !t.operator.personRemoved {
		return
	}
	t.repeat("listing the accounts", func(ctx context.Context) error {
		all, err := client.Collect(t.admin().Accounts(ctx, admin.AccountFilter{}))
		if len(all) > 0 {
			t.world.Failf("a restore has brought a removed account back")
		}
		return err
	})
}

// compareUsage requires that the usage of each owner is the size of its mailboxes. Messages can expire between the two
// requests, so it fails only if they keep differing.
func (t *turn) compareUsage() {
	if t.insist("get the same usage from quotas and mailboxes", func(ctx context.Context) error {
		boxes, err := client.Collect(t.world.Admin().Mailboxes(ctx, client.MailboxFilter{}))
		usage, _, unlisted := t.admin().Quotas(ctx, "")
		differences := map[string]int64{}
		for _, b := range boxes {
			differences[b.Owner] += int64(b.Bytes)
		}
		for _, u := range usage {
			differences[u.Owner] -= int64(u.Bytes)
		}
		maps.DeleteFunc(differences, func(_ string, bytes int64) bool { return bytes == 0 })
		if err = errors.Join(err, unlisted); err == nil && len(differences) > 0 {
			err = fmt.Errorf("they differ by %v", differences)
		}
		return err
	}) {
		t.world.Count(usageCompared)
	}
}
