package outbox

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/fixture"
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

// releasedKeptRows is what a relay of a release has encrypted. It has the relay's identity, the column wrapped of its
// data key, and the column body for each of listKeptRows, as sealRow of that release returns it for news.a.
type releasedKeptRows struct {
	Identity, Wrapped []byte
	Bodies            [][]byte
}

// listKeptRows returns a row with every field, and a topic's copy that is large enough to be compressed.
func listKeptRows() []row {
	return []row{{
		token: [16]byte{1}, body: []byte("plain"), contentType: "text/plain", headers: []byte(`{"tenant": "ä"}`),
		traceparent: traceparent, tracestate: "a=b",
	}, {
		token: [16]byte{2}, body: bytes.Repeat([]byte("compressed"), 1000), headers: []byte("{}"), topic: "news.*",
	}}
}

func readKeptRows(t *testing.T) (stored releasedKeptRows, identity *envelope.Identity) {
	fixture.Check(t, json.Unmarshal(fixture.Try(os.ReadFile("testdata/0.8.0-kept.json")).In(t), &stored))
	return stored, fixture.Try(envelope.ParseIdentity(stored.Identity)).In(t)
}

func TestReleasedKeptRowsOpen(t *testing.T) {
	stored, identity := readKeptRows(t)
	keys := dataKeys{byID: map[int32]*envelope.DataKey{1: fixture.Try(identity.UnwrapDataKey(stored.Wrapped)).In(t)}}
	for i, want := range listKeptRows() {
		want.dataKey = new(int32(1))
		got := row{token: want.token, topic: want.topic, dataKey: want.dataKey, body: stored.Bodies[i]}
		if err := keys.openRow(&got, "news.a"); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("row %d opens as %+v, %v", i, got, err)
		}
	}
}

// A relay finds the key of those rows in the release's tables, and the application finds a row by its task.
func TestReleasedKeptRowsAreSentAgain(t *testing.T) {
	s, ctx := newSite(t, "news.a"), t.Context()
	s.tables = &tables{tb: t, url: pgtest.Start(t).CreateDatabase(t)} // Roles belong to a whole server.
	s.Database = fixture.Try(Open(s.url, DefaultSchema)).In(t)
	t.Cleanup(s.Database.Close)
	tables := fixture.Try(os.ReadFile("testdata/0.8.0.sql")).In(t)
	pgtest.Query(t, s.url, "CREATE ROLE app; CREATE ROLE relay;"+string(tables))
	stored, identity := readKeptRows(t)
	service, key, rows := identity.Name(), identity.PublicKey(), listKeptRows()
	s.exec(`INSERT INTO sealmq.outbox_keys VALUES (1, $1, $2, NULL, $2, $3)`, service, key[:], stored.Wrapped)
	for i, r := range rows {
		s.exec(`INSERT INTO sealmq.outbox_sent
			(sent_at, expired, destination, body, id, token, created_at, topic, task, data_key)
			VALUES (now(), false, 'news.a', $1, $2, $3, now(), nullif($4, ''), $3, 1)`,
			stored.Bodies[i], -i, r.token, r.topic)
	}
	fixture.Try(s.Init(ctx, Roles{})).In(t)

	fixture.Check(t, files.Mkdir(filepath.Join(s.IDs, service), 0o700))
	fixture.Check(t, client.WriteIdentity(filepath.Join(s.IDs, service, "identity.key"), identity))
	fixture.AddGrant(ctx, s.Admin, service, "send", ">").In(t)
	startRelay(t, s.Database, s.Connect(service, pki.Service), slog.New(slog.NewTextHandler(t.Output(), nil)))
	s.exec(`SELECT sealmq.outbox_resend_task($1)`, rows[0].token)
	if m := s.expect("news.a", "plain")[0]; m.ContentType != "text/plain" || m.Headers["tenant"] != "ä" {
		t.Errorf("the message has the type %q and the headers %v", m.ContentType, m.Headers)
	}
	s.awaitBacklog("")
	s.exec(`SELECT sealmq.outbox_drop_task($1)`, rows[0].token)
	fixture.Try(s.Resend(ctx, time.Time{}, "")).In(t)
	s.expect("news.a", string(rows[1].body))
}
