package pipeline

import (
	"os/exec"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

func TestContestedKeyEndsWithTheSendersValue(t *testing.T) {
	needPrograms(t)
	t.Parallel()
	const mailbox = "billing.addresses"
	p := createPipeline(t, *seedFlag)
	p.addBillingMailbox(mailbox)
	for _, d := range []*database{p.orders, p.charges} {
		pgtest.Query(t, d.ownerURL, `CREATE TABLE customers (name text PRIMARY KEY, address text);
			GRANT SELECT, INSERT, UPDATE ON customers TO app;
			INSERT INTO customers VALUES ('ann', 'old'), ('bob', 'old')`)
	}
	contest := exec.CommandContext(t.Context(), *pythonFlag, "-B", "python/contest.py")
	contest.Env = []string{
		"DATABASE_URL=" + p.orders.formatURL("app"), "PYTHONPATH=" + findSource(t, "../../client/python"),
	}
	output, err := contest.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}

	// A relay that ran meanwhile might send the rows as they commit, and hide that their numbers have another order.
	p.startShopRelay()
	p.addWorker("billing", mailbox, "Python", "DATABASE_URL="+p.charges.formatURL("app")).start()
	p.await("the four messages", func() bool { return p.charges.countRows("sealmq.inbox") == 4 })
	const query = "SELECT name || ': ' || address FROM customers ORDER BY name"
	sent, received := queryRows(p.orders, pgx.RowTo[string], query), queryRows(p.charges, pgx.RowTo[string], query)
	if !slices.Equal(sent, received) {
		t.Errorf("the sender has %q, and the receiver %q", sent, received)
	}
}
