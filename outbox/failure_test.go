package outbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// The last two messages with which the driver runs a statement.
const executeMessage, syncMessage = "E\x00\x00\x00\x09\x00\x00\x00\x00\x00", "S\x00\x00\x00\x04"

// A machine dies at each kind of transaction that has locks, after a statement or before that statement's last bytes.
func TestStandbyTakesOverFromADeadMachine(t *testing.T) {
	s := newSurvey(t)
	defer s.cases.Wait()
	for _, c := range []struct {
		moment, statement string
		isPooled          bool
	}{
		{"taking the lease", "holder = $1, lease_until", false},
		{"renewing the lease", "SET lease_until", false},
		{"renewing it through a pooler", "SET lease_until", true},
		{"opening an attempt", "(destination, ids,", false},
		{"keeping sent rows", "greatest($8, now())", false},
		{"pruning", "WITH pruned", false},
		{"a command", "SET term = gen_random_uuid(), history", false},
	} {
		for state, lacking := range map[string]int{"idle": 0, "in a statement": len(syncMessage)} {
			s.start(t, c.moment+", "+state, "", func(t *testing.T, p *plot) {
				url := p.roleURL
				if c.isPooled {
					url = p.server.StartPooler(t, url)
				}
				proxy := pgtest.StartProxy(t, url)
				defer proxy.Close()
				proxy.SilenceAt(func(sent []byte) int {
					if bytes.Contains(sent, []byte(c.statement)) &&
						bytes.HasSuffix(sent, []byte(executeMessage+syncMessage)) {
						return len(sent) - lacking
					}
					return -1
				})
				p.insert(p.name, "a1")
				if c.moment == "a command" {
					go openDatabase(t, proxy.URL).AcceptLoss(t.Context())
				} else {
					startRelay(t, openDatabase(t, proxy.URL), p.sender, slog.New(slog.DiscardHandler))
				}
				Eventually(t, "the death", proxy.IsSilent)
				died := time.Now()
				p.insert(p.name, "a2")
				standby := p.startRelayAt(url)
				p.awaitBacklog("")
				t.Logf("the rows have left after %v", time.Since(died).Round(time.Second))
				p.expect(p.name, "a1 a2")
				standby.awaitReadiness(t)
			})
		}
	}
}

// No renewal of the lease notices the silence here.
func TestRelayGivesUpASilentSweep(t *testing.T) {
	s := newSite(t, "box")
	proxy := pgtest.StartProxy(t, s.url)
	defer proxy.Close()
	proxy.SilenceAt(func(sent []byte) int { return bytes.Index(sent, []byte("GROUP BY destination")) })
	db := openDatabase(t, proxy.URL)
	db.timeout = 2 * time.Second
	startRelay(t, db, s.connectSender(), slog.New(slog.DiscardHandler), func(r *Relay) { r.Lease = MaxLease })
	Eventually(t, "the silence", proxy.IsSilent)
	proxy.Resume()
	s.insert("box", "a1")
	s.expect("box", "a1")
}

func TestProblemCanBeStoredInAnyEncoding(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t)
	pgtest.Query(t, server.FormatURL("postgres"), "CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0")
	db := openDatabase(t, server.FormatURL("latin"))
	Try(db.Init(t.Context(), Roles{})).In(t)
	Check(t, db.transact(t.Context(), func(tx transaction) error {
		return new(lane).markRow(tx, new(row), errors.New("“1\u202f200”\x00"), false)
	}))
}

func TestBacklogLeavesOnTheConnectionsThatExist(t *testing.T) {
	s := newSurvey(t)
	defer s.cases.Wait()
	for name, limit := range map[string]func(*plot) string{
		"role": func(p *plot) string {
			p.exec(p.fillIn(`ALTER ROLE {role} CONNECTION LIMIT 1`))
			return p.roleURL
		},
		"database": func(p *plot) string { // The test's own connection counts too.
			p.exec(p.fillIn(`ALTER DATABASE {database} CONNECTION LIMIT 3`))
			return p.roleURL
		},
		"pooler": func(p *plot) string { return p.server.StartPooler(p.T, p.roleURL, "max_client_conn = 2") },
	} {
		s.start(t, name, "", func(_ *testing.T, p *plot) {
			for i := range 12 {
				p.Create(fmt.Sprint(p.name, ".", i))
			}
			p.exec(`INSERT INTO {schema}.outbox (destination, body)
				SELECT $1 || '.' || n % 12, '' FROM generate_series(1, 600) AS n`, p.name)
			p.startRelayAt(limit(p))
			p.awaitBacklog("")
		})
	}
}

func TestPoolerForStatementsIsNamed(t *testing.T) {
	s := newSurvey(t)
	p := s.newPlot(t, "statements", "")
	url := s.server.StartPooler(t, p.roleURL, "pool_mode = statement")
	p.startRelayAt(url)
	p.awaitNaming("statement pooling", openDatabase(t, url))
}

func TestLockedRowHoldsUpOnlyItsDestination(t *testing.T) {
	s, log := newSite(t, "locked", "free"), new(sharedLog)
	s.insert("locked", "a1")
	rollBack := s.beginOther(`SELECT FROM {schema}.outbox FOR UPDATE`)
	relay := startRelay(t, s.Database, s.connectSender(), slog.New(slog.NewTextHandler(log, nil)), sweepOften)
	Eventually(t, "the cause", func() bool {
		return strings.Contains(fmt.Sprint(s.status().Obstacles), "locked could not go on: a table or a row")
	})
	s.insert("locked", "a2")
	s.insert("free", "a1")
	s.expect("free", "a1")
	if fetch(relay.Relay, "/readyz").Code != http.StatusOK || strings.Contains(log.String(), "cannot work") {
		t.Errorf("the relay is in trouble:\n%s", log)
	}
	rollBack()
	s.expect("locked", "a1 a2")
	Eventually(t, "the end of the obstacle", func() bool { return len(s.status().Obstacles) == 0 })
}

// The standby has all rights, and the status runs as the owner.
func TestRelayThatCannotWorkSaysWhyAndYieldsTheLease(t *testing.T) {
	s := newSite(t, "box")
	limited := openDatabase(t, s.loginAs("limited"))
	Try(s.Init(t.Context(), Roles{Relay: "limited"})).In(t)
	s.exec(`REVOKE INSERT ON {schema}.outbox_attempts FROM limited`)
	s.insert("box", "a1")
	startRelay(t, limited, s.connectSender(), slog.New(slog.DiscardHandler))
	Eventually(t, "the cause", func() bool {
		return strings.Contains(fmt.Sprint(s.status().Obstacles), "permission denied for table outbox_attempts")
	})
	s.startRelay()
	s.expect("box", "a1")
}

func TestSweepFindsRowsThatNoPollCan(t *testing.T) {
	s := newSite(t, "box")
	s.insert("box", "a1 a2")
	s.exec(`UPDATE {schema}.outbox SET delay = '30 days' WHERE body = 'a1'`)
	startRelay(t, s.Database, s.connectSender(), slog.New(slog.DiscardHandler), sweepOften)
	s.awaitBacklog("box 1 waiting 1 held bad_request")
	s.exec(`SET LOCAL session_replication_role = replica; DELETE FROM {schema}.outbox WHERE held`)
	s.expect("box", "a2")

	// Replication brings the numbers of the other server too, but not its sequence.
	s.exec(`INSERT INTO {schema}.outbox (destination, body, id, xid) OVERRIDING SYSTEM VALUE
		VALUES ('absent', '', 500, '9000000000')`)
	s.awaitBacklog("absent 1 waiting 0 held not_found")
	if s.count("{schema}.outbox_id_seq WHERE last_value = 500") != 1 {
		t.Error("new rows would overtake the replicated one")
	}
}

func TestSentRowSurvivesACrashWithoutSynchronousCommits(t *testing.T) {
	s := newSite(t, "box")
	server := pgtest.Start(t, "synchronous_commit=off", "wal_writer_delay=10s", "bgwriter_lru_maxpages=0")
	s.tables = newTables(t, server)
	s.startRelay()
	// The server writes each full page of its log by itself, so only the last rows are at risk.
	for range 5 {
		s.awaitBacklog("")
		s.insert("box", "a")
		s.expect("box", "a")
	}
	server.Restart(t)
	const rows = `SELECT (SELECT count(*) FROM {schema}.outbox) + (SELECT count(*) FROM {schema}.outbox_sent)`
	if pgtest.Query(t, s.url, qualify(rows, s.schema)) != "5" {
		t.Error("the crash has undone a row that was sent")
	}
}

func TestAbsentSynchronousStandbyIsNamed(t *testing.T) {
	s, log := newSite(t), new(sharedLog)
	s.tables = newTables(t, pgtest.Start(t))
	s.exec(`ALTER SYSTEM SET synchronous_standby_names = 'absent'`)
	s.exec(`SELECT pg_reload_conf()`)
	db := openDatabase(t, s.url)
	db.timeout = 2 * time.Second
	startRelay(t, db, s.connectSender(), slog.New(slog.NewTextHandler(log, nil)))
	Eventually(t, "the cause", func() bool {
		return strings.Contains(log.String(), "synchronous standby") &&
			strings.Contains(fmt.Sprint(s.status().Obstacles), "synchronous standby")
	})
}

func TestChangedPasswordTakesEffectOrEndsTheRelay(t *testing.T) {
	s := newSite(t, "box")
	fixed, file := s.loginAs("rotated"), filepath.Join(t.TempDir(), "passwords")
	Try(s.Init(t.Context(), Roles{Relay: "rotated"})).In(t)
	Check(t, os.WriteFile(file, []byte("*:*:*:*:secret-word"), 0o600))
	fromFile := strings.Replace(fixed, ":secret-word", "", 1) + "&passfile=" + file
	startRelay(t, openDatabase(t, fromFile), s.connectSender(), slog.New(slog.DiscardHandler)).awaitReadiness(t)
	stale := NewRelay(openDatabase(t, fixed), s.connectSender(), Config{
		Keep: DefaultKeep, Lease: DefaultLease, Poll: DefaultPoll, Log: slog.New(slog.DiscardHandler),
	})
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	ended := make(chan error)
	go func() { ended <- stale.Run(ctx) }()
	running{Relay: stale}.awaitReadiness(t)
	s.insert("box", "a1")
	s.expect("box", "a1")
	s.awaitBacklog("")

	s.exec(`ALTER ROLE rotated PASSWORD 'newer-word'`)
	Check(t, os.WriteFile(file, []byte("*:*:*:*:newer-word"), 0o600))
	s.endSessionsOf("rotated")
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "refuses the login") {
		t.Errorf("the relay with the old password ends with %v", err)
	}
	s.insert("box", "a2")
	s.expect("box", "a2")
}

func TestStatusAndCommandsOutwaitALock(t *testing.T) {
	t.Parallel()
	o := newTables(t, postgres.Server(t))
	time.AfterFunc(4*time.Second, o.beginOther(`LOCK {schema}.outbox_sent`))
	o.status()
	var limit string
	Check(t, o.command(t.Context(), func(tx transaction, _ *state) error {
		return tx.queryRow(`SHOW lock_timeout`).Scan(&limit)
	}))
	if limit != "0" {
		t.Errorf("a command waits only for %s", limit)
	}
}

// An application can have the address of the relay, and with it the role and the application_name.
func TestTakeoverSparesAnApplicationThatCopies(t *testing.T) {
	t.Parallel()
	o, ctx := newTables(t, postgres.Server(t)), t.Context()
	conn := Try(o.pool.Acquire(ctx)).In(t)
	defer conn.Release()
	rows, more := io.Pipe()
	ended := make(chan error)
	go func() {
		const statement = `COPY {schema}.outbox (destination, body) FROM STDIN`
		_, err := conn.Conn().PgConn().CopyFrom(ctx, rows, qualify(statement, o.schema))
		ended <- err
	}()
	Eventually(t, "a long COPY", func() bool {
		return o.count(`pg_stat_activity WHERE datname = current_database() AND state = 'active'
			AND state_change < now() - interval '`+abandonedAfter+`'`) > 0
	})
	Try(o.endAbandonedSessions(ctx)).In(t)
	Check(t, more.Close())
	Check(t, <-ended)
}
