package callstest

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/client/handlertest"
	"github.com/sealmq/sealmq/client/postgres"
	"github.com/sealmq/sealmq/outbox"
)

func newMessage(id byte) *client.Message {
	return &client.Message{Mailbox: "orders", Sender: "shop", ID: [16]byte{id}}
}

// charge is a handler that writes a row, and sends onward.
func charge(t tx) error {
	return errors.Join(t.exec("INSERT INTO charges VALUES ('x')"),
		t.send(context.Background(), postgres.Message{To: "invoices"}))
}

// deliver runs a handler as a worker would, and returns the verdict.
func (s site) deliver(id byte, handle func(tx, *client.Message) error, opts ...postgres.Option) handlertest.Result {
	return handlertest.Handle(s.Context(), func(ctx context.Context, m *client.Message) error {
		return s.handleOnce(ctx, m, func(t tx) error { return handle(t, m) }, opts...)
	}, newMessage(id))
}

func (s site) wantVerdict(id byte, want client.Verdict) handlertest.Result {
	s.Helper()
	r := s.deliver(id, func(t tx, _ *client.Message) error { return charge(t) })
	if r.Verdict != want {
		s.Errorf("the verdict is %+v, want %s", r, want)
	}
	return r
}

func TestMessageTakesEffectOnce(t *testing.T) {
	withDrivers(t, func(s site) {
		for _, id := range []byte{1, 1, 2, 1} {
			s.wantVerdict(id, client.VerdictDone)
		}
		s.wantCounts("2 2 2")
		if key := s.query("SELECT min(key) FROM sealmq.inbox"); key != newMessage(1).InboxKey() {
			s.Errorf("the key is %q", key)
		}
	})
}

// receiveUnderOneKey returns messages that a sender has sent with one idempotency key, each after the window.
func receiveUnderOneKey(t *testing.T, bodies ...string) (all []*client.Message) {
	ctx, cluster := t.Context(), clienttest.Start(t)
	billing := cluster.Client("billing")
	must(billing.CreateMailbox(ctx, "orders"))
	for _, body := range bodies {
		must(billing.Send(ctx, "orders", []byte(body), client.Key("order-17")))
		cluster.Advance(time.Hour)
	}
	for len(all) < len(bodies) {
		all = append(all, must(billing.Receive(ctx, "orders", client.Wait(time.Minute)))...)
	}
	return all
}

func TestAnotherBodyUnderAKnownKeyIsADeadLetter(t *testing.T) {
	received := receiveUnderOneKey(t, "paid", "paid", "refunded")
	paid, repeat, refund := received[0], received[1], received[2]
	untagged := &client.Message{Mailbox: paid.Mailbox, Sender: paid.Sender, ID: paid.ID}
	withDrivers(t, func(s site) {
		want := func(m *client.Message, verdict client.Verdict) {
			s.Helper()
			err := s.handleOnce(s.Context(), m, charge)
			if client.VerdictOf(err) != verdict || err != nil && !errors.Is(err, client.CodeIDConflict) {
				s.Errorf("%q: %v, want %s", m.Body, err, verdict)
			}
		}
		// The refund's claim may wait for the commit of the payment, whose rows its snapshot then lacks.
		result := make(chan error)
		s.check(s.handleOnce(s.Context(), paid, func(t tx) error {
			go func() { result <- s.handleOnce(s.Context(), refund, charge) }()
			time.Sleep(50 * time.Millisecond)
			return charge(t)
		}))
		if v := client.VerdictOf(<-result); v != client.VerdictNeverAgain && v != client.VerdictNotNow {
			s.Errorf("a refund that overlaps the payment is %s", v)
		}
		want(refund, client.VerdictNeverAgain)
		want(repeat, client.VerdictDone)
		want(untagged, client.VerdictDone)
		s.wantCounts("2 1 1")

		// A deletion has left the tag behind, and the key is then recorded as by release 0.7.0.
		s.query("DELETE FROM sealmq.inbox WHERE key = '" + paid.InboxKey() + "'")
		want(untagged, client.VerdictDone)
		want(refund, client.VerdictDone)
		s.wantCounts("2 2 2")
	})
}

func TestUnfinishedWorkIsNeitherRecordedNorAcknowledged(t *testing.T) {
	withDrivers(t, func(s site) {
		for name, end := range map[string]func(tx, *client.Message) error{
			"an error":                  func(tx, *client.Message) error { return errors.New("failed") },
			"NotNow":                    func(tx, *client.Message) error { return client.NotNow(time.Second) },
			"a nack":                    func(_ tx, m *client.Message) error { return m.Nack(s.Context()) },
			"an error that was ignored": func(t tx, _ *client.Message) error { t.exec("SELECT 1/0"); return nil },
			"a rollback":                func(t tx, _ *client.Message) error { return t.rollBack() },
			"a commit":                  func(t tx, _ *client.Message) error { return t.commit() },
			"a commit that was ignored": func(t tx, _ *client.Message) error { t.commit(); return nil },
			"a COMMIT":                  func(t tx, _ *client.Message) error { t.exec("COMMIT"); return nil },
			"a new transaction":         func(t tx, _ *client.Message) error { return t.exec("ROLLBACK AND CHAIN") },
			"a lost connection": func(t tx, _ *client.Message) error {
				t.exec("SELECT pg_terminate_backend(pg_backend_pid())")
				return nil
			},
		} {
			r := s.deliver(1, func(t tx, m *client.Message) error {
				s.check(charge(t))
				return end(t, m)
			})
			if r.Verdict == client.VerdictDone {
				s.Errorf("%s is acknowledged", name)
			} else if strings.HasPrefix(name, "a commit") && !strings.Contains(r.Err.Error(), "leave the commit") {
				s.Errorf("%s: %v", name, r.Err)
			} else if name == "a lost connection" && r.Verdict != client.VerdictFailed {
				s.Errorf("%s within the handler: %+v", name, r)
			}
			s.wantCounts("0 0 0")
		}
		func() {
			defer func() { recover() }()
			s.deliver(1, func(tx, *client.Message) error { panic("failed") })
		}()
		s.wantVerdict(1, client.VerdictDone)
		s.wantCounts("1 1 1")
	})
}

func (s site) wantPostponement(r handlertest.Result, cause string) {
	s.Helper()
	if r.Verdict != client.VerdictNotNow || r.Delay != 10*time.Second || !strings.Contains(r.Err.Error(), cause) {
		s.Errorf("the result is %+v, want a postponement for %q", r, cause)
	}
}

func TestOutageOfTheDatabasePostpones(t *testing.T) {
	t.Parallel()
	for _, open := range []func(testing.TB, string) driver{openSQL, openPgx} {
		url := server.Server(t).CreateDatabase(t)
		createTables(t, url, "sealmq")
		s := site{T: t, url: url}
		s.query("CREATE TABLE charges (id text)")
		absent := strings.Replace(url, "/"+s.query("SELECT current_database()")+"?", "/absent?", 1)
		for cause, address := range map[string]string{
			"3D000": absent, "read-only": url + "&default_transaction_read_only=on",
		} {
			s.driver = open(t, address)
			s.wantPostponement(s.wantVerdict(1, client.VerdictNotNow), cause)
		}
		s.wantCounts("0 0 0")
	}
}

func TestOnlyTheJobsOwnDelayCountsAgainstItsTimeLimit(t *testing.T) {
	t.Parallel()
	url := server.Server(t).CreateDatabase(t)
	createTables(t, url, "sealmq")
	s := site{t, openPgx(t, url+"&pool_max_conns=1"), url}
	defer s.begin().rollBack()
	deliverWithin := func(limit time.Duration) handlertest.Result {
		return handlertest.Handle(t.Context(), func(ctx context.Context, m *client.Message) error {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			return s.handleOnce(ctx, m, charge)
		}, newMessage(1))
	}
	s.wantPostponement(deliverWithin(time.Second), "deadline exceeded")
	if r := deliverWithin(0); r.Verdict != client.VerdictFailed {
		t.Errorf("a job that was overdue before the call: %+v", r)
	}
}

// holdKey starts a handler that has recorded a message, and then waits until release is called.
func (s site) holdKey(ctx context.Context, id byte) (release func() error) {
	holds, released, result := make(chan struct{}), make(chan struct{}), make(chan error)
	go func() {
		result <- s.handleOnce(ctx, newMessage(id), func(t tx) error {
			err := charge(t)
			close(holds)
			<-released
			return err
		})
	}()
	select {
	case <-holds:
	case err := <-result:
		s.Fatal(err)
	}
	return func() error {
		close(released)
		return <-result
	}
}

func TestLockedKeyPostponesOnlyItsMessage(t *testing.T) {
	for _, level := range []string{"read committed", "repeatable read", "serializable"} {
		t.Run(level, func(t *testing.T) {
			withDrivers(t, func(s site) {
				release := s.holdKey(s.Context(), 1)
				r := s.wantVerdict(1, client.VerdictNotNow)
				if r.Delay < 10*time.Second || r.Err == nil || !strings.Contains(r.Err.Error(), "locked") {
					s.Errorf("the result is %+v", r)
				}
				s.wantVerdict(2, client.VerdictDone)
				s.check(release())
				s.wantVerdict(1, client.VerdictDone)
				s.wantCounts("2 2 2")
			}, "default_transaction_isolation = '"+level+"'")
		})
	}
}

func TestWorkerLogsALockedKeyAndCountsNoFailure(t *testing.T) {
	withDrivers(t, func(s site) {
		ctx, stop := context.WithCancel(s.Context())
		defer stop()
		var log strings.Builder
		cluster := clienttest.Start(s)
		o := cluster.Identity("billing")
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		billing := cluster.Connect(o)
		must(billing.CreateMailbox(ctx, "orders", client.With(client.FailuresSetting(1))))
		must(billing.Send(ctx, "orders", nil))
		s.check(billing.Work(ctx, "orders", func(ctx context.Context, m *client.Message) (err error) {
			defer stop()
			s.handleOnce(ctx, m, func(tx) error {
				err = s.handleOnce(ctx, m, charge)
				return err
			})
			return err
		}))
		box := must(billing.ShowMailbox(s.Context(), "orders"))
		billing.Close()
		if box.Parked != 1 || !strings.Contains(log.String(), `msg="a job was postponed, because another`) {
			s.Errorf("%d messages are delayed, and the log has: %s", box.Parked, &log)
		}
	})
}

// The snapshot of the second transaction is older than the commit of the first.
func TestDuplicateThatOverlapsIsNoFailure(t *testing.T) {
	withDrivers(t, func(s site) {
		for id := byte(1); id <= 20; id++ {
			release, result := s.holdKey(s.Context(), id), make(chan handlertest.Result)
			go func() { result <- s.deliver(id, func(t tx, _ *client.Message) error { return charge(t) }) }()
			time.Sleep(time.Duration(id) * 3 * time.Millisecond)
			s.check(release())
			if r := <-result; r.Verdict == client.VerdictFailed {
				s.Errorf("the result is %+v", r)
			}
		}
		s.wantCounts("20 20 20")
	}, "default_transaction_isolation = 'repeatable read'")
}

func (s site) readSettings(ctx context.Context, id byte, opts ...postgres.Option) (settings string) {
	s.check(s.handleOnce(ctx, newMessage(id), func(t tx) (err error) {
		settings, err = t.read(settingsSQL)
		return err
	}, opts...))
	return settings
}

const settingsSQL = `SELECT concat_ws(' ', current_setting('lock_timeout'),
	current_setting('idle_in_transaction_session_timeout'), current_setting('transaction_isolation'))`

func TestHandlerKeepsTheSettingsOfItsConnection(t *testing.T) {
	withDrivers(t, func(s site) {
		long, cancelLong := context.WithTimeout(s.Context(), 1000*time.Hour)
		defer cancelLong()
		short, cancelShort := context.WithTimeout(s.Context(), time.Minute)
		defer cancelShort()
		if got := s.readSettings(short, 1); !strings.HasPrefix(got, "7s 6") && !strings.HasPrefix(got, "7s 5") {
			s.Errorf("with a limit of a minute: %s", got)
		}
		for id, ctx := range []context.Context{s.Context(), long} {
			if got := s.readSettings(ctx, byte(2+id)); got != "7s 10min read committed" {
				s.Errorf("without a shorter limit: %s", got)
			}
		}
		if got := s.readSettings(long, 4, postgres.Isolation(sql.LevelSerializable)); got != "7s 10min serializable" {
			s.Errorf("with an isolation level: %s", got)
		}
	}, "lock_timeout = '7s'", "idle_in_transaction_session_timeout = '10min'")
}

// pgx does nothing when a context ends between two statements, so the server sees what a lost machine leaves behind.
func TestDatabaseFreesTheKeyOfAWorkerThatIsGone(t *testing.T) {
	withDrivers(t, func(s site) {
		ctx, cancel := context.WithTimeout(s.Context(), 3*time.Second)
		defer cancel()
		release := s.holdKey(ctx, 1)
		for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			r := s.deliver(1, func(t tx, _ *client.Message) error { return charge(t) })
			if r.Verdict == client.VerdictDone {
				break
			} else if r.Verdict != client.VerdictNotNow || time.Since(began) > time.Minute {
				s.Errorf("the result is %+v", r)
				break
			}
		}
		if release() == nil {
			s.Error("the overdue handler has committed")
		}
		s.wantCounts("1 1 1")
	})
}

func TestHandleOnceNamesWhatIsWrong(t *testing.T) {
	withDrivers(t, func(s site) {
		for cause, option := range map[string]postgres.Option{
			"sealmq outbox init --schema 'My box'": postgres.Schema("My box"),
			"isolation level":                      postgres.Isolation(sql.LevelSnapshot),
		} {
			r := s.deliver(1, func(t tx, _ *client.Message) error { return charge(t) }, option)
			if r.Verdict != client.VerdictFailed || !strings.Contains(r.Err.Error(), cause) {
				s.Errorf("%s: %+v", cause, r)
			}
		}
		s.wantCounts("0 0 0")
	})
}

func TestCallsNeedOnlyTheGrantsOfAnApplication(t *testing.T) {
	t.Parallel()
	url := server.Server(t).CreateDatabase(t)
	db, s := createTables(t, url, "sealmq"), site{T: t, url: url}
	s.query("CREATE ROLE calls_app; CREATE TABLE charges (id text); GRANT INSERT ON charges TO calls_app")
	s.driver = openPgx(t, url+"&role=calls_app")
	if r := s.wantVerdict(1, client.VerdictFailed); !strings.Contains(r.Err.Error(), "--app-role") {
		t.Errorf("without the grants: %v", r.Err)
	}
	must(db.Init(t.Context(), outbox.Roles{Application: "calls_app"}))
	s.wantVerdict(1, client.VerdictDone)
	s.wantCounts("1 1 1")
}
