package outbox

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	. "github.com/sealmq/sealmq/test/fixture"
)

// restrictRole returns the database of a new role, which has the grants of a relay and one restrictive policy.
func (o *tables) restrictRole(role, table, policy string) *Database {
	db := openDatabase(o.tb, o.loginAs(role))
	if _, err := o.Init(o.tb.Context(), Roles{Relay: role}); err != nil {
		o.tb.Fatal(err)
	}
	o.exec(fmt.Sprintf(`ALTER TABLE {schema}.%[1]s ENABLE ROW LEVEL SECURITY;
		CREATE POLICY open ON {schema}.%[1]s USING (true);
		CREATE POLICY narrow ON {schema}.%[1]s AS RESTRICTIVE %s`, table, policy))
	return db
}

// The status runs as the owner, whom no policy concerns.
func TestRowThatCannotBeHeldIsNotOvertaken(t *testing.T) {
	s := newSite(t, "box")
	db := s.restrictRole("cannot_hold", "outbox", "FOR UPDATE USING (id < 0)")
	s.insert("box", "a1 a2")
	s.exec(`UPDATE {schema}.outbox SET delay = '30 days' WHERE body = 'a1'`)
	startRelay(t, db, s.connectSender(), slog.New(slog.DiscardHandler))
	Eventually(t, "the cause", func() bool {
		status := s.status()
		return strings.Contains(fmt.Sprint(status.Obstacles), "leaves its rows") &&
			strings.Contains(fmt.Sprint(status.Hazards), "policy narrow")
	})
	s.expect("box", "")
	s.exec(`DROP POLICY narrow ON {schema}.outbox`)
	s.awaitBacklog("box 1 waiting 1 held bad_request")
}

func TestKeptRowsThatCannotBeDeletedFailARepeatAndADrop(t *testing.T) {
	s, ctx := newSite(t, "box"), t.Context()
	db := s.restrictRole("cannot_delete", "outbox_sent", "FOR DELETE USING (id > 1)")
	s.startRelay()
	s.insert("box", "a1 a2")
	s.awaitBacklog("")
	s.relay.stop()
	if _, err := db.Resend(ctx, time.Now().Add(-time.Hour), ""); !hasCode(err, "not_deleted") {
		t.Errorf("the resend ends with %v", err)
	}
	if _, err := db.Drop(ctx, Selection{Destination: "box"}, false); !hasCode(err, "not_deleted") {
		t.Errorf("the drop ends with %v", err)
	}
}

func TestStatusNeedsOnlyAPolicyForReading(t *testing.T) {
	t.Parallel()
	o := newTables(t, postgres.Server(t))
	db := o.restrictRole("monitor", "outbox", "FOR DELETE USING (false)")
	o.insert("box", "a1")
	if status := Try(db.ReadStatus(t.Context())).In(t); status.Waiting != 1 {
		t.Errorf("%+v", status)
	}
	o.exec(`DROP POLICY open ON {schema}.outbox`)
	if _, err := db.ReadStatus(t.Context()); !hasCode(err, codeRowSecurity) {
		t.Errorf("without a policy, the status ends with %v", err)
	}
}
