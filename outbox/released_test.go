package outbox

import (
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
	"github.com/sealmq/sealmq/test/testkit/released"
)

// describeTables asks the catalog, so that the wording of the SQL does not matter. The lists of required columns are
// there because one more would break an INSERT.
const describeTables = `
	SELECT format('column %s.%s is %s', table_name, column_name, udt_name)
		|| CASE WHEN is_nullable = 'YES' THEN ', or NULL' ELSE '' END
		|| CASE WHEN column_default IS NOT NULL OR is_identity = 'YES' THEN ', with a default' ELSE '' END
	FROM information_schema.columns WHERE table_schema = 'sealmq'
	UNION ALL
	SELECT format('an INSERT into %s needs only %s', table_name, string_agg(column_name, ', ' ORDER BY column_name))
	FROM information_schema.columns
	WHERE table_schema = 'sealmq' AND is_nullable = 'NO' AND column_default IS NULL AND is_identity = 'NO'
	GROUP BY table_name
	UNION ALL
	SELECT format('%s has the unique key %s', indrelid::regclass, string_agg(attname, ', ' ORDER BY attname))
	FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
	WHERE indisunique AND indrelid IN ('sealmq.inbox'::regclass, 'sealmq.outbox'::regclass)
	GROUP BY indexrelid, indrelid
	UNION ALL
	SELECT format('%s may %s %s.%s', grantee, privilege_type, table_name, column_name)
	FROM information_schema.column_privileges WHERE table_schema = 'sealmq' AND grantee <> current_user
	UNION ALL
	SELECT format('%s may %s %s', a.grantee::regrole, a.privilege_type, relname)
	FROM pg_class, aclexplode(relacl) a WHERE relnamespace = 'sealmq'::regnamespace AND a.grantee <> relowner
	UNION ALL
	SELECT format('%s may use the schema', a.grantee::regrole)
	FROM pg_namespace, aclexplode(nspacl) a WHERE nspname = 'sealmq' AND a.grantee <> nspowner
	UNION ALL
	SELECT format('the tables have version %s', version) FROM sealmq.outbox_state`

// Applications keep finding the columns and their grants, relays the state, and dashboards the metrics.
func TestReleasedAPI(t *testing.T) {
	t.Parallel()
	url := postgres.Server(t).CreateDatabase(t)
	pgtest.Query(t, url, "CREATE ROLE the_app; CREATE ROLE the_relay")
	db := fixture.Try(Open(url, DefaultSchema)).In(t)
	defer db.Close()
	fixture.Try(db.Init(t.Context(), Roles{Application: "the_app", Relay: "the_relay"})).In(t)
	lines := strings.Split(pgtest.Query(t, url, describeTables), "\n")
	lines = append(lines, released.JSONFields("outbox_state.history", reflect.TypeFor[history]())...)

	page := httptest.NewRecorder()
	NewRelay(db, nil, Config{}).Handler().ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	lines = append(lines, released.Metrics(page.Body.String(), "outcome")...)
	released.Check(t, "testdata/released.txt", lines)
}

// releasedRows are inserted as an application does. Only their tokens are then fixed.
const releasedRows = `
	SET ROLE app;
	INSERT INTO sealmq.outbox (destination, body, content_type, headers, delay, ttl, priority, traceparent, tracestate)
	VALUES ('box', 'plain', 'text/plain', '{"tenant": "ä"}', '1ms', '1h', 'high',
		'00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01', 'a=b');
	INSERT INTO sealmq.outbox (destination, body, order_key) VALUES ('news.*', 'published', 'k');
	INSERT INTO sealmq.inbox (key) VALUES ('handled') ON CONFLICT DO NOTHING;
	RESET ROLE;
	UPDATE sealmq.outbox SET token = ('f0e1d2c3-b4a5-4687-b869-5a4b3c2d1e0' || id)::uuid`

// The relay works with the tables and grants that a release has created, and a row keeps its inbox key. Each file is
// the output of that release's "sealmq outbox init --print --app-role app --relay-role relay", and never changes.
func TestRelaySendsFromReleasedTables(t *testing.T) {
	files := fixture.Try(filepath.Glob("testdata/*.sql")).In(t)
	if len(files) == 0 {
		t.Fatal("testdata has no tables of a release")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			s := newSite(t, "box", "news.a")
			s.tables = newTables(t, pgtest.Start(t)) // Roles belong to a whole server.
			s.exec(`CREATE ROLE app`)
			db := fixture.Try(Open(s.loginAs("relay"), DefaultSchema)).In(t)
			t.Cleanup(db.Close)
			pgtest.Query(t, s.url, string(fixture.Try(os.ReadFile(file)).In(t))+releasedRows)

			startRelay(t, db, s.connectSender(), slog.New(slog.NewTextHandler(t.Output(), nil)))
			got := s.expect("box", "plain")[0].InboxKey() + ", " + s.expect("news.a", "published")[0].InboxKey()
			const token = "f0e1d2c3b4a54687b8695a4b3c2d1e0"
			if want := "box sender t-" + token + "1, news.a sender t-" + token + "2"; got != want {
				t.Errorf("the inbox keys are %s, and not %s", got, want)
			}
			harness.Eventually(t, "the rows have moved", func() bool { return s.count("sealmq.outbox_sent") == 2 })
		})
	}
}
