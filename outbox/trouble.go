package outbox

import (
	"context"
	"maps"
	"time"

	"github.com/sealmq/sealmq/manage/fail"
)

// A trouble is why a part of a relay cannot work. The relay notes it in the history, because the status may run as
// another role and on another machine, and would then not meet the cause itself.
type trouble struct {
	At     time.Time `json:"at"`
	Code   string    `json:"code"`
	Detail string    `json:"detail"`
}

// The parts that can have a trouble are these and the lanes, which go by their destinations.
const (
	wholeRelay = "the relay"
	pruning    = "the deletion of old rows"
	sealing    = "the encryption of kept rows"
)

// noteTimeout limits a write that the relay can do without.
const noteTimeout = 2 * time.Second

// logPause is the least time between two lines of the log about different troubles with the same code.
const logPause = 5 * time.Second

// setTrouble sets the trouble of a part, or clears it if cause is nil. It reports whether that is a change.
func (s *state) setTrouble(part string, cause error) bool {
	all := &s.history.Troubles
	before, hadTrouble := (*all)[part]
	if cause == nil {
		delete(*all, part)
		return hadTrouble
	}
	code, detail := describeProblem(cause)
	if before.Code == code && before.Detail == detail || !hadTrouble && part != wholeRelay && len(*all) >= MaxListed {
		return false
	}
	if *all == nil {
		*all = map[string]trouble{}
	}
	(*all)[part] = trouble{s.now, code, detail}
	return true
}

// forgetTroublesOfTerm clears all troubles that end with a term.
func (h *history) forgetTroublesOfTerm() {
	maps.DeleteFunc(h.Troubles, func(part string, _ trouble) bool { return part != wholeRelay })
}

// noteTrouble sets the relay's readiness, and logs a change. err may be nil.
func (r *Relay) noteTrouble(err error) {
	if err == nil {
		if r.trouble.Swap(nil) != nil {
			r.Log.Info("the relay is ready")
		}
		return
	}
	p := fail.Explain(err)
	before := r.trouble.Swap(&p.Code)
	isNew := before == nil || *before != p.Code || p.Message != r.logged && time.Since(r.loggedAt) > logPause
	if isNew && p.Code != "interrupted" {
		r.logged, r.loggedAt = p.Message, time.Now()
		r.Log.Warn("the relay cannot work, and keeps trying", "code", p.Code, "error", p.Message, "hint", p.Hint)
	}
}

// storeTrouble tells the status why a relay without the lease cannot work, unless another relay does work. If the
// database does not allow that, only the log has the cause.
func (r *Relay) storeTrouble(ctx context.Context, cause error) {
	ctx, stop := context.WithTimeout(ctx, noteTimeout)
	defer stop()
	r.db.runTransaction(ctx, func(tx transaction) error {
		return tx.updateHistory(func(s *state) bool { return !s.isLeased && s.setTrouble(wholeRelay, cause) })
	})
}

// storeTroubleOfPart sets or clears the trouble of a part of a term. If that fails, the next attempt or term does it.
func (t *term) storeTroubleOfPart(part string, cause error) {
	t.write(func(tx transaction) error {
		return tx.updateHistory(func(s *state) bool { return s.setTrouble(part, cause) })
	})
}

// breakDeadLocks frees the locks of dead relays, if an error says that something is locked.
func (r *Relay) breakDeadLocks(ctx context.Context, cause error) {
	if !hasCode(cause, codeLocked) {
		return
	}
	ended, err := r.db.endAbandonedSessions(ctx)
	if err == nil && ended > 0 {
		r.Log.Warn("ended the database sessions of a dead relay or command, which had locks", "sessions", ended)
	}
}
