package outbox

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

var postgres pgtest.Shared

func TestMain(m *testing.M) {
	code := m.Run()
	postgres.Close()
	os.Exit(code)
}

// testSchema needs quoting in every way.
const testSchema = `Out "box" $1; {schema}`

// tables is an outbox in a database of its own.
type tables struct {
	*Database
	tb  testing.TB
	url string
}

func newTables(tb testing.TB, server *pgtest.Server) *tables {
	o := &tables{tb: tb, url: server.CreateDatabase(tb)}
	o.Database = openDatabase(tb, o.url)
	if _, err := o.Init(tb.Context(), Roles{}); err != nil {
		tb.Fatal(err)
	}
	return o
}

func openDatabase(tb testing.TB, url string) *Database {
	db, err := Open(url, testSchema)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(db.Close)
	return db
}

func (o *tables) exec(sql string, args ...any) {
	o.tb.Helper()
	if _, err := o.pool.Exec(o.tb.Context(), qualify(sql, o.schema), args...); err != nil {
		o.tb.Fatal(err)
	}
}

func (o *tables) count(from string) (n int) {
	o.tb.Helper()
	if err := o.pool.QueryRow(o.tb.Context(), qualify("SELECT count(*) FROM "+from, o.schema)).Scan(&n); err != nil {
		o.tb.Fatal(err)
	}
	return n
}

const insertSQL = `INSERT INTO {schema}.outbox (destination, body, order_key)
	VALUES ($1, $2, nullif(substring($3 FROM '^[a-z]*'), ''))`

// insert commits a row for each word. The letters at the start of a word are its ordering key.
func (o *tables) insert(destination, words string) {
	o.tb.Helper()
	for word := range strings.FieldsSeq(words) {
		o.exec(insertSQL, destination, []byte(word), word)
	}
}

func (o *tables) status() Status {
	o.tb.Helper()
	s, err := o.ReadStatus(o.tb.Context())
	if err != nil {
		o.tb.Fatal(err)
	}
	return s
}

// awaitBacklog waits until the destinations are as described, as in "box 2 waiting 1 held too_large".
func (o *tables) awaitBacklog(want string) {
	o.tb.Helper()
	var got []string
	if !harness.Poll(func() bool {
		got = nil
		for _, to := range o.status().Destinations {
			got = append(got, fmt.Sprint(to.Name, " ", to.Waiting, " waiting ", to.Held, " held"))
			for _, p := range to.Problems {
				got = append(got, p.Code)
			}
		}
		return strings.Join(got, " ") == want
	}) {
		o.tb.Fatalf("the backlog is %q, not %q: %+v", got, want, o.status())
	}
}

// ageSentRows makes the sent rows older.
func (o *tables) ageSentRows(by time.Duration) {
	o.tb.Helper()
	o.exec(`UPDATE {schema}.outbox_sent SET sent_at = sent_at - $1::interval`, by)
}

// A running relay has the log of its test, until stop or the end of the test.
type running struct {
	*Relay
	stop func()
}

func startRelay(tb testing.TB, db *Database, c *client.Client, log *slog.Logger, changes ...func(*Relay)) running {
	relay := NewRelay(db, c, Config{Keep: DefaultKeep, Lease: 3 * time.Second, Log: log})
	for _, change := range changes {
		change(relay)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		if err := relay.Run(ctx); err != nil {
			tb.Error(err)
		}
	})
	stop := func() {
		cancel()
		done.Wait()
	}
	tb.Cleanup(stop)
	return running{relay, stop}
}

// A site is a cluster with a receiver that owns all mailboxes, and the outbox of a sender.
type site struct {
	*fixture.Site
	*tables
	relay running
}

func newSite(t *testing.T, mailboxes ...string) *site {
	t.Parallel()
	s := &site{tables: newTables(t, postgres.Server(t)), Site: fixture.NewSite(t, 1, 1)}
	s.Create(mailboxes...)
	s.ConnectSender().Close()
	return s
}

// connectSender returns a client of the sender that has no pins, as in a new container.
func (s *site) connectSender() *client.Client {
	s.ConnectSender().Close() // That writes the present addresses.
	o := client.FromContext(filepath.Join(s.IDs, "sender.toml"))
	o.Pins = client.NewPins()
	return harness.Connect(s.T, o)
}

func (s *site) startRelay() {
	s.relay = startRelay(s.T, s.Database, s.connectSender(), slog.New(slog.NewTextHandler(s.T.Output(), nil)))
}

// take receives and acknowledges a number of messages.
func (s *site) take(mailbox string, n int) (all []*client.Message) {
	s.T.Helper()
	ctx, stop := context.WithTimeout(s.T.Context(), time.Minute)
	defer stop()
	for len(all) < n {
		for _, m := range fixture.Try(s.Owner.Receive(ctx, mailbox, client.Max(1), client.Wait(time.Second))).In(s.T) {
			fixture.Check(s.T, m.Ack(ctx))
			all = append(all, m)
		}
	}
	return all
}

// expect takes the messages with these bodies in this order, and checks that the mailbox has no other one.
func (s *site) expect(mailbox, words string) []*client.Message {
	s.T.Helper()
	all := s.take(mailbox, len(strings.Fields(words)))
	var got []string
	for _, m := range all {
		got = append(got, string(m.Body))
	}
	left := fixture.Try(s.Owner.ShowMailbox(s.T.Context(), mailbox)).In(s.T).Ready
	if strings.Join(got, " ") != words || left != 0 {
		s.T.Fatalf("%s has %q and %d more, not %q", mailbox, got, left, words)
	}
	return all
}
