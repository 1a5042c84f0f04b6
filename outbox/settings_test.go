package outbox

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// A setting is something about a server, a role, a database or a table that a running relay meets.
type setting struct {
	name    string
	version int      // the first PostgreSQL that has it
	create  string   // options of CREATE DATABASE
	pooler  []string // settings of a PgBouncer before the database
	role    []string // each follows ALTER ROLE
	sql     string   // with {role}, {database} and {box}
	open    string   // runs in a transaction that stays open until the cure
	sweeps  bool     // the relay notices it only by a sweep

	cause   string // is in the log and in the status while rows do not leave; empty if they do
	warning string // is in the log and in the status although rows leave
	cure    string
}

const (
	secureOutbox = `ALTER TABLE {schema}.outbox ENABLE ROW LEVEL SECURITY;`
	openOutbox   = `CREATE POLICY relay ON {schema}.outbox TO {role} USING (true);`
)

var settings = []setting{
	{name: "row security without a policy", sql: secureOutbox, sweeps: true, cause: "row-level", cure: openOutbox},
	{name: "row security for tenants", sweeps: true, cause: "policy tenant", cure: openOutbox,
		sql: secureOutbox + `CREATE POLICY tenant ON {schema}.outbox USING (order_key = 'z')`},
	{name: "row security by the user's name", sweeps: true, warning: "policy mine",
		sql: secureOutbox + `CREATE POLICY mine ON {schema}.outbox USING (current_user = '{role}')`},
	{name: "row security that restricts nothing", sweeps: true, warning: "policy some_rows",
		sql: secureOutbox + openOutbox + `CREATE POLICY some_rows ON {schema}.outbox AS RESTRICTIVE USING (id > 0)`},
	{name: "row security that refuses deletions", cause: "leaves its rows", cure: `DROP POLICY stay ON {schema}.outbox`,
		sql: secureOutbox + openOutbox + `CREATE POLICY stay ON {schema}.outbox AS RESTRICTIVE FOR DELETE
			USING (id < 0)`},
	{name: "row security that refuses the lease", cause: "policy still",
		cure: `DROP POLICY still ON {schema}.outbox_state`,
		sql: `ALTER TABLE {schema}.outbox_state ENABLE ROW LEVEL SECURITY;
			CREATE POLICY relay ON {schema}.outbox_state USING (true);
			CREATE POLICY still ON {schema}.outbox_state AS RESTRICTIVE FOR UPDATE USING (version < 0)`},
	{name: "row security that only lets read", sweeps: true, cause: "row-level", cure: openOutbox,
		sql: secureOutbox + `CREATE POLICY reads ON {schema}.outbox FOR SELECT USING (true)`},
	{name: "restrictive row security", sweeps: true, cause: "row-level", cure: `DROP POLICY few ON {schema}.outbox`,
		sql: secureOutbox + openOutbox + `CREATE POLICY few ON {schema}.outbox AS RESTRICTIVE USING (id < 0)`},
	{name: "row security on the state", sql: `ALTER TABLE {schema}.outbox_state ENABLE ROW LEVEL SECURITY`,
		cause: "row-level", cure: `CREATE POLICY relay ON {schema}.outbox_state TO {role} USING (true)`},
	{name: "row security on the kept rows", sql: `ALTER TABLE {schema}.outbox_sent ENABLE ROW LEVEL SECURITY`,
		cause: "row-level", cure: `CREATE POLICY relay ON {schema}.outbox_sent TO {role} USING (true)`},
	{name: "row security with an open policy", sql: secureOutbox + openOutbox, sweeps: true},
	{name: "row security that is turned off", sql: secureOutbox + openOutbox, role: []string{"SET row_security = off"},
		cause: "row-level", cure: `ALTER ROLE {role} SET row_security = on`},
	{name: "row security that is bypassed", sql: secureOutbox, role: []string{"BYPASSRLS"}},

	{name: "serializable", role: []string{
		"SET default_transaction_isolation = serializable", "SET default_transaction_deferrable = on",
	}},
	{name: "repeatable read", role: []string{"SET default_transaction_isolation = 'repeatable read'"}},
	{name: "read-only", role: []string{"SET default_transaction_read_only = on"}, cause: "read-only",
		cure: `ALTER ROLE {role} RESET ALL`},

	// The trigger makes one of the relay's statements take longer than these timeouts.
	{name: "statement and lock timeouts", sql: slowAttempts, role: []string{
		"SET statement_timeout = 500", "SET lock_timeout = 1", "SET idle_in_transaction_session_timeout = 500",
	}},
	{name: "transaction timeout", version: 17, sql: slowAttempts, role: []string{"SET transaction_timeout = 500"}},
	{name: "idle session timeout", version: 14, role: []string{"SET idle_session_timeout = 300"}},

	{name: "no connection", role: []string{"CONNECTION LIMIT 0"}, cause: "too many connections",
		cure: `ALTER ROLE {role} CONNECTION LIMIT -1`},
	{name: "no right to connect", sql: `REVOKE CONNECT ON DATABASE {database} FROM PUBLIC`, role: []string{"LOGIN"},
		cause: "permission denied", cure: `GRANT CONNECT ON DATABASE {database} TO {role}`},
	{name: "no right to keep rows", sql: `REVOKE INSERT ON {schema}.outbox_sent FROM {role}`,
		cause: "permission denied", cure: `GRANT INSERT ON {schema}.outbox_sent TO {role}`},
	{name: "no right to the sequence", sql: `REVOKE ALL ON SEQUENCE {schema}.outbox_id_seq FROM {role}`, sweeps: true,
		cause: "permission denied", cure: `GRANT SELECT, UPDATE ON SEQUENCE {schema}.outbox_id_seq TO {role}`},
	{name: "no right to prune", sql: `REVOKE DELETE ON {schema}.outbox_sent FROM {role}`, role: []string{"LOGIN"},
		warning: "permission denied"},

	{name: "formats", role: []string{
		"SET search_path = ''", "SET DateStyle = 'German, DMY'", "SET IntervalStyle = sql_standard",
		"SET bytea_output = escape", "SET TimeZone = 'Pacific/Chatham'", "SET extra_float_digits = -15",
		"SET client_encoding = LATIN1", "SET standard_conforming_strings = off", "SET array_nulls = off",
		"SET transform_null_equals = on", "SET quote_all_identifiers = on",
	}},
	{name: "planner", role: []string{
		"SET enable_indexscan = off", "SET enable_nestloop = off", "SET plan_cache_mode = force_generic_plan",
		"SET work_mem = 64",
	}},
	{name: "LATIN1", create: "ENCODING 'LATIN1' TEMPLATE template0"},
	{name: "SQL_ASCII", create: "ENCODING 'SQL_ASCII' TEMPLATE template0"},
	{name: "invalid text", create: "ENCODING 'SQL_ASCII' TEMPLATE template0", cause: "invalid byte sequence",
		sql: `ALTER TABLE {schema}.outbox DISABLE TRIGGER check_new_row;
			ALTER TABLE {schema}.outbox ALTER content_type SET DEFAULT convert_from('\xff', 'SQL_ASCII')`,
		cure: `UPDATE {schema}.outbox SET content_type = NULL`},

	{name: "unlogged", sql: `ALTER TABLE {schema}.outbox SET UNLOGGED`, sweeps: true, warning: "is unlogged"},
	{name: "sequence cache", sql: `ALTER SEQUENCE {schema}.outbox_id_seq CACHE 20`, sweeps: true, warning: "CACHE 1"},
	{name: "replica role", role: []string{"SET session_replication_role = replica"}},
	{name: "disabled triggers", sql: `ALTER TABLE {schema}.outbox DISABLE TRIGGER ALL`},
	{name: "trigger that skips deletions", sql: guardDeletions("RETURN NULL"), cause: "leaves its rows",
		cure: dropGuard},
	{name: "trigger that refuses deletions", sql: guardDeletions("RAISE 'kept for the audit'"), cause: "for the audit",
		cure: dropGuard},
	{name: "past transaction IDs", sql: `ALTER TABLE {schema}.outbox ALTER xid SET DEFAULT '3'`, sweeps: true},
	{name: "future transaction IDs", sql: `ALTER TABLE {schema}.outbox ALTER xid SET DEFAULT '9000000000'`,
		sweeps: true},

	{name: "long transaction", open: `INSERT INTO {schema}.outbox (destination, body) VALUES ('{box}', 'undone')`},
	{name: "prepared transaction", sql: `BEGIN; INSERT INTO {schema}.outbox (destination, body)
		VALUES ('{box}', 'undone'); PREPARE TRANSACTION '{box}'`},
	{name: "prepared lock", sql: `BEGIN; LOCK {schema}.outbox_sent IN SHARE MODE; PREPARE TRANSACTION '{box}'`,
		cause: "locked by a prepared transaction", cure: `ROLLBACK PREPARED '{box}'`},
	{name: "locked table", open: `LOCK {schema}.outbox_sent`, cause: "locked by process"},
	{name: "locked state", open: `SELECT FROM {schema}.outbox_state FOR UPDATE`, cause: "locked by process"},

	{name: "pooler for sessions", pooler: []string{"pool_mode = session"}},
	{name: "pooler with one connection", pooler: []string{"default_pool_size = 1", "min_pool_size = 0"}},
}

const slowAttempts = `CREATE FUNCTION public.nap() RETURNS trigger LANGUAGE plpgsql
	AS 'BEGIN PERFORM pg_sleep(0.7); RETURN NULL; END';
	CREATE TRIGGER nap AFTER INSERT ON {schema}.outbox_attempts EXECUTE FUNCTION public.nap()`

func guardDeletions(statement string) string {
	return `CREATE FUNCTION public.guard() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN ` + statement + `; END$$;
		CREATE TRIGGER guard BEFORE DELETE ON {schema}.outbox FOR EACH ROW EXECUTE FUNCTION public.guard()`
}

const dropGuard = `DROP TRIGGER guard ON {schema}.outbox`

// A survey has one cluster and one server for many outboxes.
type survey struct {
	cluster *Site
	sender  *client.Client
	server  *pgtest.Server
	cases   sync.WaitGroup
	started int
}

func newSurvey(t *testing.T) *survey {
	t.Parallel()
	s := &site{Site: NewSite(t, 1, 1)}
	server := pgtest.Start(t, "max_prepared_transactions=5", "max_connections=400")
	return &survey{cluster: s.Site, sender: s.connectSender(), server: server}
}

// A plot is the part of a survey that one case has. Its role, its database and its mailbox have its name.
type plot struct {
	*site
	*survey
	name, roleURL string
	log           *sharedLog
}

// start runs a case beside the others, because all of them mostly wait. The caller waits for s.cases.
func (s *survey) start(t *testing.T, title, createOptions string, run func(*testing.T, *plot)) {
	s.started++
	name, ready := fmt.Sprint("plot", s.started), make(chan struct{})
	markReady := sync.OnceFunc(func() { close(ready) })
	s.cases.Go(func() {
		defer markReady()
		t.Run(title, func(t *testing.T) {
			p := s.newPlot(t, name, createOptions)
			markReady()
			run(t, p)
		})
	})
	<-ready
}

func (s *survey) newPlot(t *testing.T, name, createOptions string) *plot {
	first := s.server.FormatURL("postgres")
	pgtest.Query(t, first, "CREATE DATABASE "+name+" "+createOptions)
	o := &tables{tb: t, url: s.server.FormatURL(name)}
	o.Database = openDatabase(t, o.url)
	p := &plot{site: &site{Site: &Site{T: t, Owner: s.cluster.Owner}, tables: o}, survey: s, name: name}
	p.roleURL, p.log = o.loginAs(name), new(sharedLog)
	Try(o.Init(t.Context(), Roles{Relay: name})).In(t)
	p.Create(name)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(p.log)
		}
	})
	return p
}

func (p *plot) fillIn(sql string) string {
	return strings.NewReplacer("{role}", p.name, "{database}", p.name, "{box}", p.name).Replace(sql)
}

func (p *plot) startRelayAt(url string, changes ...func(*Relay)) running {
	return startRelay(p.T, openDatabase(p.T, url), p.sender, slog.New(slog.NewTextHandler(p.log, nil)), changes...)
}

// beginOther runs a statement in a transaction of another program, and leaves that open.
func (o *tables) beginOther(sql string) (rollBack func()) {
	conn, err := pgx.Connect(o.tb.Context(), o.url)
	if err != nil {
		o.tb.Fatal(err)
	}
	rollBack = func() { conn.Close(context.Background()) }
	o.tb.Cleanup(rollBack)
	if _, err := conn.Exec(o.tb.Context(), "BEGIN; "+qualify(sql, o.schema)); err != nil {
		o.tb.Fatal(err)
	}
	return rollBack
}

func (o *tables) endSessionsOf(role string) {
	o.exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1`, role)
}

// awaitNaming waits until the log and the status name a cause.
func (p *plot) awaitNaming(cause string, db *Database) {
	p.T.Helper()
	Eventually(p.T, "the cause in the log", func() bool { return strings.Contains(p.log.String(), cause) })
	Eventually(p.T, "the cause in the status", func() bool {
		status, err := db.ReadStatus(p.T.Context())
		if err != nil {
			return strings.Contains(fail.Explain(err).Message, cause)
		}
		return strings.Contains(fmt.Sprint(status.Obstacles, status.Hazards), cause)
	})
}

// A sharedLog can be read while a relay writes it.
type sharedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *sharedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func sweepOften(r *Relay) { r.sweepEvery = 300 * time.Millisecond }

func (r running) awaitReadiness(t *testing.T) {
	t.Helper()
	Eventually(t, "readiness", func() bool { return fetch(r.Relay, "/readyz").Code == http.StatusOK })
}

func TestEachSettingWorksOrIsNamed(t *testing.T) {
	s := newSurvey(t)
	defer s.cases.Wait()
	for _, c := range settings {
		s.start(t, c.name, c.create, c.check)
	}
}

func (c setting) check(t *testing.T, p *plot) {
	if p.count(fmt.Sprintf("pg_settings WHERE name = 'server_version_num' AND setting::int < %d0000", c.version)) > 0 {
		t.Skip("this PostgreSQL lacks the setting")
	}
	url, changes := p.roleURL, []func(*Relay){}
	if c.pooler != nil {
		url = p.server.StartPooler(t, url, c.pooler...)
	}
	if c.sweeps {
		changes = append(changes, sweepOften)
	}
	relay := p.startRelayAt(url, changes...)
	p.insert(p.name, "a1")
	p.expect(p.name, "a1")
	p.awaitBacklog("")

	rollBack := c.apply(p)
	p.exec(`INSERT INTO {schema}.outbox (destination, body, order_key, headers, ttl, delay)
		SELECT $1, body, 'ü', '{"name": "Müller\\"}', '1 day 1 hour', '-1 day 1 hour'
		FROM unnest('{a2,a3}'::bytea[]) AS body`, p.name)
	if c.cause+c.warning != "" {
		db := openDatabase(t, url)
		db.timeout = 5 * time.Second // The status waits this long for a lock.
		p.awaitNaming(c.cause+c.warning, db)
	}
	if c.cause != "" {
		rollBack()
		p.exec(p.fillIn(c.cure))
		c.renewSessions(p)
	}
	if m := p.expect(p.name, "a2 a3")[0]; m.Headers["name"] != `Müller\` {
		t.Errorf("the headers are %v", m.Headers)
	}
	p.awaitBacklog("")
	relay.awaitReadiness(t)
	if c.warning == "" {
		Eventually(t, "a status without obstacles", func() bool { return len(p.status().Obstacles) == 0 })
	}
}

// apply makes the setting, and returns the function that ends its open transaction.
func (c setting) apply(p *plot) (rollBack func()) {
	p.exec(p.fillIn(c.sql))
	for _, change := range c.role {
		p.exec("ALTER ROLE " + p.name + " " + change)
	}
	c.renewSessions(p)
	if c.open == "" {
		return func() {}
	}
	return p.beginOther(p.fillIn(c.open))
}

// renewSessions lets a change of the role take effect, because only new sessions have its settings.
func (c setting) renewSessions(p *plot) {
	if c.role != nil {
		p.endSessionsOf(p.name)
	}
}
