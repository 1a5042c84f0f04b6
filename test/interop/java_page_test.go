package interop

import (
	"net/url"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

const javaProperties = "src/main/resources/application.properties"

func TestJVMPage(t *testing.T) { followJavaPage(t, strings.NewReplacer()) }

// TestJVMPageWithOldestVersions changes only what the page says about them.
func TestJVMPageWithOldestVersions(t *testing.T) {
	oldest := regexp.MustCompile(`oldest versions that work are Spring Cloud AWS (\S+) and Spring Boot (\S+)\.\n`).
		FindStringSubmatch(readDocument(t, javaPage))
	pinned := regexp.MustCompile(`<version>(.*)</version>`).FindAllStringSubmatch(readJavaFile(t, "pom.xml"), -1)
	if oldest == nil || len(pinned) != 2 {
		t.Fatalf("the page names the oldest versions %q, and its project has %q", oldest, pinned)
	}
	followJavaPage(t, strings.NewReplacer(pinned[0][1], oldest[2], pinned[1][1], oldest[1],
		"<java.version>25", "<java.version>21", "tools.jackson", "com.fasterxml.jackson"))
}

func TestJVMPageWithStandardQueue(t *testing.T) {
	followJavaPage(t, strings.NewReplacer(javaFIFO, "billing.orders"))
}

// javaReader follows the page, and makes some changes to its files.
type javaReader struct {
	javaProject
	changes *strings.Replacer
}

func followJavaPage(t *testing.T, changes *strings.Replacer) {
	r := javaReader{startJavaProject(t), changes}
	r.save(t, "pom.xml", javaProperties, "run.sh", "src/main/java/demo/App.java")
	steps := strings.Split(strings.TrimSpace(block(t, javaPage, "sh", "run.sh shop producer")), "\n")
	r.prints(t, "sh", strings.Join(steps[:2], "\n"))
	worker := r.start(t, "sh", "exec "+steps[2])
	worker.await(t, "handling order-1 from shop")
	r.awaitEmpty(t, "billing.orders")
	check(t, worker.cmd.Process.Signal(syscall.SIGTERM))

	r.checkRefusedStarts(t)
	eventually(t, "the worker has stopped", func() bool { return !worker.running() })
	r.followOutbox(t)
}

func (r javaReader) save(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		r.write(t, name, r.changes.Replace(readJavaFile(t, name)))
	}
}

// fails runs a command that must fail and print the text.
func (r javaReader) fails(t *testing.T, code, text string) {
	t.Helper()
	p := r.start(t, "sh", code)
	p.await(t, regexp.QuoteMeta(text))
	eventually(t, "the command has ended", func() bool { return !p.running() })
	if p.err == nil {
		t.Errorf("%s has succeeded", code)
	}
}

// checkRefusedStarts checks the settings that keep the application from Amazon. If they failed, its requests would go
// to the trap.
func (r javaReader) checkRefusedStarts(t *testing.T) {
	const direct = "java -jar target/demo.jar --spring.profiles.active=worker"
	r.fails(t, direct, "Failed to bind properties under 'spring.cloud.aws.sqs.endpoint'")
	r.fails(t, "AWS_ENDPOINT_URL_SQS= "+direct, "The URI scheme of endpointOverride must not be null")

	// The worker's service could create its missing queue, but Spring must not ask for that.
	r.prints(t, "sh", "sealmq --context billing.creds mailbox rm billing.orders --yes")
	r.fails(t, "sh run.sh billing worker", "QueueDoesNotExistException")
	r.prints(t, "sh", "sealmq --context billing.creds mailbox create billing.orders --set failures=1000000")
}

// connectDatabase creates the database that the page names, and sets the page's variables.
func (r javaReader) connectDatabase(t *testing.T, server *pgtest.Server) (query func(sql string) string) {
	address, err := url.Parse(server.CreateDatabase(t))
	check(t, err)
	pgtest.Query(t, address.String(), "CREATE ROLE demo LOGIN PASSWORD 'secret'")
	pgtest.Query(t, address.String(), "CREATE DATABASE demo OWNER demo")
	exports := strings.ReplaceAll(block(t, javaPage, "sh", "export "), "127.0.0.1:5432", address.Host)
	exported := r.start(t, "sh", exports+"env | grep -e _DATABASE= -e _DATASOURCE_").wait(t)
	r.env = append(r.env, strings.Fields(exported)...)
	address.Path = "/demo"
	return func(sql string) string { return pgtest.Query(t, address.String(), sql) }
}

func (r javaReader) followOutbox(t *testing.T) {
	server := pgtest.Start(t)
	query := r.connectDatabase(t, server)
	queue := r.changes.Replace(javaFIFO)
	r.prints(t, "sh", block(t, javaPage, "sh", "outbox init"))
	const end = "</dependencies>"
	r.write(t, "pom.xml", strings.Replace(r.changes.Replace(readJavaFile(t, "pom.xml")), end,
		block(t, javaPage, "xml", "starter-jdbc")+end, 1))
	r.save(t, "src/main/java/demo/Checkout.java", "src/main/java/demo/Billing.java")
	checkout := block(t, javaPage, "sh", "shop checkout")
	query(`CREATE FUNCTION require_lock() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN
			ASSERT EXISTS (SELECT FROM customers WHERE name = 'ann' AND xmin = pg_current_xact_id()::xid),
				'the outbox row comes before the lock on its key';
			RETURN NEW; END$$;
		CREATE TRIGGER locked BEFORE INSERT ON sealmq.outbox FOR EACH ROW EXECUTE FUNCTION require_lock()`)
	r.prints(t, "sh", checkout)
	query("DROP FUNCTION require_lock CASCADE")

	_, again, _ := strings.Cut(checkout, "\n")
	r.fails(t, again, "DuplicateKeyException")
	equal(t, "the number of outbox rows after a rollback", query("SELECT count(*) FROM sealmq.outbox"), "1")

	relay, listen, _ := strings.Cut(block(t, javaPage, "sh", "outbox relay"), "\n")
	r.start(t, "sh", "exec "+relay)
	listener := r.start(t, "sh", "exec "+listen)
	listener.await(t, "charging order-2")
	r.awaitEmpty(t, queue)

	// The listener fails after it has written its inbox row. Only if that is rolled back can a retry charge the order.
	r.operate(t, "mailbox set "+queue+" lease=3s")
	query("ALTER TABLE charges ADD CONSTRAINT closed CHECK (false) NOT VALID")
	r.prints(t, "sh", strings.Replace(again, "order-2", "order-3", 1))
	listener.await(t, `violates check constraint "closed"`)
	query("ALTER TABLE charges DROP CONSTRAINT closed")
	listener.await(t, "charging order-3")
	r.awaitEmpty(t, queue)

	// The listener commits while its sidecar is frozen, and both die. So the order is charged, but not acknowledged.
	query(`CREATE TABLE gate (); GRANT SELECT ON gate TO demo;
		CREATE FUNCTION await_gate() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN WHILE NOT EXISTS (SELECT FROM gate) LOOP PERFORM pg_sleep(0.05); END LOOP; RETURN NEW; END';
		CREATE TRIGGER gate BEFORE INSERT ON charges FOR EACH ROW EXECUTE FUNCTION await_gate()`)
	r.prints(t, "sh", strings.Replace(again, "order-2", "order-4", 1))
	eventually(t, "the listener waits at the gate", func() bool {
		return query("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'") != "0"
	})
	check(t, listener.cmd.Process.Signal(syscall.SIGSTOP))
	query("INSERT INTO gate DEFAULT VALUES")
	eventually(t, "the charge is committed", func() bool { return query("SELECT count(*) FROM charges") == "3" })
	listener.kill()
	listener = r.start(t, "sh", "exec "+listen)
	listener.await(t, "skipping a duplicate of order-4")
	r.awaitEmpty(t, queue)
	equal(t, "the table of charges", query("SELECT id, cents FROM charges ORDER BY id"),
		"order-2|250\norder-3|250\norder-4|250")

	listener.kill()
	if queue == javaFIFO {
		b := &javaBilling{javaReader: r, server: server, query: query, checkout: again, listen: "exec " + listen}
		b.followFailures(t)
		return
	}

	// Spring drops a message that it cannot convert from its batch. The next of its key must not overtake it.
	query(`INSERT INTO sealmq.outbox (destination, order_key, body)
		SELECT '` + queue + `', 'cy', convert_to(json_build_object('id', 'cy-' || n, 'cents', cents)::text, 'UTF8')
		FROM (VALUES (1, 1), (2, 3000000000), (3, 1)) AS orders (n, cents) ORDER BY n`)
	eventually(t, "the rows are in the queue", func() bool {
		stored := r.count(t, queue)
		return stored.Ready+stored.Behind == 3
	})
	r.start(t, "sh", "exec "+listen).await(t, "charging cy-1")
	retried := regexp.MustCompile(`"attempts": *([3-9]|\d\d)`)
	eventually(t, "the second row has been retried", func() bool {
		return retried.MatchString(r.operate(t, "-o json peek "+queue))
	})
	equal(t, "the charges of the key", query("SELECT id FROM charges WHERE id LIKE 'cy-%' ORDER BY id"), "cy-1")
}
