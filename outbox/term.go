package outbox

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// errTermEnded means that the positions of a term are void. The relay then tries to begin the next one.
var errTermEnded = errors.New("the term has ended")

// batchesBytes limits the rows that all lanes together have in memory.
const batchesBytes = 32 << 20

// retriesPerSecond limits all stalled lanes together, so that thousands of them leave room for the others.
const retriesPerSecond = 100

// A term is the time in which one relay holds the lease, for one incarnation of the cluster, one identity key and one
// run of the database server.
type term struct {
	*Relay
	Config      // It hides that of the relay; see settleConfig.
	id          [16]byte
	incarnation uint64
	serverStart time.Time
	repairedAt  time.Time // zero if no restore was ever repaired
	leaseUntil  time.Time // as this term has last stored it; only keepLease uses it
	hazards     []Notice  // those that are logged; only keepPolling uses it
	nextScrubAt time.Time // only keepPruning uses it

	keys              *dataKeys
	areKeptRowsSealed bool // when the term began

	ctx      context.Context // ends with the term
	end      context.CancelCauseFunc
	stopping context.Context // also ends when the relay stops; no batch begins after that
	memory   *semaphore.Weighted
	retries  *rate.Limiter
	sending  sync.WaitGroup

	mu    sync.Mutex
	lanes map[string]*lane
}

func newTerm(r *Relay, incarnation uint64) *term {
	return &term{
		Relay: r, incarnation: incarnation, memory: semaphore.NewWeighted(batchesBytes), lanes: map[string]*lane{},
		retries: rate.NewLimiter(retriesPerSecond, retriesPerSecond),
	}
}

// run relays until the term ends or ctx is done, and returns the cause.
func (t *term) run(ctx context.Context) error {
	t.ctx, t.end = context.WithCancelCause(context.WithoutCancel(ctx))
	var stop context.CancelFunc
	t.stopping, stop = context.WithCancel(t.ctx)
	defer stop()
	defer context.AfterFunc(ctx, func() {
		stop()
		time.AfterFunc(stopGrace, func() { t.end(context.Canceled) })
	})()
	var chores sync.WaitGroup
	chores.Go(func() { t.end(t.keepLease()) })
	chores.Go(t.keepPruning)
	chores.Go(t.sealOldRows)
	chores.Go(t.reportReadiness)
	if err := t.keepPolling(); t.stopping.Err() == nil {
		t.end(err)
	}
	t.sending.Wait()
	t.end(context.Canceled)
	chores.Wait()
	return context.Cause(t.ctx)
}

// reportReadiness clears the relay's trouble. A fault that ends each term soon after its start must not look cured.
func (t *term) reportReadiness() {
	if t.hasFailedTerm && beat.Sleep(t.stopping, settleTime) != nil {
		return
	}
	t.noteTrouble(nil)
	t.storeTroubleOfPart(wholeRelay, nil)
}

// keepLease renews the lease until that fails. A database that was restored or has failed over can show this term
// again, but with an earlier end.
func (t *term) keepLease() error {
	for beat.Sleep(t.ctx, t.Lease/3) == nil {
		ctx, stop := context.WithTimeout(t.ctx, max(t.Lease, DefaultLease))
		err := t.db.transact(ctx, func(tx transaction) error {
			return endTermIfNoRow(tx.queryRow(`UPDATE {schema}.outbox_state SET lease_until = clock_timestamp() + $1
				WHERE term = $2 AND lease_until = $3 RETURNING lease_until`, t.Lease, t.id, t.leaseUntil).
				Scan(&t.leaseUntil))
		})
		stop()
		if err != nil {
			return err
		}
	}
	return t.ctx.Err()
}

// checkTermSQL selects a row if the term is the present one.
const checkTermSQL = `SELECT FROM {schema}.outbox_state WHERE term = $1 AND pg_postmaster_start_time() = $2`

func endTermIfNoRow(err error) error {
	if errors.Is(err, pgx.ErrNoRows) {
		return errTermEnded
	}
	return err
}

// lockTerm keeps the term from ending during a transaction. Otherwise a deposed relay could mark a row as sent behind
// the back of a repair.
func (t *term) lockTerm(tx transaction) error {
	return endTermIfNoRow(tx.queryRow(checkTermSQL+" FOR KEY SHARE", t.id, t.serverStart).Scan())
}

// write runs a transaction during which the term is the present one.
func (t *term) write(work func(transaction) error) error {
	return t.db.transact(t.ctx, func(tx transaction) error {
		if err := t.lockTerm(tx); err != nil {
			return err
		}
		return work(tx)
	})
}

// read runs queries on a state of the database in which the term was the present one.
func (t *term) read(prepare func(*batch)) error {
	return t.db.readSnapshot(t.ctx, func(r *batch) {
		r.queue(checkTermSQL, t.id, t.serverStart).
			QueryRow(func(row pgx.Row) error { return endTermIfNoRow(row.Scan()) })
		prepare(r)
	})
}

// checkIncarnation ends the term if the client has heard of a restore, or has switched to another identity key.
func (t *term) checkIncarnation() error {
	if t.client.Incarnation() != t.incarnation || t.client.IdentityKey() != t.keys.identityKey {
		return errTermEnded
	}
	return nil
}

// wakeLane gives the lane of a destination more rows, and starts it unless it is running.
func (t *term) wakeLane(destination string, rows span) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.findLaneLocked(destination)
	l.news = l.news.merge(rows)
	if !l.running {
		l.running = true
		t.sending.Go(l.run)
	}
}

func (t *term) findLaneLocked(destination string) *lane {
	if t.lanes[destination] == nil {
		t.lanes[destination] = &lane{term: t, destination: destination, limit: firstBatchRows}
	}
	return t.lanes[destination]
}

// forgetIdleLanes frees the lanes that have nothing to do and nothing to remember.
func (t *term) forgetIdleLanes() {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.lanes, func(_ string, l *lane) bool {
		return !l.running && !l.isClosing.Load() && len(l.missing) == 0
	})
}
