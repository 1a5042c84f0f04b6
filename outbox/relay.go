package outbox

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/manage/fail"
)

// The defaults and limits of a [Config].
const (
	DefaultKeep  = 7 * 24 * time.Hour
	MinKeep      = 2 * RepairMargin
	DefaultLease = 10 * time.Second
	MinLease     = time.Second
	MaxLease     = time.Hour
	DefaultPoll  = 50 * time.Millisecond
)

// stopGrace is how long the batches that are under way have when the relay stops.
const stopGrace = 5 * time.Second

// settleTime is how long a term must last before the relay is ready again, if the last one has failed.
const settleTime = 2 * time.Second

// sweepEvery is the pause between two searches for the rows that the polls cannot find.
const sweepEvery = time.Minute

// maxDoublings limits the time for a scan of the backlog to about an hour.
const maxDoublings = 7

// Config has the settings of a [Relay].
type Config struct {
	Keep   time.Duration // how long sent rows stay
	Lease  time.Duration // how long a dead replica keeps the others waiting
	Poll   time.Duration // a fixed pause between two polls; zero lets the relay wait in the database
	Owners []string      // whose copies wait like any other row; see [client.AllowOwners]
	// RequireAll makes a topic's row wait for a subscriber without a title, and not only that subscriber's copy.
	RequireAll bool
	// FormerCredentials are the paths of credentials files whose keys may open kept rows.
	FormerCredentials []string
	// IsEmbedded marks a relay that another program runs unasked. It obeys the stored settings of a separate relay,
	// which takes the lease from it.
	IsEmbedded bool
	Log        *slog.Logger
}

// Relay sends the rows of an outbox. Of all relays of one outbox, only the holder of the lease does.
type Relay struct {
	Config
	db      *Database
	client  *client.Client
	id      [16]byte
	metrics *metrics
	trouble atomic.Pointer[string] // why the relay is not ready; nil if it is

	sweepEvery    time.Duration
	hasFailedTerm bool   // the last term has ended with an error
	timedOutTerms int    // each doubles the time for a scan of the backlog, so that any size succeeds in the end
	logged        string // the message of the last trouble in the log
	loggedAt      time.Time
}

// NewRelay returns a relay that sends with a service's client, which may still be connecting.
func NewRelay(db *Database, c *client.Client, config Config) *Relay {
	r := &Relay{Config: config, db: db, client: c, metrics: newMetrics(db), sweepEvery: sweepEvery}
	rand.Read(r.id[:])
	r.trouble.Store(new("starting"))
	return r
}

// Run relays until ctx is done. It fails if the first answer of the database shows that it is unfit, and whenever the
// database refuses a login, because only a new process gets a new environment.
func (r *Relay) Run(ctx context.Context) error {
	if err := r.awaitDatabase(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	defer r.releaseLease(ctx)
	for ctx.Err() == nil {
		err := r.serveTerm(ctx)
		if errors.Is(err, errTermEnded) || ctx.Err() != nil {
			continue
		}
		if hasCode(err, codeUnauthenticated) {
			return err
		}
		r.noteTrouble(err)
		if err != nil {
			r.stepAside(ctx, err)
		}
		beat.Sleep(ctx, min(r.Lease/4, time.Second))
	}
	return nil
}

// stepAside lets another replica try what this one has failed at, and tells the status why.
func (r *Relay) stepAside(ctx context.Context, cause error) {
	r.releaseLease(ctx)
	r.breakDeadLocks(ctx, cause)
	if !errors.Is(cause, errOtherTarget) { // The history has the offered target.
		r.storeTrouble(ctx, cause)
	}
}

// awaitDatabase waits until the database answers, and checks the tables.
func (r *Relay) awaitDatabase(ctx context.Context) error {
	for ctx.Err() == nil {
		err := r.db.transact(ctx, func(tx transaction) error {
			_, err := tx.readState("")
			return err
		})
		if ctx.Err() == nil && !hasCode(err, codeUnreachable) && !hasCode(err, codeLocked) {
			return err
		}
		r.noteTrouble(err)
		beat.Sleep(ctx, time.Second)
	}
	return nil
}

// serveTerm takes the lease and relays until the term ends. It returns nil at once if another relay has the lease.
func (r *Relay) serveTerm(ctx context.Context) error {
	if err := r.checkCluster(); err != nil {
		return err
	}
	t, err := r.beginTerm(ctx)
	if t == nil {
		return err
	}
	if !r.hasFailedTerm {
		r.Log.Info("this relay has the lease")
	}
	r.metrics.active.Set(1)
	defer r.metrics.active.Set(0)
	err = t.run(ctx)
	r.hasFailedTerm = !errors.Is(err, errTermEnded)
	if errors.Is(err, context.DeadlineExceeded) {
		r.timedOutTerms = min(r.timedOutTerms+1, maxDoublings)
	}
	return err
}

// checkCluster returns an error if the client can send nothing, or knows that its identity key is outdated. One group
// without a leader does not stop the others.
func (r *Relay) checkCluster() error {
	switch h := r.client.Health(); {
	case r.client.Incarnation() == 0:
		return &fail.Error{Code: "connecting", Message: "no node of the cluster has answered yet"}
	case h.Err != nil && len(h.Nodes) == 0, errors.Is(h.Err, client.CodeKeyChanged):
		return h.Err
	}
	return nil
}

// errOtherTarget stops a relay whose cluster or service is not that of the sent rows.
var errOtherTarget = &fail.Error{
	Code:    "other_cluster",
	Message: "the outbox was last used with another cluster, another service, or a later incarnation of this cluster",
	Hint:    "check the credentials and the database, and see: sealmq outbox status",
}

// beginTerm takes the lease, and repairs a restore. It returns no term if another relay has the lease.
func (r *Relay) beginTerm(ctx context.Context) (*term, error) {
	restore := r.client.LastRestore()
	target := Target{r.client.Cluster(), restore.Incarnation, r.client.Principal()}
	t := newTerm(r, restore.Incarnation)
	var before, after history
	var mayRelay bool
	err := r.db.transact(ctx, func(tx transaction) error {
		if err := tx.checkRowSecurity(restriction.preventsWork); err != nil {
			return err
		}
		// A lease that is longer than any can be was taken while the database's clock was wrong.
		s, err := tx.readState(`WHERE holder IS NULL OR holder = $1 OR NOT $3 AND history @> '{"embedded": true}'
			OR lease_until NOT BETWEEN clock_timestamp() AND clock_timestamp() + $2 FOR UPDATE`,
			r.id, 2*MaxLease, r.IsEmbedded)
		isStandby := errors.Is(err, pgx.ErrNoRows)
		if err != nil && !isStandby {
			return err
		}
		// A relay with the wrong credentials must not disturb an embedded one that works.
		if s.isLeased && s.history.IsEmbedded && !r.IsEmbedded && !s.history.Target.leadsTo(target) {
			isStandby = true
		}
		if err := r.checkCredentials(tx); err != nil {
			return err
		} else if isStandby {
			return checkStandby(tx, target)
		}
		before = s.history
		s.history.forgetTroublesOfTerm()
		if mayRelay, err = tx.followTarget(&s, target, restore); err != nil {
			return err
		}
		after = s.history
		if !mayRelay {
			_, err = tx.exec(`UPDATE {schema}.outbox_state SET history = $1`, after)
			return err
		}
		t.Config = after.settleConfig(r.Config, before.Target)
		if t.keys, err = r.loadKeys(tx); err != nil {
			return err
		}
		return tx.queryRow(`UPDATE {schema}.outbox_state
			SET term = gen_random_uuid(), holder = $1, lease_until = clock_timestamp() + $2, history = $3
			RETURNING term, lease_until, pg_postmaster_start_time()`, r.id, t.Lease, after).
			Scan(&t.id, &t.leaseUntil, &t.serverStart)
	})
	switch {
	case errors.Is(err, errStandby):
		r.hasFailedTerm = false
		return nil, nil
	case err != nil:
		return nil, err
	case !mayRelay:
		return nil, errOtherTarget
	case !after.Repair.At.Equal(before.Repair.At):
		r.reportRepair(after)
	}
	for _, hazard := range after.listFlagHazards() {
		r.Log.Warn("sent rows are kept for ever", "code", hazard.Code, "hint", hazard.Text)
	}
	t.repairedAt, t.areKeptRowsSealed = after.Repair.At, after.AreKeptRowsSealed
	return t, nil
}

// errStandby means that another relay has the lease.
var errStandby = &fail.Error{Code: "standby"}

// checkStandby returns errStandby if a relay could take over. One that could not must not look ready, or a rolling
// update with the wrong credentials would replace the relay that works.
func checkStandby(tx transaction, target Target) error {
	s, err := tx.readState("")
	if err != nil {
		return err
	} else if !s.history.Target.leadsTo(target) {
		return errOtherTarget
	} else if s.isLeased {
		return errStandby
	}
	// The lease has only just ended, or a policy keeps this role from taking it.
	if found, err := tx.exec(`SELECT FROM {schema}.outbox_state FOR KEY SHARE`); err != nil {
		return err
	} else if found == 0 {
		return tx.explainMissingState()
	}
	return errStandby
}

func (r *Relay) reportRepair(h history) {
	r.metrics.repairs.Inc()
	r.Log.Warn("the cluster was restored; sending again what its backup may lack", "rows", h.Repair.Rows,
		"recovery_point_known", !h.Repair.RecoveryPoint.IsZero(), "exact", h.Repair.Exact)
	if !h.Loss.Until.IsZero() {
		r.Log.Error("the backup may lack rows that the relay cannot repeat; see sealmq outbox status")
	}
}

// releaseLease lets another relay take over at once. If that fails, the lease expires.
func (r *Relay) releaseLease(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), noteTimeout)
	defer stop()
	r.db.runTransaction(ctx, func(tx transaction) error {
		_, err := tx.exec(`UPDATE {schema}.outbox_state SET holder = NULL, lease_until = NULL WHERE holder = $1`, r.id)
		return err
	})
}
