package clienttest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
)

const day = 24 * time.Hour

func TestAdvance(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	cluster.Advance(50 * day) // so that whatever goes by the machine's clock is wrong from the start

	t.Run("lease", func(t *testing.T) {
		b := newBox(t, cluster, "lease")
		before := cluster.Now().Add(-time.Second)
		b.send()
		m := b.receive(1, client.Lease(time.Hour))[0]
		for _, at := range []time.Time{m.SentAt, m.StoredAt, m.LeaseEnds().Add(-30 * time.Minute)} {
			if at.Before(before) || at.After(before.Add(time.Hour)) {
				t.Errorf("%v is not in the hour after %v", at, before)
			}
		}
		cluster.Advance(30 * time.Minute)
		b.receive(0)
		cluster.Advance(30 * time.Minute)
		if again := b.receive(1)[0]; again.Attempt != 2 {
			t.Errorf("attempt %d", again.Attempt)
		}
		wantCode(t, m.Extend(t.Context(), 0), client.CodeLeaseLost)
	})
	t.Run("lease of a handler", func(t *testing.T) {
		b, running := newBox(t, cluster, "handler"), make(chan context.Context)
		b.subscribe(func(ctx context.Context, m *client.Message) error {
			if m.Attempt == 1 {
				running <- ctx
				<-ctx.Done()
			}
			return ctx.Err()
		}, client.Lease(time.Hour))
		b.send()
		handling := <-running
		for range 3 {
			cluster.Advance(40 * time.Minute)
		}
		if m, err := b.owner.ShowMailbox(t.Context(), b.name); handling.Err() != nil || m.Leased != 1 {
			t.Fatalf("the lease was not extended: %+v, %v", m, err)
		}
		if _, err := b.owner.SetMailbox(t.Context(), b.name, client.PauseSetting(false, true)); err != nil {
			t.Fatal(err)
		}
		cluster.Advance(2 * time.Hour)
		<-handling.Done()
	})
	t.Run("delay", func(t *testing.T) {
		b := newBox(t, cluster, "delay")
		b.send(client.After(3 * day))
		b.send(client.At(cluster.Now().Add(3 * day)))
		cluster.Advance(2 * day)
		b.receive(0)
		cluster.Advance(day)
		b.receive(2)
	})
	t.Run("back-off", func(t *testing.T) {
		settings := append(client.BackOffSetting(time.Hour, time.Hour), client.FailuresSetting(3))
		b := newBox(t, cluster, "back-off", settings...)
		var attempts atomic.Int32
		b.subscribe(func(context.Context, *client.Message) error {
			attempts.Add(1)
			return errors.New("no")
		})
		b.send()
		for i := range int32(3) {
			if cluster.WaitIdle(b.name); attempts.Load() != i+1 {
				t.Fatalf("%d attempts after %d hours", attempts.Load(), i)
			}
			cluster.Advance(time.Hour)
		}
		if m := cluster.WaitIdle(b.name); m.Dead != 1 {
			t.Errorf("%+v", m)
		}
	})
	t.Run("expiry", func(t *testing.T) {
		b := newBox(t, cluster, "expiry")
		b.send(client.TTL(time.Hour))
		b.send()
		cluster.Advance(62 * time.Minute)
		b.receive(1)
		cluster.Advance(15 * day)
		if m, err := b.owner.ShowMailbox(t.Context(), b.name); m.Expired != 1 || m.Dead != 1 { // one was delivered
			t.Errorf("%+v, %v", m, err)
		}
	})
	t.Run("window", func(t *testing.T) {
		b := newBox(t, cluster, "window", client.DedupWindowSetting(day))
		b.send(client.Key("17"))
		if cluster.Advance(23 * time.Hour); !b.send(client.Key("17")).Duplicate {
			t.Error("stored twice within the window")
		}
		if cluster.Advance(2 * day); b.send(client.Key("17")).Duplicate {
			t.Error("remembered after the window")
		}
	})
	t.Run("rate", func(t *testing.T) {
		b := newBox(t, cluster, "rate")
		limits := admin.GrantLimits{Messages: admin.Rate{Count: 1, PerSeconds: 86400}}
		grant := admin.GrantSpec{Subject: "shop", Actions: "send", Resource: b.name, Limits: &limits}
		if _, _, err := admin.New(cluster.Admin()).EnsureGrant(t.Context(), grant); err != nil {
			t.Fatal(err)
		}
		b.send()
		cluster.Advance(day)
		b.send()
	})
	t.Run("epochs", func(t *testing.T) {
		// The client that creates the mailboxes would renew their keys.
		creator, boxes := cluster.Connect(cluster.Identity("billing")), map[string]box{}
		for _, name := range []string{"away", "running", "matched.one"} {
			_, err := creator.CreateMailbox(t.Context(), name, client.With(client.KeysLastSetting(false)))
			if err != nil {
				t.Fatal(err)
			}
			boxes[name] = box{t, name, cluster.Client("shop"), cluster.Client("billing")}
		}
		creator.Close()
		away, running, matched := boxes["away"], boxes["running"], boxes["matched.one"]
		for _, b := range []box{running, {t: t, name: "matched.>", owner: matched.owner}} {
			b.subscribe(func(context.Context, *client.Message) error { return nil })
		}
		away.send()
		versions := map[box]uint64{running: 0, matched: 0}
		for _, d := range []time.Duration{0, 8 * day, 8 * day, 40 * day} {
			cluster.Advance(d)
			for b, version := range versions {
				b.send()
				m := cluster.WaitIdle(b.name)
				if m.RecordVersion <= version || m.Dead+m.Parked > 0 {
					t.Fatalf("%v after version %d: %+v", d, version, m)
				}
				versions[b] = m.RecordVersion
			}
		}
		wantCode(t, away.try(), client.CodeNoKey)
		away.receive(0)
		away.send()
		away.receive(1)
	})
	t.Run("large and shared bodies", func(t *testing.T) {
		opens := client.OpensSetting(client.OpensAll)
		a, b := newBox(t, cluster, "a", opens), newBox(t, cluster, "b", opens)
		body, later := make([]byte, 1<<20+1), client.After(2*day)
		lost := clienttest.Fault{On: clienttest.Send, LoseAnswer: true, Times: 1}
		end := cluster.Inject(lost)
		if r, err := a.sender.Fanout(t.Context(), []string{"a", "b"}, body[:64<<10]); !r[0].Shared || end() != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		if err := b.receive(1)[0].Ack(t.Context()); err != nil {
			t.Fatal(err)
		}
		end = cluster.Inject(lost)
		if _, err := b.sender.SendReader(t.Context(), "b", bytes.NewReader(body), later); err != nil || end() != 1 {
			t.Fatal(err)
		}
		cluster.Advance(2 * day)
		opened := b.receive(1, client.Large())[0].Open(t.Context())
		defer opened.Close()
		if n, err := io.Copy(io.Discard, opened); err != nil || n != int64(len(body)) {
			t.Errorf("%d bytes, %v", n, err)
		}
	})
	t.Run("a client of the program's own, over a restart", func(t *testing.T) {
		b := newBox(t, cluster, "own")
		var err error
		if b.sender, err = client.Connect(t.Context(), client.FromContext(cluster.ContextOf("cron"))); err != nil {
			t.Fatal(err)
		}
		defer b.sender.Close()
		b.send(client.After(day))
		cluster.Kill()
		cluster.Advance(day)
		cluster.Revive()
		if m := b.receive(1)[0]; m.Sender != "cron" {
			t.Errorf("from %s", m.Sender)
		}
	})
}
