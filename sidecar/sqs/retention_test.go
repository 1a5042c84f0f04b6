package sqs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar"
)

func TestLongerRetentionSavesWaitingMessages(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("jobs", "MessageRetentionPeriod", "60")
		w.send("jobs", "expired")
		time.Sleep(2 * time.Minute)
		w.send("jobs", "a")
		w.expect("a", "jobs")
		w.send("jobs", "b", "DelaySeconds", 30)
		w.post("shop", "jobs", "brief", client.TTL(2*time.Minute)) // The rows do not record this TTL.
		w.set("jobs", "MessageRetentionPeriod", "1209600")
		w.set("jobs", "MessageRetentionPeriod", "60")
		time.Sleep(4 * time.Minute)
		if got := bodies(w.receive("jobs", "MaxNumberOfMessages", 10)); got != "a b" && got != "b a" {
			t.Errorf("received %q", got)
		}
		w.holds("jobs", 2)
	})
}

func TestHTTPProlongsOnlyOnRequest(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("jobs", "MessageRetentionPeriod", "60")
		w.send("jobs", "a")
		put := func(document, want string) {
			_, got := w.Do("PUT", "/v1/mailboxes/jobs", strings.NewReader(document), "Content-Type", "application/json")
			if !strings.Contains(string(got), want) {
				t.Errorf("%s: got %s, want %s", document, got, want)
			}
		}
		put(`{"settings":{"ttl":"1h"}}`, `"expire_earlier":1`)
		w.set("jobs", "MessageRetentionPeriod", "1800") // A shorter period changes no message.
		put(`{"prolong":true}`, `"prolonged":1`)
	})
}

func TestOptionsRemoveExpiredMessages(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("shop", func(c *sidecar.Config) { c.SQSDeleteExpired, c.SQSPurgeSparesDead = true, true })
		w.create("kept", "MessageRetentionPeriod", "60")
		s.create("brief", "MessageRetentionPeriod", "60")
		for _, queue := range []string{"kept", "brief"} {
			w.send(queue, "a")
			w.expect("a", queue, "VisibilityTimeout", 130)
		}
		time.Sleep(5 * time.Minute)
		readable := func(queue string, want bool) {
			t.Helper()
			_, got := w.Do("GET", "/v1/mailboxes/"+queue+"/messages", nil)
			if strings.Contains(string(got), `"state":"dead"`) != want {
				t.Errorf("%s has %s", queue, got)
			}
		}
		readable("brief", false)
		s.ok("PurgeQueue", with("kept"))
		readable("kept", true)
		w.ok("PurgeQueue", with("kept"))
		readable("kept", false)
	})
}
