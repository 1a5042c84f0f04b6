package callstest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
)

func TestPlainSQLOfTheReference(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(string(must(os.ReadFile("../../docs/reference/outbox.md"))), "## Plain SQL")
	blocks := regexp.MustCompile("(?s)```sql\n(.*?)\n```").FindAllStringSubmatch(section, 2)
	ctx, s := t.Context(), site{T: t, url: server.Server(t).CreateDatabase(t)}
	createTables(t, s.url, "sealmq")
	connect := func() *pgx.Conn {
		conn := must(pgx.Connect(ctx, s.url+"&default_query_exec_mode=simple_protocol"))
		t.Cleanup(func() { conn.PgConn().Conn().Close() })
		return conn
	}
	first, second := connect(), connect()

	const text = `{"path":"C:\new\table","text":"\"ä\""}`
	must(first.Exec(ctx, blocks[0][1], "orders", "ann", text))
	if body := s.query("SELECT convert_from(body, 'UTF8') FROM sealmq.outbox"); body != text {
		t.Errorf("the body has become %s", body)
	}

	must(first.Exec(ctx, blocks[1][1], "key"))
	var settings string
	s.check(first.QueryRow(ctx, settingsSQL).Scan(&settings))
	if settings != "0 80s read committed" {
		t.Errorf("the handler has the settings %s", settings)
	}
	if _, err := second.Exec(ctx, blocks[1][1], "key"); err == nil || !strings.Contains(err.Error(), "55P03") {
		t.Errorf("with a locked key: %v", err)
	}
}
