package outbox

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/manage/fail"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// releasedRows are inserted as an application does. Their tokens are then fixed, one is held, and one is kept.
const releasedRows = `
	SET ROLE app;
	INSERT INTO sealmq.outbox (destination, body, content_type, headers, delay, ttl, priority, traceparent, tracestate)
	VALUES ('box', 'plain', 'text/plain', '{"tenant": "ä"}', '1ms', '1h', 'high',
		'00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01', 'a=b');
	INSERT INTO sealmq.outbox (destination, body, order_key)
	VALUES ('news.*', 'published', 'k'), ('late', 'kept', 'k'), ('late', 'held', 'k');
	INSERT INTO sealmq.inbox (key) VALUES ('handled') ON CONFLICT DO NOTHING;
	RESET ROLE;
	UPDATE sealmq.outbox SET token = ('f0e1d2c3-b4a5-4687-b869-5a4b3c2d1e0' || id)::uuid, held = body = 'held';
	WITH moved AS (DELETE FROM sealmq.outbox WHERE body = 'kept' RETURNING *)
	INSERT INTO sealmq.outbox_sent (sent_at, expired, destination, body, order_key, id, token, created_at)
	SELECT now(), false, destination, body, order_key, id, token, created_at FROM moved`

// describeFiles lists the files of the tables that may be large. describeObjects lists who owns and may call what, and
// all definitions without their comments: tables of the present version never get a changed one.
const (
	describeFiles = `SELECT string_agg(relname || ' ' || relfilenode, ', ' ORDER BY relname) FROM pg_class
		WHERE relnamespace = 'sealmq'::regnamespace AND relname !~ '^outbox_(keys|tasks)'`
	describeObjects = describeTables + `
		UNION ALL SELECT format('%s owns %s', relowner::regrole, relname) FROM pg_class
		WHERE relnamespace = 'sealmq'::regnamespace
		UNION ALL SELECT format('%s owns %s, which app may call: %s, and relay: %s', proowner::regrole, proname,
			has_function_privilege('app', oid, 'EXECUTE'), has_function_privilege('relay', oid, 'EXECUTE'))
		FROM pg_proc WHERE pronamespace = 'sealmq'::regnamespace
		UNION ALL SELECT regexp_replace(pg_get_functiondef(oid), '(\s|--[^\n]*)+', ' ', 'g') FROM pg_proc
		WHERE pronamespace = 'sealmq'::regnamespace
		UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE NOT tgisinternal
		UNION ALL SELECT format('%s has %s', conrelid::regclass, pg_get_constraintdef(oid)) FROM pg_constraint
		WHERE connamespace = 'sealmq'::regnamespace
		UNION ALL SELECT indexdef FROM pg_indexes WHERE schemaname = 'sealmq'
		UNION ALL SELECT format('%s.%s defaults to %s', table_name, column_name, column_default)
		FROM information_schema.columns WHERE table_schema = 'sealmq' ORDER BY 1`
)

// respell replaces a statement of 0.6.0 with today's, which has the same effect.
var respell = strings.NewReplacer(
	`format('UPDATE %I.outbox_state SET term = gen_random_uuid()', TG_TABLE_SCHEMA)`,
	`'UPDATE ' || quote_ident(TG_TABLE_SCHEMA) || '.outbox_state SET term = gen_random_uuid()'`)

// Each file is the output of that release's "sealmq outbox init --print --app-role app --relay-role relay", and never
// changes. The upgrades alternate between the command and the printed SQL.
func TestReleasedTablesAreUpgraded(t *testing.T) {
	files := Try(filepath.Glob("testdata/*.sql")).In(t)
	if len(files) < 2 {
		t.Fatal("testdata lacks the tables of a release")
	}
	for i, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) { testUpgrade(t, file, i%2 == 0) })
	}
}

func testUpgrade(t *testing.T, file string, isPrinted bool) {
	s, ctx := newSite(t, "box", "news.a", "late"), t.Context()
	server := pgtest.Start(t) // Roles belong to a whole server.
	s.tables = &tables{tb: t, url: server.CreateDatabase(t)}
	s.Database = Try(Open(s.url, DefaultSchema)).In(t)
	t.Cleanup(s.Database.Close)
	appURL, relayURL := s.loginAs("app"), s.loginAs("relay")
	s.exec(`CREATE ROLE maker SUPERUSER`)
	pgtest.Query(t, s.url, "SET ROLE maker;"+string(Try(os.ReadFile(file)).In(t))+releasedRows)
	filesBefore := pgtest.Query(t, s.url, describeFiles)

	relay := Try(Open(relayURL, DefaultSchema)).In(t)
	t.Cleanup(relay.Close)
	late := "kept held"
	if s.count(`{schema}.outbox_state WHERE version < `+strconv.Itoa(schemaVersion)) > 0 {
		upgradeOutdated(s, relay, appURL, isPrinted)
		late += " handler beside"
	} else if done, err := s.Init(ctx, Roles{}); err != nil || done != (Installed{}) {
		t.Errorf("the result is %+v, %v", done, err)
	}
	if after := pgtest.Query(t, s.url, describeFiles); after != filesBefore {
		t.Errorf("the files were %s, and are %s", filesBefore, after)
	}
	fresh := server.CreateDatabase(t)
	pgtest.Query(t, fresh, "SET ROLE maker;"+Try(FormatSQL(DefaultSchema, Roles{"app", "relay"})).In(t))
	list := func(url string) []string {
		return strings.Split(respell.Replace(pgtest.Query(t, url, describeObjects)), "\n")
	}
	got, want := list(s.url), list(fresh)
	for _, line := range slices.Concat(got, want) {
		if isUpgraded := slices.Contains(got, line); isUpgraded != slices.Contains(want, line) {
			t.Errorf("the upgraded tables (%t) and new ones (%t) differ in: %s", isUpgraded, !isUpgraded, line)
		}
	}

	Try(relay.Resend(ctx, time.Time{}, "")).In(t)
	Try(relay.Retry(ctx, Selection{}, Consent{})).In(t)
	startRelay(t, relay, s.connectSender(), slog.New(slog.NewTextHandler(t.Output(), nil)))
	all := slices.Concat(s.expect("box", "plain")[:1], s.expect("news.a", "published"), s.expect("late", late))
	for i, m := range all[:4] {
		if want := m.Mailbox + " sender t-f0e1d2c3b4a54687b8695a4b3c2d1e0" + string(rune('1'+i)); m.InboxKey() != want {
			t.Errorf("the inbox key is %s, and not %s", m.InboxKey(), want)
		}
	}
}

// upgradeOutdated upgrades tables of an earlier version, after a relay and an application have refused them.
func upgradeOutdated(s *site, relay *Database, appURL string, isPrinted bool) {
	t, ctx := s.T, s.T.Context()
	app := Try(Open(appURL, DefaultSchema)).In(t)
	t.Cleanup(app.Close)
	err := NewRelay(relay, nil, Config{Log: slog.New(slog.DiscardHandler)}).Run(ctx)
	if err == nil || !strings.Contains(fail.Explain(err).Hint, "sealmq outbox init") {
		t.Errorf("a relay says of the old tables: %v", err)
	}
	if _, err := app.Init(ctx, Roles{}); err == nil || !strings.Contains(err.Error(), "maker must run") {
		t.Errorf("the application's role learns: %v", err)
	}

	upgradeBesideHandler(s, appURL, func() (err error) {
		if isPrinted {
			_, err = s.pool.Exec(ctx, Try(FormatSQL(DefaultSchema, Roles{})).In(t))
		} else if done, err := s.Init(ctx, Roles{}); err != nil || done != (Installed{Upgraded: true}) {
			t.Errorf("the result is %+v, %v", done, err)
		}
		return err
	})
}

// upgradeBesideHandler runs an upgrade, which must let an insert pass while it waits for a handler's transaction.
func upgradeBesideHandler(s *site, appURL string, upgrade func() error) {
	t, ctx := s.T, s.T.Context()
	const send = `INSERT INTO sealmq.outbox (destination, order_key, body) VALUES ('late', 'k', `
	handler := Try(pgx.Connect(ctx, appURL)).In(t)
	defer handler.Close(ctx)
	Try(handler.Exec(ctx, `BEGIN; INSERT INTO sealmq.inbox (key) VALUES ('long'); `+send+`'handler')`)).In(t)
	upgraded := make(chan error, 1)
	go func() { upgraded <- upgrade() }()
	harness.Eventually(t, "the upgrade waits for its lock", func() bool {
		return s.count(`pg_locks WHERE NOT granted AND mode = 'AccessExclusiveLock'`) > 0
	})
	pgtest.Query(t, appURL, `SET lock_timeout = '10s'; `+send+`'beside')`)
	Try(handler.Exec(ctx, `COMMIT`)).In(t)
	Check(t, <-upgraded)
}

func TestApplicationResendsTheNewestRowOfATask(t *testing.T) {
	s := newSite(t, "box")
	app := &tables{Database: openDatabase(t, s.loginAs("resender")), tb: t}
	Try(s.Init(t.Context(), Roles{Application: "resender"})).In(t)
	const task = `'00000000-0000-0000-0000-000000000001'`
	s.startRelay()
	for sent, body := range []string{"'first'", "'second'"} {
		app.exec(`INSERT INTO {schema}.outbox (destination, body, task) VALUES ('box', ` + body + `, ` + task + `)`)
		harness.Eventually(t, "the row is kept", func() bool { return s.count(`{schema}.outbox_sent`) > sent })
	}
	if app.count(`{schema}.outbox_resend_task(`+task+`) AS outcome WHERE outcome = 'waiting'`) != 1 ||
		app.count(`{schema}.outbox_resend_task(gen_random_uuid()) AS outcome WHERE outcome IS NULL`) != 1 {
		t.Error("a resend reports the wrong outcome")
	}
	harness.Eventually(t, "the second row is sent again, under a new number", func() bool {
		return s.count(`{schema}.outbox_sent WHERE id = 1 OR id = 3 AND resent_at IS NOT NULL`) == 2
	})
}

func TestApplicationDropsTheRowsOfATask(t *testing.T) {
	s := newSite(t, "box", "news.a", "news.b")
	app := &tables{Database: openDatabase(t, s.loginAs("canceller")), tb: t}
	Try(s.Init(t.Context(), Roles{Application: "canceller"})).In(t)
	const task, other = `'00000000-0000-0000-0000-000000000001'`, `'00000000-0000-0000-0000-000000000002'`
	app.exec(`INSERT INTO {schema}.outbox (destination, body, task) VALUES ('box', '', ` + task + `),
		('news.*', '', ` + task + `), ('absent', '', ` + task + `), ('box', '', ` + other + `), ('box', '', NULL)`)
	s.startRelay()
	s.awaitBacklog("absent 1 waiting 0 held not_found")
	s.relay.stop()
	s.exec(`INSERT INTO {schema}.outbox_sent (sent_at, expired, destination, body, id, token, created_at)
		SELECT now(), false, 'box', '', -n, gen_random_uuid(), now() FROM generate_series(1, 50000) AS n`)

	if app.count(`{schema}.outbox_find_task(`+other+`) AS sent WHERE isfinite(sent)`) != 1 ||
		app.count(`{schema}.outbox_find_task(`+task+`) AS sent WHERE sent = 'infinity'`) != 1 {
		t.Error("the application cannot tell a kept row from a waiting one")
	}
	if app.count(`{schema}.outbox_drop_task(`+task+`) AS dropped WHERE dropped = 4`) != 1 ||
		s.count(`{schema}.outbox`) != 0 || s.count(`{schema}.outbox_sent WHERE id > 0`) != 2 {
		t.Error("the wrong rows were dropped")
	}
	tx := Try(s.pool.Begin(t.Context())).In(t)
	defer tx.Rollback(t.Context())
	const countPages = `SELECT pg_stat_get_xact_blocks_fetched($1::text::regclass)
		+ pg_stat_get_xact_blocks_fetched(($1 || '_pkey')::regclass)`
	var before, after int
	Check(t, tx.QueryRow(t.Context(), countPages, s.schema+".outbox_sent").Scan(&before))
	Try(tx.Exec(t.Context(), qualify(`SELECT {schema}.outbox_drop_task(`+other+`)`, s.schema))).In(t)
	Check(t, tx.QueryRow(t.Context(), countPages, s.schema+".outbox_sent").Scan(&after))
	Check(t, tx.Commit(t.Context()))
	if after-before > 30 || after == before || s.count(`{schema}.outbox_tasks`) != 0 {
		t.Errorf("a drop reads %d pages, and leaves %d entries", after-before, s.count(`{schema}.outbox_tasks`))
	}
}
