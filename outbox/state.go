package outbox

import (
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/manage/fail"
)

// state is the row of outbox_state, without the term and its holder.
type state struct {
	history     history
	isLeased    bool
	prunedUntil time.Time // the newest sent_at of a pruned row; zero if there is none
	now         time.Time // by the database's clock
}

// history says where the sent rows went. It is stored as JSON, and only the holder of the row's lock changes it.
type history struct {
	Target Target `json:"target,omitzero"`
	// Left has the time at which the relays left each earlier incarnation of the cluster. See formerServices too.
	Left map[uint64]time.Time `json:"left,omitempty"`
	// Offered is a target that a relay has refused to send to, until a person accepts it.
	Offered Target `json:"offered,omitzero"`
	Repair  Repair `json:"repair,omitzero"`
	Loss    Period `json:"loss,omitzero"`

	AreKeptRowsSealed bool `json:"sealed,omitzero"` // see sealOldRows

	Flags      *flags `json:"flags,omitempty"`
	IsEmbedded bool   `json:"embedded,omitzero"` // of the relay that has the lease, or had it last

	ScrubbedUntil time.Time          `json:"scrubbed_until,omitzero"` // see scrubKeptRows
	Troubles      map[string]trouble `json:"troubles,omitempty"`      // by the part of the relay
	Skipped       map[string]Skip    `json:"skipped,omitempty"`       // by the mailbox
	RowSecurity   string             `json:"row_security,omitempty"`  // the warning for the relay's role
}

// Target is a service in an incarnation of a cluster. It is zero until a relay has run.
type Target struct {
	Cluster     string `json:"cluster"`
	Incarnation uint64 `json:"incarnation,string"`
	Service     string `json:"service"`
}

// leadsTo reports whether a relay may go on with the next target unasked: it is the same, or follows by a restore.
func (t Target) leadsTo(next Target) bool {
	return t == Target{} || t.Cluster == next.Cluster && t.Service == next.Service && t.Incarnation <= next.Incarnation
}

// HasClusterOf reports whether two targets differ at most in their services.
func (t Target) HasClusterOf(other Target) bool {
	return t.Cluster == other.Cluster && t.Incarnation == other.Incarnation
}

// Repair describes the last time that sent rows were moved back for another incarnation.
type Repair struct {
	At            time.Time `json:"at"`
	RecoveryPoint time.Time `json:"recovery_point,omitzero"` // zero if it is unknown
	Exact         bool      `json:"exact"`
	Rows          int64     `json:"rows"`
}

// Period is a time in which rows were sent. From is zero if it has no beginning.
type Period struct {
	From  time.Time `json:"from,omitzero"`
	Until time.Time `json:"until"`
}

// extend returns the shortest period that contains both. The zero period contains nothing.
func (p Period) extend(other Period) Period {
	if p.Until.IsZero() {
		return other
	}
	if other.Until.After(p.Until) {
		p.Until = other.Until
	}
	return Period{earlier(p.From, other.From), p.Until}
}

// errNoState means that somebody has emptied the table.
var errNoState = &fail.Error{
	Exit: fail.ExitIntegrity, Code: "data", Message: "the table outbox_state has lost its row",
	Hint: "put it back with INSERT INTO outbox_state (version) VALUES (2), and if the cluster was restored " +
		"meanwhile, run: sealmq outbox resend --since 7d",
}

// readState reads the state, and checks the version of the tables. clauses follow FROM, and can select or lock the row.
func (t transaction) readState(clauses string, args ...any) (s state, err error) {
	var version int
	err = t.queryRow(`SELECT version FROM {schema}.outbox_state`).Scan(&version)
	if err == nil && version != schemaVersion {
		return s, explainVersion(version)
	} else if errors.Is(err, pgx.ErrNoRows) {
		return s, t.explainMissingState()
	} else if err != nil {
		return s, err
	}
	var prunedUntil *time.Time
	err = t.queryRow(`SELECT history, coalesce(lease_until > clock_timestamp(), false), pruned_until, clock_timestamp()
		FROM {schema}.outbox_state `+clauses, args...).Scan(&s.history, &s.isLeased, &prunedUntil, &s.now)
	if prunedUntil != nil {
		s.prunedUntil = *prunedUntil
	}
	return s, err
}

func explainVersion(version int) error {
	e := &fail.Error{
		Exit: fail.ExitUsage, Code: "unsupported", Hint: "upgrade sealmq",
		Message: fmt.Sprintf("the outbox has version %d, and this program needs version %d", version, schemaVersion),
	}
	if version < schemaVersion {
		e.Hint = "the rows wait until the owner of the tables upgrades them with: sealmq outbox init"
	}
	return e
}

// updateHistory stores the history if change reports that it has changed it. It locks the row only in that case, and
// then applies change again. The term goes on.
func (t transaction) updateHistory(change func(*state) bool) error {
	s, err := t.readState("")
	if err != nil || !change(&s) {
		return err
	}
	s, err = t.readState("FOR NO KEY UPDATE")
	if err != nil || !change(&s) {
		return err
	}
	_, err = t.exec(`UPDATE {schema}.outbox_state SET history = $1`, s.history)
	return err
}
