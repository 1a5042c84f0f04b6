package outbox

import (
	"slices"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
)

func TestExpiredRowsKeepNoContent(t *testing.T) {
	s := newSite(t, "box")
	const expired = `INSERT INTO {schema}.outbox
		(destination, body, headers, order_key, content_type, traceparent, tracestate, ttl, created_at, held)
		VALUES ($1, 'code', '{"a": "b"}', $2, 'text/plain', $3, 'a=b', '1m', now() - interval '1h', $4)`
	s.exec(`INSERT INTO {schema}.outbox (destination, body, order_key, held) VALUES ('box', '', 'behind', true)`)
	s.exec(expired, "box", "behind", traceparent, false)
	s.exec(expired, "box", "held", traceparent, true)
	s.exec(`INSERT INTO {schema}.outbox (destination, body) SELECT 'absent', '' FROM generate_series(1, 200)`)
	s.exec(expired, "absent", "stalled", traceparent, false)
	s.exec(`INSERT INTO {schema}.outbox_sent (sent_at, expired, destination, body, headers, id, token, created_at)
		VALUES (now(), true, 'box', 'of 0.6.0', '{"a": "b"}', -1, gen_random_uuid(), now())`)
	awaitEmptyRows := func(n int) {
		Eventually(t, "expired rows without content", func() bool {
			return n == s.count(`{schema}.outbox_sent WHERE expired AND body = ''
				AND num_nonnulls(headers, order_key, content_type, traceparent, tracestate) = 0`)
		})
	}
	s.startRelay()
	awaitEmptyRows(4)
	s.exec(expired, "box", "lane", traceparent, false)
	Eventually(t, "the lane's row", func() bool { return s.status().Expired == 5 })
	if s.count("{schema}.outbox_sent WHERE body <> ''") > 0 {
		t.Error("a lane keeps the body of an expired row")
	}
}

func TestSentRowGoesWhenItsTTLHasPassed(t *testing.T) {
	s := newSite(t, "box")
	s.exec(`INSERT INTO {schema}.outbox (destination, body, ttl)
		VALUES ('box', 'code', '10m'), ('box', 'link', '2h'), ('box', 'order', NULL)`)
	s.startRelay()
	s.awaitBacklog("")
	for _, left := range []int{2, 1} {
		s.relay.stop()
		s.exec(`UPDATE {schema}.outbox_sent
			SET sent_at = sent_at - interval '70m', created_at = created_at - interval '70m';
			UPDATE {schema}.outbox_state SET history = history || jsonb_build_object('scrubbed_until',
				coalesce((history ->> 'scrubbed_until')::timestamptz - interval '70m', '2000-01-01'))`)
		s.startRelay()
		Eventually(t, "the deletion", func() bool { return s.count("{schema}.outbox_sent") == left })
		Eventually(t, "the start of the next scan", func() bool {
			return s.count(`{schema}.outbox_state, {schema}.outbox_sent
				WHERE ttl IS NULL AND (history ->> 'scrubbed_until')::timestamptz >= sent_at`) == 1
		})
	}
	if s.count("{schema}.outbox_sent WHERE ttl IS NULL") != 1 ||
		s.count("{schema}.outbox_state WHERE pruned_until IS NULL") != 1 {
		t.Error("a row without a TTL is gone, or a restore would report a loss")
	}
}

func TestDropStallsNoOtherMailbox(t *testing.T) {
	s := newSite(t, "erased", "other")
	s.startRelay()
	s.insert("erased", "a1")
	s.awaitBacklog("")
	s.ageSentRows(2 * RepairMargin)
	// The lock stands for a scan that takes long.
	rollBack := s.beginOther(`SELECT FROM {schema}.outbox_sent FOR UPDATE`)
	dropped := make(chan Dropped, 1)
	go func() {
		n, err := s.Drop(t.Context(), Selection{Destination: "erased"}, false)
		if err != nil {
			t.Error(err)
		}
		dropped <- n
	}()
	Eventually(t, "the scan", func() bool {
		return s.count("pg_stat_activity WHERE datname = current_database() AND wait_event = 'transactionid'") > 0
	})
	s.insert("other", "a1")
	s.insert("erased", "a2")
	s.expect("other", "a1")
	s.awaitBacklog("")
	rollBack()
	if n := <-dropped; n != (Dropped{Sent: 2}) || s.count("{schema}.outbox_sent") != 1 {
		t.Errorf("%+v are dropped", n)
	}
}

func TestDropOfATopicNamesTheRowsThatItLeaves(t *testing.T) {
	s, ctx := newSite(t, "a.p1.results", "a.p1.bills", "a.p10.bills"), t.Context()
	s.startRelay()
	for _, destination := range []string{"a.p1.>", "a.p1.results", "a.p10.bills"} {
		s.insert(destination, "1")
	}
	s.awaitBacklog("")
	s.relay.stop()
	s.insert("a.p1.*", "1")
	n := Try(s.Drop(ctx, Selection{Destination: "a.p1.>"}, false)).In(t)
	left := Try(s.ListMatching(ctx, "a.p1.>", "")).In(t)
	if n != (Dropped{Sent: 2}) || !slices.Equal(left, []string{"a.p1.*", "a.p1.results"}) {
		t.Errorf("%+v are dropped, and %v left", n, left)
	}
}
