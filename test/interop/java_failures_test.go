package interop

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

const (
	javaFIFO = "billing.charges.fifo"
	// fewFailures replaces the page's number of failures. That alone shortens its hour: the visibility timeout, and the
	// timeouts of Spring and PostgreSQL, stay as a reader has them.
	fewFailures = 2
)

// javaBilling is the page's listener of the FIFO queue, with its database and a running relay.
type javaBilling struct {
	javaReader
	server           *pgtest.Server
	query            func(sql string) string
	checkout, listen string // the page's commands
}

// followFailures follows what the page says about messages that keep failing. No listener may be running.
func (b *javaBilling) followFailures(t *testing.T) {
	b.query("ALTER TABLE charges ADD COLUMN position serial")
	b.operate(t, "mailbox set "+javaFIFO+" lease=30s")
	b.loseMachine(t)
	b.operate(t, fmt.Sprint("mailbox set ", javaFIFO, " failures=", fewFailures))
	b.discardBadRow(t)
	b.requeueAfterOutage(t)
}

// TestJVMPageGivesUpAfterAnHour compares the page's numbers with each other, and with the queues that it creates.
func TestJVMPageGivesUpAfterAnHour(t *testing.T) {
	j := startJavaProject(t)
	fifo, standard := j.readSettings(t, javaFIFO), j.readSettings(t, "billing.orders")
	failures, seconds := readPageFailures(t)
	equal(t, "the FIFO queue's failures", fifo["failures"], strconv.Itoa(failures))
	equal(t, "the FIFO queue's lease", fifo["lease"], fmt.Sprint(seconds, "s"))
	equal(t, "the FIFO queue's on-dead", fifo["on-dead"], "hold")
	equal(t, "the FIFO queue's lease-expiry", fifo["lease-expiry"], "failure")
	backoff, err := time.ParseDuration(fifo["backoff-most"])
	check(t, err)
	total := time.Duration(failures) * (time.Duration(seconds)*time.Second + backoff)
	if (total - time.Hour).Abs() > 5*time.Minute {
		t.Errorf("a bad message becomes a dead letter after %v", total)
	}
	if standard["failures"] != "1000000" || standard["lease-expiry"] == "failure" {
		t.Errorf("the standard queue gives up on messages: %v", standard)
	}
}

// readPageFailures returns the numbers from which the page derives its hour.
func readPageFailures(t *testing.T) (failures, seconds int) {
	t.Helper()
	sentence := regexp.MustCompile(`After \d+ failures of \d+ seconds`).FindString(readDocument(t, javaPage))
	_, err := fmt.Sscanf(sentence, "After %d failures of %d seconds", &failures, &seconds)
	check(t, err)
	return failures, seconds
}

func (j javaProject) readSettings(t *testing.T, mailbox string) map[string]string {
	t.Helper()
	var shown struct{ Settings map[string]string }
	check(t, json.Unmarshal([]byte(j.operate(t, "-o json mailbox show "+mailbox)), &shown))
	return shown.Settings
}

// sendRows sends an order for each ID, such as ann-1, with the part before the hyphen as its key. Spring cannot convert
// one whose ID ends in "bad", because its amount is too large. The queue must be empty, and nobody may receive.
func (b *javaBilling) sendRows(t *testing.T, ids ...string) {
	t.Helper()
	b.query(`INSERT INTO sealmq.outbox (destination, order_key, body)
		SELECT '` + javaFIFO + `', split_part(id, '-', 1), convert_to(json_build_object(
			'id', id, 'cents', CASE WHEN id LIKE '%bad' THEN 3000000000 ELSE 1 END)::text, 'UTF8')
		FROM unnest('{` + strings.Join(ids, ",") + `}'::text[]) WITH ORDINALITY AS orders (id, n) ORDER BY n`)
	eventually(t, "the rows are in the queue", func() bool {
		stored := b.count(t, javaFIFO)
		return stored.Ready+stored.Behind == len(ids)
	})
}

// listCharges returns the charged orders whose IDs begin with a prefix, in the order in which they were charged.
func (b *javaBilling) listCharges(prefix string) string {
	return b.query("SELECT string_agg(id, ' ' ORDER BY position) FROM charges WHERE id LIKE '" + prefix + "%'")
}

// loseMachine freezes a listener and its sidecar inside a transaction, so that their connections stay open and silent.
// Another listener must take over. The order's ID has characters that a body passed as text would lose.
func (b *javaBilling) loseMachine(t *testing.T) {
	const id = `lost"C:\new`
	b.query("DELETE FROM gate")
	b.prints(t, "sh", strings.Replace(b.checkout, "order-2", "'"+id+"'", 1))
	lost := b.start(t, "sh", b.listen)
	java, err := strconv.Atoi(lost.await(t, `with PID (\d+)`))
	check(t, err)
	eventually(t, "the listener waits at the gate", func() bool {
		return b.query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") != "0"
	})
	check(t, syscall.Kill(java, syscall.SIGSTOP))
	defer func() { check(t, syscall.Kill(java, syscall.SIGKILL)) }()
	check(t, lost.cmd.Process.Signal(syscall.SIGSTOP))
	b.query("INSERT INTO gate DEFAULT VALUES")

	survivor := b.start(t, "sh", b.listen)
	survivor.await(t, "charging lost")
	b.awaitEmpty(t, javaFIFO)
	survivor.kill()
	equal(t, "the charges after the loss of a machine", b.listCharges("lost"), id)
}

// discardBadRow lets the listener's first receive have a message that Spring cannot convert, among good ones of other
// groups.
func (b *javaBilling) discardBadRow(t *testing.T) {
	b.sendRows(t, "ok1-1", "ok2-1", "cy-bad", "ok3-1", "ok4-1", "cy-2", "cy-3")
	b.start(t, "sh", b.listen)
	var firstFailure time.Time
	eventually(t, "the bad row has failed", func() bool {
		firstFailure = time.Now()
		return regexp.MustCompile(`"failures": *[1-9]`).MatchString(b.operate(t, "-o json peek "+javaFIFO))
	})
	// Good messages of the same receive would have failed at the same moment, and would still be in the queue.
	left := b.count(t, javaFIFO)
	equal(t, "the messages that are left at the first failure", left.Ready+left.Leased+left.Delayed+left.Dead, 1)
	equal(t, "the charges of other groups", b.query("SELECT count(*) FROM charges WHERE id LIKE 'ok%'"), "4")
	eventually(t, "the bad row is a dead letter", func() bool { return b.count(t, javaFIFO).Dead > 0 })
	_, seconds := readPageFailures(t)
	each := time.Since(firstFailure) / (fewFailures - 1)
	t.Logf("each failure takes %v", each)
	if each > time.Duration(seconds)*time.Second*3/2 {
		t.Errorf("each failure takes %v, but the page counts on %d seconds", each, seconds)
	}
	equal(t, "the queue", b.count(t, javaFIFO), mailboxCounts{Behind: 2, Dead: 1})
	equal(t, "the charges of the held group", b.listCharges("cy-"), "")

	explained := b.start(t, "sh", block(t, javaPage, "sh", "mailbox explain"))
	number := explained.await(t, `dead letter (\d+) holds`)
	b.prints(t, "sh", strings.ReplaceAll(block(t, javaPage, "sh", "dead discard"), "NUMBER", number), "cy-bad")
	b.awaitEmpty(t, javaFIFO)
	equal(t, "the charges after the discard", b.listCharges("cy-"), "cy-2 cy-3")
}

// requeueAfterOutage stops the database under the running listener, until the first message of each group is dead.
func (b *javaBilling) requeueAfterOutage(t *testing.T) {
	b.operate(t, "mailbox set "+javaFIFO+" pause=receive")
	b.sendRows(t, "di-1", "ed-1", "di-2", "ed-2", "di-3", "ed-3")
	b.server.Stop()
	b.operate(t, "mailbox set "+javaFIFO+" pause=none")
	eventually(t, "both groups are held", func() bool { return b.count(t, javaFIFO).Dead == 2 })
	b.server.Restart(t)
	equal(t, "the queue after the outage", b.count(t, javaFIFO), mailboxCounts{Behind: 4, Dead: 2})

	b.prints(t, "sh", block(t, javaPage, "sh", "dead requeue"))
	b.awaitEmpty(t, javaFIFO)
	equal(t, "the charges of one group", b.listCharges("di-"), "di-1 di-2 di-3")
	equal(t, "the charges of the other group", b.listCharges("ed-"), "ed-1 ed-2 ed-3")
}
