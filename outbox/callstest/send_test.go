package callstest

import (
	"context"
	"encoding/hex"
	"errors"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/propagation"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/client/postgres"
	"github.com/sealmq/sealmq/outbox"
)

var traceHeaders = client.Headers{
	"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "tracestate": "shop=1",
}

func TestCommittedMessagesArriveUnchanged(t *testing.T) {
	withDrivers(t, func(s site) {
		const schema = `Out "box" $1; {schema}`
		ctx, cluster := s.Context(), clienttest.Start(s)
		billing := cluster.Client("billing")
		must(billing.CreateMailbox(ctx, "orders"))
		traced := propagation.TraceContext{}.Extract(ctx, traceHeaders)
		own, crowded := client.Headers{"note": `"ä" \n`}, client.Headers{"note": strings.Repeat("x", 1000)}
		both := maps.Clone(traceHeaders)
		maps.Copy(both, own)
		cases := []struct {
			ctx     context.Context
			m       postgres.Message
			headers client.Headers
		}{
			{ctx, postgres.Message{}, nil},
			{ctx, postgres.Message{Body: []byte(`{"path":"C:\new\table","text":"\"\u00e4\n"}`)}, nil},
			{ctx, postgres.Message{Body: []byte("\\x00\x00\xff'"), OrderKey: "ä'", ContentType: "a/b"}, nil},
			{traced, postgres.Message{Headers: own}, both},
			{traced, postgres.Message{Headers: crowded}, crowded},
		}
		db, undone, t := createTables(s, s.url, schema), s.begin(), s.begin()
		s.check(undone.send(ctx, postgres.Message{To: "orders", Body: []byte("undone")}, postgres.Schema(schema)))
		s.check(undone.rollBack())
		for _, c := range cases {
			c.m.To = "orders"
			s.check(t.send(c.ctx, c.m, postgres.Schema(schema)))
		}
		s.check(t.commit())
		if len(own) != 1 {
			s.Errorf("the caller's headers have become %v", own)
		}

		var relay sync.WaitGroup
		s.Cleanup(relay.Wait)
		config := outbox.Config{Keep: time.Hour, Lease: time.Minute, Poll: time.Millisecond,
			Log: slog.New(slog.DiscardHandler)}
		shop := cluster.Client("shop")
		relay.Go(func() { outbox.NewRelay(db, shop, config).Run(ctx) })
		for _, c := range cases {
			got := must(billing.Receive(ctx, "orders", client.Max(1), client.Wait(time.Minute)))[0]
			if string(got.Body) != string(c.m.Body) || got.ContentType != c.m.ContentType ||
				!maps.Equal(got.Headers, c.headers) {
				s.Errorf("%+v has arrived as %q with %v", c.m, got.Body, got.Headers)
			}
		}
	})
}

func TestOptionsBecomeColumns(t *testing.T) {
	withDrivers(t, func(s site) {
		t := s.begin()
		s.check(t.send(s.Context(), postgres.Message{To: "a", OrderKey: "k"}))
		s.check(t.send(s.Context(), postgres.Message{To: "b.>", Delay: 1500 * time.Millisecond,
			TTL: 400 * 24 * time.Hour, Priority: client.PriorityHigh}))
		s.check(t.commit())
		got := s.query(`SELECT string_agg(concat_ws(' ', destination, order_key, content_type, headers, delay, ttl,
			priority), ', ' ORDER BY id) FROM sealmq.outbox`)
		if got != "a k normal, b.> 00:00:01.5 9600:00:00 high" {
			s.Errorf("the rows are %s", got)
		}
	})
}

func TestSendNamesWhatIsWrong(t *testing.T) {
	withDrivers(t, func(s site) {
		for cause, c := range map[string]struct {
			m      postgres.Message
			option postgres.Option
			code   client.Code
		}{
			"destination must be": {postgres.Message{To: "Orders"}, nil, client.CodeBadRequest},
			"TTL must be":         {postgres.Message{To: "a", TTL: time.Second}, nil, client.CodeBadRequest},
			"priority must be":    {postgres.Message{To: "a", Priority: 99}, nil, client.CodeBadRequest},
			"must be UTF-8": {
				postgres.Message{To: "a", Headers: client.Headers{"h": "\xff"}}, nil, client.CodeBadRequest,
			},
			"init --schema other": {postgres.Message{To: "a"}, postgres.Schema("other"), client.CodeConfig},
			"isolation level":     {postgres.Message{To: "a"}, postgres.Isolation(6), client.CodeConfig},
		} {
			t := s.begin()
			c.m.Body = []byte("secret")
			err := t.send(s.Context(), c.m, c.option)
			if !errors.Is(err, c.code) || !strings.Contains(err.Error(), cause) ||
				strings.Contains(err.Error(), "secret") {
				s.Errorf("%s: %v", cause, err)
			}
			t.commit()
		}
		s.wantCounts("0 0 0")
	})
}

func TestSendWorksWithTablesOfVersion1(t *testing.T) {
	tables, _, _ := strings.Cut(string(must(os.ReadFile("../testdata/0.7.0.sql"))), "\nGRANT")
	withDrivers(t, func(s site) {
		s.query("DROP SCHEMA sealmq CASCADE;" + tables)
		t := s.begin()
		s.check(t.send(s.Context(), postgres.Message{To: "a"}))
		s.check(t.commit())
		s.wantCounts("0 0 1")
	})
}

func TestServerLogsNoContentOfFailedSends(t *testing.T) {
	const secret = "confidential"
	withDrivers(t, func(s site) {
		m := postgres.Message{To: "a", Body: []byte(secret), Headers: client.Headers{"note": secret}}
		for logged, statement := range map[string]string{
			`"sealmq.outbox" does not exist`: "ALTER TABLE sealmq.outbox RENAME TO absent",
			"permission denied":              "SET LOCAL ROLE pg_monitor",
			"read-only transaction":          "SET TRANSACTION READ ONLY",
			"transaction is aborted":         "SELECT 1/0",
			"duplicate key": `INSERT INTO sealmq.outbox (id, destination, body) OVERRIDING SYSTEM VALUE
				SELECT nextval('sealmq.outbox_id_seq') + 1, 'a', ''`,
		} {
			t := s.begin()
			t.exec(statement)
			err := t.send(s.Context(), m)
			s.check(t.rollBack())
			log := server.Server(s).ReadLog(s)
			if err == nil || !strings.Contains(log, logged) {
				s.Fatalf("after %s: %v", statement, err)
			}
			if told := log + err.Error(); strings.Contains(told, secret) ||
				strings.Contains(told, hex.EncodeToString([]byte(secret))) {
				s.Fatalf("after %s, the log or the error has the content", statement)
			}
		}
	})
}
