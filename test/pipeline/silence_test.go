package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// jobsEach is the concurrency of a worker, so the jobs of a lost one could occupy all handlers of its successor.
const jobsEach = 3

// gateSQL makes the charge of each order whose ID ends in "stuck" wait while this session has its lock. Such a
// transaction has its inbox key and is not idle, so the test decides when the database's timeout begins.
const gateSQL = `CREATE FUNCTION await_gate() RETURNS trigger LANGUAGE plpgsql AS
	'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NEW; END';
CREATE TRIGGER await_gate BEFORE INSERT ON charges
	FOR EACH ROW WHEN (NEW.id LIKE '%stuck') EXECUTE FUNCTION await_gate()`

func TestSilentWorkerDelaysOnlyItsOwnKeys(t *testing.T) {
	needPrograms(t)
	t.Parallel()
	p := createPipeline(t, *seedFlag)
	pgtest.Query(t, p.charges.ownerURL, gateSQL)
	p.charges.queryNumber("SELECT count(*) FROM pg_advisory_lock(1)")
	p.startShopRelay()

	direct := p.charges.formatURL("app")
	pooled := p.effectServer.StartPooler(t, direct, "default_pool_size = 40")
	var successors []*worker
	for _, language := range languages {
		prefix := "billing." + strings.ToLower(strings.TrimSuffix(language, ".js"))
		successors = append(successors, p.loseWorker(prefix+"-direct", language, direct),
			p.loseWorker(prefix+"-pooled", language, pooled))
	}
	for _, w := range successors {
		p.await(w.name+" to postpone each job", func() bool {
			for i := range jobsEach {
				if len(w.listEvents("failed", fmt.Sprintf("%s-%d-stuck", w.mailbox, i))) == 0 {
					return false
				}
			}
			return true
		})
		p.await(w.name+" to log the cause", func() bool { return strings.Contains(w.readFile("stderr"), "inbox key") })
		p.placeOrders(w.mailbox, "behind", "locked")
		p.placeOrders(w.mailbox, "other", "free")
	}
	total := jobsEach * len(successors)
	p.await("the orders of the other keys", func() bool {
		return p.charges.countRows("charges WHERE id LIKE '%other'") >= total
	})

	// The lost workers' statements end now. Their transactions stay open, until the database ends them.
	p.charges.queryNumber("SELECT count(*) FROM pg_advisory_unlock(1)")
	p.await("all orders", func() bool { return p.charges.countRows("charges") >= 3*total })
	for _, w := range successors {
		p.await("an empty "+w.mailbox, func() bool { return p.cluster.showMailbox(w.mailbox).countMessages() == 0 })
	}
	p.ledger.recordOrders(p.orders.readOrders())
	if found := p.ledger.judgeEffects(p.charges.readEffects("charges")); len(found) > 0 {
		t.Error(found)
	}
	if invoices := p.charges.countRows("sealmq.outbox"); invoices != 3*total {
		t.Errorf("%d orders have %d invoices", 3*total, invoices)
	}
}

// loseWorker lets a worker of a new mailbox lose its machine while each of its handlers has an inbox key. It returns
// the worker that takes over.
func (p *pipeline) loseWorker(mailbox, language, url string) *worker {
	p.addBillingMailbox(mailbox)
	if language == "Go" { // PgBouncer may lose prepared statements.
		url += "&default_query_exec_mode=exec"
	}
	const waiting = "pg_locks WHERE locktype = 'advisory' AND NOT granted"
	earlier := p.charges.countRows(waiting)
	proxy := pgtest.StartProxy(p.t, url)
	lost := p.addWorker("billing", mailbox, language, "DATABASE_URL="+proxy.URL, "LIMIT_SECONDS=12", "GRACE_SECONDS=2")
	lost.start()
	p.placeOrders(mailbox, "stuck", "locked")
	p.await("the open transactions of "+lost.name, func() bool {
		return p.charges.countRows(waiting) == earlier+jobsEach
	})
	proxy.Silence()
	lost.kill()
	successor := p.addWorker("billing", mailbox, language, "DATABASE_URL="+url)
	successor.start()
	return successor
}

// placeOrders sends a priced order of each of jobsEach customers to a mailbox. The words end their IDs and names.
func (p *pipeline) placeOrders(mailbox, idWord, customerWord string) {
	pgtest.Query(p.t, p.orders.ownerURL, fmt.Sprintf(`WITH placed AS (
		INSERT INTO orders (id, customer, quantity)
		SELECT '%[1]s-' || i || '-%[2]s', '%[1]s-' || i || '-%[3]s', 1 FROM generate_series(0, %[4]d) AS i
		RETURNING id, customer, quantity, %[5]d AS cents)
	INSERT INTO sealmq.outbox (destination, order_key, body)
	SELECT '%[1]s', customer, convert_to(to_json(placed)::text, 'UTF8') FROM placed`,
		mailbox, idWord, customerWord, jobsEach-1, centsPerItem))
}
