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

// Config has the settings of a [Relay].
type Config struct {
	Keep   time.Duration // how long sent rows stay
	Lease  time.Duration // how long a dead replica keeps the others waiting
	Poll   time.Duration // the pause between two polls
	Owners []string      // subscribers that need no title; see [client.AllowOwners]
	Log    *slog.Logger
}

// Relay sends the rows of an outbox. Of all relays of one outbox, only the holder of the lease does.
type Relay struct {
	Config
	db      *Database
	client  *client.Client
	id      [16]byte
	metrics *metrics
	trouble atomic.Pointer[string] // why the relay is not ready; nil if it is
}

// NewRelay returns a relay that sends with a service's client, which may still be connecting.
func NewRelay(db *Database, c *client.Client, config Config) *Relay {
	r := &Relay{Config: config, db: db, client: c, metrics: newMetrics(db)}
	rand.Read(r.id[:])
	r.trouble.Store(new("starting"))
	return r
}

// Run relays until ctx is done. It fails only if the first answer of the database shows that it is unfit.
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
		r.noteTrouble(err)
		beat.Sleep(ctx, min(r.Lease/4, time.Second))
	}
	return nil
}

// awaitDatabase waits until the database answers, and checks the tables.
func (r *Relay) awaitDatabase(ctx context.Context) error {
	for ctx.Err() == nil {
		err := r.db.transact(ctx, func(tx transaction) error {
			_, err := tx.readState("")
			return err
		})
		if ctx.Err() == nil && (err == nil || fail.Explain(err).Code != "unreachable") {
			return err
		}
		r.noteTrouble(err)
		beat.Sleep(ctx, time.Second)
	}
	return nil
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
	if before := r.trouble.Swap(&p.Code); (before == nil || *before != p.Code) && p.Code != "interrupted" {
		r.Log.Warn("the relay cannot work, and keeps trying", "code", p.Code, "error", p.Message, "hint", p.Hint)
	}
}

// serveTerm takes the lease and relays until the term ends. It returns nil at once if another relay has the lease.
func (r *Relay) serveTerm(ctx context.Context) error {
	if err := r.checkCluster(); err != nil {
		r.releaseLease(ctx) // Another replica may reach the cluster.
		return err
	}
	t, err := r.beginTerm(ctx)
	if t == nil {
		return err
	}
	r.noteTrouble(nil)
	r.Log.Info("this relay has the lease")
	r.metrics.active.Set(1)
	defer r.metrics.active.Set(0)
	return t.run(ctx)
}

// checkCluster returns an error if the client can send nothing. One group without a leader does not stop the others.
func (r *Relay) checkCluster() error {
	switch h := r.client.Health(); {
	case r.client.Incarnation() == 0:
		return &fail.Error{Code: "connecting", Message: "no node of the cluster has answered yet"}
	case h.Err != nil && len(h.Nodes) == 0:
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
		// A lease that is longer than any can be was taken while the database's clock was wrong.
		s, err := tx.readState(`WHERE holder IS NULL OR holder = $1
			OR lease_until NOT BETWEEN clock_timestamp() AND clock_timestamp() + $2 FOR UPDATE SKIP LOCKED`,
			r.id, 2*MaxLease)
		if errors.Is(err, pgx.ErrNoRows) {
			return checkStandby(tx, target)
		} else if err != nil {
			return err
		}
		before = s.history
		if mayRelay, err = tx.followTarget(&s, target, restore); err != nil {
			return err
		}
		after = s.history
		if !mayRelay {
			_, err = tx.exec(`UPDATE {schema}.outbox_state SET history = $1`, after)
			return err
		}
		return tx.queryRow(`UPDATE {schema}.outbox_state
			SET term = gen_random_uuid(), holder = $1, lease_until = clock_timestamp() + $2, history = $3
			RETURNING term, lease_until, pg_postmaster_start_time()`, r.id, r.Lease, after).
			Scan(&t.id, &t.leaseUntil, &t.serverStart)
	})
	switch {
	case errors.Is(err, errStandby):
		return nil, nil
	case err != nil:
		return nil, err
	case !mayRelay:
		r.releaseLease(ctx)
		return nil, errOtherTarget
	case !after.Repair.At.Equal(before.Repair.At):
		r.reportRepair(after)
	}
	t.repairedAt = after.Repair.At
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
	}
	return errStandby
}

func (r *Relay) reportRepair(h history) {
	r.metrics.repairs.Inc()
	r.Log.Warn("the cluster was restored; sending again what its backup may lack", "rows", h.Repair.Rows,
		"recovery_point_known", !h.Repair.RecoveryPoint.IsZero(), "exact", h.Repair.Exact)
	if !h.Loss.Until.IsZero() {
		r.Log.Error("the backup may lack rows that were already pruned; see sealmq outbox status")
	}
}

// releaseLease lets another relay take over at once. If that fails, the lease expires.
func (r *Relay) releaseLease(ctx context.Context) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer stop()
	r.db.transact(ctx, func(tx transaction) error {
		_, err := tx.exec(`UPDATE {schema}.outbox_state SET holder = NULL, lease_until = NULL WHERE holder = $1`, r.id)
		return err
	})
}
