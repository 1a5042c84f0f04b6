package outbox

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// checkDump fails if a dump of the database has a word, as text or in a column of bytes.
func (o *tables) checkDump(word string) {
	o.tb.Helper()
	dump := pgtest.Dump(o.tb, o.url)
	if strings.Contains(dump, word) || strings.Contains(dump, hex.EncodeToString([]byte(word))) {
		o.tb.Errorf("the dump has %q", word)
	}
}

func (s *site) resendAll() Resent {
	s.awaitBacklog("")
	return Try(s.Resend(s.T.Context(), time.Time{}, "")).In(s.T)
}

// formatJSON returns about so many bytes of an order with many items.
func formatJSON(size int) []byte {
	body := []byte(`{"items": [`)
	for i := 0; len(body) < size; i++ {
		body = fmt.Appendf(body, `{"id": %d, "sku": %q, "quantity": %d, "currency": "EUR", "status": "reserved"},`,
			i, rand.Text()[:8], i%7)
	}
	return append(body[:len(body)-1], "]}"...)
}

func TestKeptRowsAreEncryptedAndRepeatedWhole(t *testing.T) {
	s := newSite(t, "t.box")
	random := make([]byte, envelope.MaxBodyBytes)
	rand.Read(random)
	bodies := [][]byte{[]byte("secret"), {}, bytes.Repeat([]byte("secret"), 100_000), random}
	for i, body := range bodies {
		s.exec(`INSERT INTO {schema}.outbox
			(destination, body, content_type, headers, traceparent, tracestate, order_key)
			VALUES ($1, $2, 'text/secret', '{"a": "secret"}', $3, 'b=secret', 'k')`, "t.*", body, traceparent)
		s.exec(`UPDATE {schema}.outbox SET destination = 't.box' WHERE id = $1 AND $2`, i+1, i < 2)
	}
	s.startRelay()
	first := s.take("t.box", len(bodies))
	s.awaitBacklog("")
	s.checkDump("secret")
	s.checkDump(traceparent)
	s.relay.stop()
	s.resendAll()
	s.exec(`UPDATE {schema}.outbox SET delay = NULL`) // The largest row has grown, but may still be corrected.
	for _, change := range []string{"body = 'new'", "data_key = NULL", "destination = 'other'", "headers = '{}'"} {
		_, err := s.pool.Exec(t.Context(), qualify(`UPDATE {schema}.outbox SET `+change+` WHERE id = 1`, s.schema))
		if err == nil || !strings.Contains(err.Error(), "encrypted") {
			t.Errorf("%s ends with %v", change, err)
		}
	}
	s.startRelay()
	for i, m := range s.take("t.box", len(bodies)) {
		if !bytes.Equal(m.Body, bodies[i]) || m.ContentType != "text/secret" || m.InboxKey() != first[i].InboxKey() ||
			fmt.Sprint(m.Headers) != "map[a:secret traceparent:"+traceparent+" tracestate:b=secret]" {
			t.Errorf("repeat %d has %d bytes, %s and %v", i, len(m.Body), m.ContentType, m.Headers)
		}
	}
}

func TestKeptJSONTakesAtMostTwiceItsPlainSpace(t *testing.T) {
	s := newSite(t, "box")
	for range 100 {
		s.exec(`INSERT INTO {schema}.outbox (destination, body) VALUES ('box', $1)`, formatJSON(16<<10))
	}
	measure := func(table string) (size int) {
		Check(t, s.pool.QueryRow(t.Context(), `SELECT pg_total_relation_size($1::text)`, s.schema+table).Scan(&size))
		return size
	}
	plain := measure(".outbox")
	s.startRelay()
	s.awaitBacklog("")
	kept := measure(".outbox_sent")
	if t.Logf("%d bytes are kept for %d plain ones", kept, plain); kept > 2*plain {
		t.Fail()
	}
}

func TestSwappedRowsDoNotOpenAndBlockNothing(t *testing.T) {
	s := newSite(t, "box", "other")
	s.startRelay()
	s.insert("box", "a1 a2 a3 a4")
	s.expect("box", "a1 a2 a3 a4")
	s.awaitBacklog("")
	s.exec(`UPDATE {schema}.outbox_sent SET body = (SELECT body FROM {schema}.outbox_sent WHERE id = 4) WHERE id = 2;
		UPDATE {schema}.outbox_sent SET destination = 'other' WHERE id = 3`)
	s.resendAll()
	s.expect("box", "a1 a4")
	s.awaitBacklog("box 1 waiting 0 held unreadable other 1 waiting 0 held unreadable")

	s.relay.stop()
	s.exec(`UPDATE {schema}.outbox SET unreadable_since = unreadable_since - $1::interval WHERE id = 2`,
		DefaultKeep+time.Hour)
	s.startRelay()
	s.insert("other", "1")
	s.expect("other", "1")
	s.awaitBacklog("other 1 waiting 0 held unreadable")
	if status := s.status(); status.Unreadable != 1 || status.Skipped["box"].Cause == "" {
		t.Errorf("%+v", status)
	}

	s.exec(`UPDATE {schema}.outbox SET body = 'corrected', data_key = NULL`)
	Try(s.Retry(t.Context(), Selection{Destination: "other"}, Consent{Mailbox: true})).In(t)
	s.awaitBacklog("other 0 waiting 1 held mailbox_replaced") // The row was bound to the other mailbox.
}

// rekeySender gives the sender another identity key, and returns a client that still has the former one.
func (s *site) rekeySender(isSuccessor bool) (outdated *client.Client) {
	t, dir := s.T, filepath.Join(s.IDs, "sender")
	outdated = s.connectSender()
	next := Try(envelope.NewIdentity("sender")).In(t)
	o := client.FromContext(dir + ".toml")
	o.Identity, o.Pins = next, client.NewPins()
	if isSuccessor {
		Check(t, next.Succeed(Try(client.ReadIdentity(dir+"/identity.key")).In(t), time.Now()))
		Try(client.SaveFormerKey(dir)).In(t)
	}
	c := Try(client.Connect(t.Context(), o)).In(t)
	t.Cleanup(func() { c.Close() })
	s.relay = startRelay(t, s.Database, c, slog.New(slog.NewTextHandler(t.Output(), nil)))
	return outdated
}

func TestNewIdentityKeyGetsANewDataKey(t *testing.T) {
	for name, isSuccessor := range map[string]bool{"rekey": true, "lost key": false} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "box")
			s.startRelay()
			s.insert("box", "a1")
			s.awaitBacklog("")
			s.relay.stop()
			outdated := NewRelay(s.Database, s.rekeySender(isSuccessor), Config{Lease: time.Minute})
			Eventually(t, "the new key", func() bool { return s.count("{schema}.outbox_keys") == 2 })
			_, asStandby := outdated.beginTerm(t.Context())
			s.relay.stop()
			_, alone := outdated.beginTerm(t.Context())
			if !errors.Is(asStandby, errOutdatedKey) || !errors.Is(alone, errOutdatedKey) {
				t.Errorf("an outdated relay gets %v and %v", asStandby, alone)
			}
			if resent := s.resendAll(); (resent.Unreadable == 0) != isSuccessor || s.status().Loss != (Period{}) {
				t.Errorf("the resend gives %+v, and the status is %+v", resent, s.status())
			}
		})
	}
}

func TestKeyInTheLineageOfALaterOneIsOutdated(t *testing.T) {
	old, next := Try(envelope.NewIdentity("shop")).In(t), Try(envelope.NewIdentity("shop")).In(t)
	Check(t, next.Succeed(old, time.Now()))
	key := next.PublicKey()
	stored := []storedKey{{Service: "shop", IdentityKey: key[:], Lineage: next.Lineage()}}
	if findSuccessor(stored, "shop", old.PublicKey()) == nil || findSuccessor(stored, "shop", key) != nil ||
		findSuccessor(stored, "shop", [32]byte{1}) != nil {
		t.Error("the wrong key counts as outdated")
	}
}

func TestRowsThatVersion1HasKeptGetEncrypted(t *testing.T) {
	s := newSite(t, "t.box")
	const rows = oldBatchRows + 2
	s.exec(`INSERT INTO {schema}.outbox_sent
		(sent_at, expired, destination, topic, body, headers, order_key, id, token, created_at)
		SELECT now(), false, 't.box', CASE WHEN n = 2 THEN 't.>' END, ('secret' || n)::bytea, '{"a": "secret"}', 'k',
			n, gen_random_uuid(), now() FROM generate_series(1, $1::int) AS n`, rows)
	s.startRelay()
	Eventually(t, "the end", func() bool { return s.count(`{schema}.outbox_state WHERE history ? 'sealed'`) == 1 })
	s.checkDump("secret")
	s.exec(`DELETE FROM {schema}.outbox_sent WHERE id BETWEEN 3 AND $1 - 1`, rows)
	s.resendAll()
	if m := s.expect("t.box", fmt.Sprint("secret1 secret2 secret", rows))[0]; m.Headers["a"] != "secret" {
		t.Errorf("the headers are %v", m.Headers)
	}
}

func TestRowThatIsChangedDuringItsSendIsHeld(t *testing.T) {
	s := newSite(t, "box")
	s.insert("box", "a1 b1")
	update := Try(s.pool.Begin(t.Context())).In(t)
	defer update.Rollback(t.Context())
	Try(update.Exec(t.Context(), qualify(`UPDATE {schema}.outbox SET body = 'new' WHERE id = 1`, s.schema))).In(t)
	s.startRelay()
	s.expect("box", "a1 b1")
	Check(t, update.Commit(t.Context()))
	s.awaitBacklog("box 0 waiting 1 held id_conflict")
}
