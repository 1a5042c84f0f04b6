package outbox

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestSkippedSubscriberIsSeenOrWaitedFor(t *testing.T) {
	s, ctx := newSite(t, "t.titled"), t.Context()
	AddGrant(ctx, s.Admin, "stranger", "manage", "t.>").In(t)
	stranger := s.Connect("stranger", pki.Service)
	Try(stranger.CreateMailbox(ctx, "t.untitled")).In(t)
	s.insert("t.>", "a1 a2")
	s.startRelay()
	s.expect("t.titled", "a1 a2")
	if skip := s.status().Skipped["t.untitled"]; skip.Topic != "t.>" || !strings.Contains(skip.Cause, "title") {
		t.Errorf("the skip is %+v", skip)
	}
	Eventually(t, "the metric", func() bool {
		return strings.Contains(fetch(s.relay.Relay, "/metrics").Body.String(), "outbox_skipped_copies_total 2\n")
	})
	s.awaitBacklog("")
	s.relay.stop()

	s.exec(`UPDATE {schema}.outbox_state
		SET history = jsonb_set(history, '{skipped,t.untitled,until}', to_jsonb(now() - $1::interval * 2))`,
		DefaultKeep)
	s.insert("t.>", "a3")
	relay := startRelay(t, s.Database, s.connectSender(), slog.New(slog.DiscardHandler),
		func(r *Relay) { r.RequireAll = true })
	s.awaitBacklog("t.> 1 waiting 0 held subscriber_skipped")
	if detail := s.status().Destinations[0].Problems[0].Detail; !strings.Contains(detail, "t.untitled") ||
		fetch(relay.Relay, "/readyz").Code != http.StatusOK {
		t.Errorf("the relay is not ready, or the detail is %q", detail)
	}
	Check(t, stranger.DeleteMailbox(ctx, "t.untitled"))
	s.expect("t.titled", "a3")
	Eventually(t, "the end of the warning", func() bool { return len(s.status().Skipped) == 0 })
}
