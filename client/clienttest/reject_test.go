package clienttest_test

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func TestRejectWaitsForTheBackoff(t *testing.T) {
	withLatency(t, 1, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx, fail := t.Context(), client.Fail(0)
		b := newBox(t, cluster, "rejects", client.FirstBackOffSetting(time.Minute), client.MaxBackOffSetting(time.Hour))
		b.send()
		// This client has never used the mailbox, like a command that gets a handle.
		stranger := cluster.Connect(cluster.Identity(b.owner.Principal()))
		for i, step := range []struct {
			reject func(*client.Message) error
			want   time.Duration
		}{
			{func(m *client.Message) error { return m.Nack(ctx, fail) }, time.Minute},
			{func(m *client.Message) error { return stranger.Handles(m.Handle()).Nack(ctx, fail)[0] }, 2 * time.Minute},
			{func(m *client.Message) error {
				return sure(b.owner.Resume(ctx, b.name, m.Handle())).Nack(ctx, fail)
			}, 4 * time.Minute},
			{func(m *client.Message) error { return m.Nack(ctx, fail, client.Delay(0)) }, 0},
			{func(m *client.Message) error {
				return b.owner.Handles(m.Handle()).Nack(ctx, client.Delay(0), fail)[0]
			}, 0},
		} {
			noError(t, step.reject(sure(b.owner.Receive(ctx, b.name))[0]))
			rejected := time.Now()
			m := sure(b.owner.Receive(ctx, b.name, client.Wait(time.Hour)))[0]
			if took := time.Since(rejected); took < step.want*3/4-time.Second || took > step.want+2*time.Second {
				t.Errorf("step %d: the message has waited for %v, want about %v", i, took, step.want)
			}
			if m.Failures != i+1 {
				t.Errorf("step %d: %d failures", i, m.Failures)
			}
			noError(t, m.Nack(ctx, client.Release()))
		}
	})
}
