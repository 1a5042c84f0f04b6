package outbox

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
)

// newUntitledSite returns a site whose relay has made two copies for t.untitled, and that mailbox's owner.
func newUntitledSite(t *testing.T) (*site, *client.Client) {
	s := newSite(t, "t.titled")
	AddGrant(t.Context(), s.Admin, "stranger", "manage", "t.>").In(t)
	stranger := s.Connect("stranger", pki.Service)
	Try(stranger.CreateMailbox(t.Context(), "t.untitled")).In(t)
	s.insert("t.>", "secret1 secret2")
	s.startRelay()
	s.expect("t.titled", "secret1 secret2")
	s.awaitBacklog("t.untitled 2 waiting 0 held no_title")
	return s, stranger
}

func TestCopyWaitsEncryptedForItsOwnersTitle(t *testing.T) {
	s, stranger := newUntitledSite(t)
	s.checkDump("secret1")
	if status := s.status(); status.Untitled != 2 {
		t.Errorf("%+v", status)
	}
	s.relay.stop()
	Check(t, harness.Grant(t.Context(), s.Admin, s.Dir, "stranger", "manage", "t.>"))
	s.insert("t.>", "secret3")
	s.startRelay()
	s.Owner = stranger
	s.expect("t.untitled", "secret1 secret2 secret3")
	s.awaitBacklog("")
}

func TestWaitingCopyGoesOnlyToTheOwnerFirstSeen(t *testing.T) {
	s, stranger := newUntitledSite(t)
	s.relay.stop()
	if s.count(`{schema}.outbox WHERE owner = 'stranger'`) != 2 {
		t.Fatal("the owner is not on record")
	}
	// Only a node could show one mailbox under two names.
	s.exec(`UPDATE {schema}.outbox SET owner = 'first'`)
	Check(t, harness.Grant(t.Context(), s.Admin, s.Dir, "stranger", "manage", "t.>"))
	s.startRelay()
	s.awaitBacklog("t.untitled 2 waiting 0 held other_owner no_title")
	s.Owner = stranger
	s.expect("t.untitled", "")
	Try(s.Retry(t.Context(), Selection{Destination: "t.untitled"}, Consent{Owner: true})).In(t)
	s.expect("t.untitled", "secret1 secret2")
}

func TestWaitingCopyIsDroppedWithItsMailbox(t *testing.T) {
	for _, isReplaced := range []bool{false, true} {
		t.Run("", func(t *testing.T) {
			s, stranger := newUntitledSite(t)
			s.relay.stop()
			Check(t, stranger.DeleteMailbox(t.Context(), "t.untitled"))
			if isReplaced {
				s.Create("t.untitled")
			}
			s.startRelay()
			s.awaitBacklog("")
			if status := s.status(); len(status.Skipped) > 0 || s.count("{schema}.outbox_sent") != 2 {
				t.Errorf("a copy was sent, or the status is %+v", status)
			}
		})
	}
}

func TestCopyThatHasWaitedTooLongIsALoss(t *testing.T) {
	s, _ := newUntitledSite(t)
	s.relay.stop()
	s.exec(`UPDATE {schema}.outbox SET untitled_since = untitled_since - $1::interval WHERE id = 1`,
		DefaultKeep+time.Hour)
	s.startRelay()
	s.awaitBacklog("t.untitled 1 waiting 0 held no_title")
	if skip := s.status().Skipped["t.untitled"]; skip.Topic != "t.>" || !strings.Contains(skip.Cause, "stranger") ||
		!strings.Contains(fetch(s.relay.Relay, "/metrics").Body.String(), "outbox_unaccepted 1\n") {
		t.Errorf("the metric is wrong, or the loss is %+v", skip)
	}
	if loss := Try(s.AcceptLoss(t.Context())).In(t); loss == (Period{}) || len(s.status().Skipped) > 0 {
		t.Errorf("%+v is accepted", loss)
	}
}

func TestRequireAllLetsTheWholeTopicWait(t *testing.T) {
	s, stranger := newUntitledSite(t)
	Eventually(t, "the metric", func() bool {
		return strings.Contains(fetch(s.relay.Relay, "/metrics").Body.String(), "outbox_skipped_copies_total 2\n")
	})
	s.relay.stop()
	Try(s.Drop(t.Context(), Selection{Destination: "t.untitled"}, false)).In(t)
	s.insert("t.>", "a3")
	relay := startRelay(t, s.Database, s.connectSender(), slog.New(slog.DiscardHandler),
		func(r *Relay) { r.RequireAll = true })
	s.awaitBacklog("t.> 1 waiting 0 held subscriber_skipped")
	if detail := s.status().Destinations[0].Problems[0].Detail; !strings.Contains(detail, "t.untitled") ||
		fetch(relay.Relay, "/readyz").Code != http.StatusOK {
		t.Errorf("the relay is not ready, or the detail is %q", detail)
	}
	Check(t, stranger.DeleteMailbox(t.Context(), "t.untitled"))
	s.expect("t.titled", "a3")
}
