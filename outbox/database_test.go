package outbox

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
	"github.com/sealmq/sealmq/wire"
)

func TestInvalidRowIsRefusedAtItsInsert(t *testing.T) {
	t.Parallel()
	server := postgres.Server(t)
	o := newTables(t, server)
	for _, c := range []struct{ columns, values, cause string }{
		{"content_type", "'tëxt'", "content_type"}, {"content_type", "repeat('x', 256)", "content_type"},
		{"headers", `'[]'`, "JSON object"}, {"headers", `'{"a b": ""}'`, "name of a header"},
		{"headers", `'{"a=b": ""}'`, "name of a header"}, {"headers", `'{"a": 1}'`, "must be a string"},
		{"headers", `'{"a": null}'`, "must be a string"}, {"tracestate", "repeat('x', 1024)", "1024 bytes"},
		{"order_key", "''", "order_key"}, {"order_key", "repeat('ü', 128)", "order_key"},
		{"priority", "'top'", "priority must"}, {"priority, order_key", "'high', 'k'", "both"},
		{"ttl", "'59s'", "ttl must"}, {"ttl", "'11 years'", "ttl must"}, {"ttl, delay", "'1h', '1h'", "delay"},
		{"traceparent", "'1234'", "traceparent"},
	} {
		_, err := o.pool.Exec(t.Context(), qualify(`INSERT INTO {schema}.outbox (destination, body, `+c.columns+`)
			VALUES ('box', $1, `+c.values+`)`, o.schema), []byte("private"))
		if refusal := new(pgconn.PgError); !errors.As(err, &refusal) || refusal.Code != "23514" ||
			!strings.Contains(refusal.Message, c.cause) || refusal.Detail != "" {
			t.Errorf("%s = %s: %v", c.columns, c.values, err)
		}
	}
	if log := server.ReadLog(t); strings.Contains(log, "private") || strings.Contains(log, "70726976617465") {
		t.Error("the server has logged a body")
	}
}

func TestTriggerHasTheLimitsOfTheClient(t *testing.T) {
	t.Parallel()
	o := newTables(t, postgres.Server(t))
	isAccepted := func(destination any, body []byte, headers map[string]string) bool {
		_, err := o.pool.Exec(t.Context(), qualify(`INSERT INTO {schema}.outbox (destination, body, headers)
			VALUES ($1, $2, $3)`, o.schema), destination, body, headers)
		return err == nil
	}
	for _, name := range []string{
		"a", "a.b-c_0", "a.*.>", ">", "*", "", "A", "a.", ".a", "a..b", "_a", "a.>.b", "a*", "a b", "a\n", "ü",
		strings.Repeat("a", wire.NameBytes), strings.Repeat("a", wire.NameBytes+1),
	} {
		if want := wire.CheckPattern(name) == nil; isAccepted(name, []byte{}, nil) != want {
			t.Errorf("the destination %q is not treated as valid = %t", name, want)
		}
	}
	for size := envelope.MaxHeadersBytes - 12; size < envelope.MaxHeadersBytes; size++ {
		headers := map[string]string{"a": "ü", "b": strings.Repeat("x", size)}
		if want := envelope.CheckHeaders(headers) == nil; isAccepted("a", []byte{}, headers) != want {
			t.Errorf("a header of %d bytes is not treated as valid = %t", size, want)
		}
	}
	if !isAccepted("a", make([]byte, wire.BodyBytes), nil) || isAccepted("a", make([]byte, wire.BodyBytes+1), nil) ||
		isAccepted("a", nil, nil) || isAccepted(nil, []byte{}, nil) {
		t.Error("the limit of a body is wrong, or a required column is not")
	}
}

func TestPrintedSQLCreatesTheSameOutbox(t *testing.T) {
	t.Parallel()
	url := postgres.Server(t).CreateDatabase(t)
	sql, err := FormatSQL(testSchema, Roles{Application: "postgres"})
	if err != nil {
		t.Fatal(err)
	}
	if strings.ContainsAny(sql, "?%") {
		t.Error("a migration tool would take a character of the SQL for a parameter")
	}
	pgtest.Query(t, url, sql)
	if done, err := openDatabase(t, url).Init(t.Context(), Roles{}); done != (Installed{}) || err != nil {
		t.Errorf("after the printed SQL: %+v, %v", done, err)
	}
}

func TestUnfitDatabaseStopsTheRelayWithItsCause(t *testing.T) {
	t.Parallel()
	server := postgres.Server(t)
	newer, emptied, readOnly, good := newTables(t, server), newTables(t, server), newTables(t, server),
		newTables(t, server)
	newer.exec(`UPDATE {schema}.outbox_state SET version = 3`)
	emptied.exec(`TRUNCATE {schema}.outbox_state`)
	readOnly.exec(`ALTER DATABASE ` + pgtest.Query(t, readOnly.url, "SELECT current_database()") +
		` SET default_transaction_read_only = on`)
	stranger := good.loginAs("stranger")
	wrongPassword := strings.Replace(stranger, "secret-word", "secret-wrong", 1)
	for url, cause := range map[string]string{
		server.CreateDatabase(t): "lacks a table", newer.url: "version 3", emptied.url: "lost its row",
		readOnly.url: "read-only", stranger: "permission denied", wrongPassword: "refuses the login",
		strings.Replace(server.StartPooler(t, stranger), "secret-word", "secret-wrong", 1): "refuses the login",
	} {
		err := NewRelay(openDatabase(t, url), nil, Config{Log: slog.New(slog.DiscardHandler)}).Run(t.Context())
		if err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "secret-w") ||
			fail.Explain(err).Hint == "" {
			t.Errorf("in place of %q: %v", cause, err)
		}
	}
	if _, err := newer.Init(t.Context(), Roles{}); err == nil {
		t.Error("init accepts a newer outbox")
	}
}

func TestAddressIsCheckedWithoutShowingIt(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	for address, cause := range map[string]string{
		"postgres://u:secret-word@db.invalid/d":                  "without TLS",
		"postgres://u:secret-word@db.invalid/d?sslmode=allow":    "without TLS",
		"postgres://u:secret-word@127.0.0.1,db.invalid/d":        "without TLS",
		"postgres://u:secret-word@db.invalid/d?sslmode=disable":  "",
		"postgres://u:secret-word@db.invalid/d?sslmode=require":  "",
		"postgres://u:secret-word@127.0.0.1/d":                   "",
		"host=/run/postgresql password=secret-word":              "",
		"postgres://u:secret-word%zz@127.0.0.1/d":                "invalid",
		"password='secret-word":                                  "invalid",
		"host=::1 sslmode=verify-full sslrootcert=/no/such/file": "/no/such/file",
	} {
		db, err := Open(address, DefaultSchema)
		if err == nil {
			db.Close()
		}
		if (err == nil) != (cause == "") ||
			err != nil && (!strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "secret-word")) {
			t.Errorf("%s: %v", address, err)
		}
	}
	for _, schema := range []string{"", "a\x00b", "a$sealmq$", strings.Repeat("s", maxNameBytes+1)} {
		if _, err := FormatSQL(schema, Roles{}); err == nil {
			t.Errorf("the schema %q is accepted", schema)
		}
	}
}
