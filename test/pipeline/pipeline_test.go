package pipeline

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

func TestCommittedRowsTakeEffectOnceAndInOrder(t *testing.T) {
	needPrograms(t)
	began := time.Now()
	announce := func(what string) { t.Logf("%3.0f s: %s", time.Since(began).Seconds(), what) }
	t.Logf("seed %d", *seedFlag)
	p := startPipeline(t, *seedFlag)
	faults := []struct {
		name   string
		inject func()
	}{
		{"killing the relays", p.killRelays},
		{"killing the workers", p.killWorkers},
		{"killing a leader", p.killLeader},
		{"restarting the databases", p.restartDatabases},
	}
	var backups []savedState
	for range *roundsFlag {
		announce("backing up")
		p.awaitProgress()
		backups = append(backups, p.backUpWithBacklog())
		for _, i := range p.random.Perm(len(faults)) {
			announce(faults[i].name)
			faults[i].inject()
		}
		announce("rekeying the services")
		p.rekeyServices()

		announce("restoring a new backup")
		newest := p.backUpWithBacklog()
		p.restoreCluster(newest)
		p.audit()

		announce("restoring a backup from before a rekey, and killing the relays during the repair")
		p.producer.start()
		p.restoreClusterAndKillRelays(backups[p.random.IntN(len(backups))])
		p.audit()
		for _, service := range services {
			p.cluster.signKey(service.name)
		}
		backups = append(backups, newest)
		p.producer.start()
	}
	announce("restoring the sender's database")
	p.restoreOrderDatabase()
	p.audit()
	p.pruneInbox()

	rolledBack := len(p.producer.listEvents("rolled-back"))
	duplicates := p.countHandlings(billingMailbox, "") + p.countHandlings(invoiceMailbox, "") - 2*len(p.ledger.orders)
	announce("done")
	t.Logf("%d orders, %d rollbacks, %d duplicates in the inboxes", len(p.ledger.orders), rolledBack, duplicates)
	if rolledBack == 0 || duplicates <= 0 {
		t.Error("the test has not exercised rollbacks and inboxes")
	}
}

// pruneInbox runs the guide's statement as the application, on an inbox with one row that is old enough.
func (p *pipeline) pruneInbox() {
	rows := p.charges.countRows("sealmq.inbox")
	pgtest.Query(p.t, p.charges.ownerURL, `INSERT INTO sealmq.inbox (key, handled_at)
		VALUES ('old', now() - interval '64 days'), ('young', now() - interval '62 days')`)
	pgtest.Query(p.t, p.charges.formatURL("app"),
		`DELETE FROM sealmq.inbox WHERE handled_at < now() - interval '63 days'`)
	if left := p.charges.countRows("sealmq.inbox"); left != rows+1 {
		p.t.Errorf("the inbox has %d rows instead of %d", left, rows+1)
	}
}
