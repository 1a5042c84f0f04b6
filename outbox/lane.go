package outbox

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/manage/fail"
)

const (
	// A batch grows while it succeeds. After a stall it is small, so that a lane in trouble takes little memory.
	minBatchRows, firstBatchRows, maxBatchRows = 8, 128, 2048
	// batchBytesPerRow gives the limit of a batch's bodies. The last row may exceed that.
	batchBytesPerRow = 1 << 10

	// requestTimeout limits one attempt at the cluster.
	requestTimeout     = 10 * time.Second
	minPause, maxPause = 100 * time.Millisecond, 5 * time.Second
)

// A span is a range of numbers, with the snapshot of the poll that has found them. A row of the range that this
// snapshot cannot see may have predecessors before the range, so it waits for its own poll.
type span struct {
	from, end int64
	snapshot  string
}

func (s span) isEmpty() bool { return s.from >= s.end }

// merge returns a span that also has the rows of a later poll.
func (s span) merge(later span) span {
	switch {
	case later.isEmpty():
		return s
	case s.isEmpty():
		return later
	}
	return span{min(s.from, later.from), max(s.end, later.end), later.snapshot}
}

// A lane relays the rows of one destination, in the order of their numbers.
type lane struct {
	*term
	destination string

	// The term's lock guards these.
	running bool
	news    span // from the polls since the lane last looked

	rest  span  // may have rows to send
	limit int   // of the next batch's rows
	bytes int64 // of the term's memory, which the present batch has taken
	pause time.Duration
	shown string // the detail of the last stall that the lane has stored

	// Of a mailbox:
	binding *client.Binding
	boundAt time.Time // zero until the binding is first used
	strict  bool
	closing sync.WaitGroup // the last attempt, if all its rows are stored
	closed  int64          // the highest number in that attempt
	// isClosing keeps the lane from being forgotten, because a new one would send the rows of that attempt again.
	isClosing atomic.Bool

	// Of a topic:
	missing map[string][]byte // see loadMissingSubscribers
}

// A stall is a reason why a row, and with it its whole lane, must try again later.
type stall struct {
	row   *row
	cause error
}

func (s *stall) Error() string { return s.cause.Error() }

// run relays batches until no row is left. An error of the database ends the term, unless it concerns rows.
func (l *lane) run() {
	for l.takeNews() {
		err := l.relayBatch()
		if s := (*stall)(nil); errors.As(err, &s) {
			err = l.waitOut(s)
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			l.end(err)
		}
	}
}

// write is like that of the term, but waits out a fault of the lane's rows.
func (l *lane) write(work func(transaction) error) error {
	return l.retryTransaction(func() error { return l.term.write(work) })
}

// read is like that of the term, but waits out a fault of the lane's rows.
func (l *lane) read(prepare func(*batch)) error {
	return l.retryTransaction(func() error { return l.term.read(prepare) })
}

// retryTransaction repeats a transaction for as long as it fails because of its rows. The other lanes go on.
func (l *lane) retryTransaction(run func() error) error {
	err := run()
	if !concernsRows(err) {
		return err
	}
	p := fail.Explain(err)
	l.Log.Warn("the database holds up the rows of a destination; see sealmq outbox status", "code", p.Code,
		"error", p.Message, "hint", p.Hint)
	for pause := minPause; concernsRows(err); pause = min(2*pause, maxPause) {
		l.breakDeadLocks(l.stopping, err)
		l.storeTroubleOfPart(l.destination, err)
		if err := l.awaitRetry(pause); err != nil {
			return err
		}
		err = run()
	}
	l.storeTroubleOfPart(l.destination, nil)
	return err
}

// takeNews adds the rows of the latest polls. If there is nothing to do, it marks the lane as idle and returns false.
func (l *lane) takeNews() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rest, l.news = l.rest.merge(l.news), span{}
	l.running = !l.rest.isEmpty() && l.stopping.Err() == nil
	return l.running
}

// relayBatch reads the next rows, and makes what progress it can with them.
func (l *lane) relayBatch() error {
	if l.rest.from <= l.closed { // A late commit has taken the lane back to rows that are leaving.
		l.closing.Wait()
	}
	most := int64(l.limit*(batchBytesPerRow+envelope.MaxHeadersBytes+rowOverheadBytes) + envelope.MaxBodyBytes)
	if err := l.memory.Acquire(l.stopping, most); err != nil {
		return err
	}
	l.bytes = most
	defer func() { l.memory.Release(l.bytes) }()
	rows, err := l.readBatch()
	if err != nil {
		return err
	} else if len(rows) == 0 {
		l.rest = span{}
		return nil
	}
	rows, err = l.openRows(rows)
	l.bytes = 0
	for _, r := range rows {
		l.bytes = min(l.bytes+int64(len(r.body)+len(r.headers)+rowOverheadBytes), most)
	}
	l.memory.Release(most - l.bytes)
	switch {
	case len(rows) == 0:
		return err
	case slices.ContainsFunc(rows, (*row).hasExpired):
		return l.setAsideExpired(slices.DeleteFunc(rows, func(r *row) bool { return !r.hasExpired() }))
	case strings.ContainsAny(l.destination, "*>"):
		return l.copyToSubscribers(rows)
	}
	return l.sendToMailbox(rows)
}

// spanSQL selects the rows of a span by the first four arguments, which restArguments returns.
const spanSQL = `destination = $1 AND id >= $2 AND id < $3 AND pg_visible_in_snapshot(xid, $4::text::pg_snapshot)`

func (l *lane) restArguments(more ...any) []any {
	return append([]any{l.destination, l.rest.from, l.rest.end, l.rest.snapshot}, more...)
}

// readBatchSQL reads up to $6 rows and about $7 bytes that no held row precedes. That is one of their key, or any if
// the mailbox is strict ($5). The expression for a key is that of the index outbox_held, and '!' follows ' ' in ASCII.
const readBatchSQL = `
	SELECT ` + rowColumns + ` FROM (
		SELECT *, sum(octet_length(body)) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS bytes FROM (
			SELECT *, xmin AS version FROM {schema}.outbox AS o
			WHERE ` + spanSQL + ` AND NOT held AND ` + isReadableSQL + ` AND NOT id > ANY (
				SELECT id FROM {schema}.outbox WHERE held AND destination || ' ' || coalesce(order_key, '')
					BETWEEN o.destination || CASE WHEN $5 THEN ' ' ELSE ' ' || o.order_key END
					AND o.destination || CASE WHEN $5 THEN '!' ELSE ' ' || o.order_key END
			) ORDER BY id LIMIT $6
		) AS next
	) AS counted WHERE bytes - octet_length(body) < $7 ORDER BY id`

func (l *lane) readBatch() (next []*row, err error) {
	err = l.read(func(r *batch) {
		r.queue(`SELECT set_config('enable_sort', 'off', true)`)
		r.queue(readBatchSQL, l.restArguments(l.strict, l.limit, l.limit*batchBytesPerRow)...).
			Query(func(rows pgx.Rows) (err error) {
				next, err = pgx.CollectRows(rows, scanRow)
				return err
			})
	})
	return next, err
}

// advancePast notes that all rows up to one have left the outbox or are held, and lets the next batch grow.
func (l *lane) advancePast(r *row) {
	if l.pause > minPause {
		l.Log.Info("a destination takes rows again")
	}
	l.rest.from, l.pause, l.limit = r.id+1, 0, min(4*l.limit, maxBatchRows)
}

func (l *lane) setAsideExpired(rows []*row) error {
	now := l.client.ClusterTime()
	err := l.write(func(tx transaction) error {
		return tx.moveRows(l.destination, rows, keepExpiredSQL+`greatest($5, now()) FROM moved`, 1, now)
	})
	if err != nil {
		return err
	}
	l.metrics.expired.Add(float64(len(rows)))
	return nil
}

// markRow stores why a row was not sent, for "outbox status".
func (l *lane) markRow(tx transaction, r *row, cause error, held bool) error {
	code, detail := describeProblem(cause)
	marked, err := tx.exec(`UPDATE {schema}.outbox SET held = $4, problem = $5, problem_detail = $6
		WHERE `+chosenRowsSQL, chooseRows(l.destination, []*row{r}, held, code, detail)...)
	if err != nil || marked > 0 || !held {
		return err
	}
	return tx.checkNoneLeft(errNotUpdated, `{schema}.outbox WHERE `+chosenRowsSQL,
		chooseRows(l.destination, []*row{r})...)
}

// describeProblem returns an error as ASCII, which a database can store whatever its encoding.
func describeProblem(cause error) (code, detail string) {
	p := fail.Explain(cause)
	return p.Code, strings.Map(func(r rune) rune {
		switch {
		case r > 0 && r <= unicode.MaxASCII:
			return r
		case unicode.IsSpace(r):
			return ' '
		}
		return '?'
	}, strings.TrimSpace(p.Message+"\n"+p.Hint))
}

// waitOut records a stall and pauses. The first attempt does not count, because it may only have had an old binding.
func (l *lane) waitOut(s *stall) error {
	if err := l.checkIncarnation(); err != nil || l.stopping.Err() != nil {
		return err
	}
	code, detail := describeProblem(s.cause)
	// The detail of skipped subscribers names the mailboxes, so it must stay up to date.
	if l.pause > 0 && (code != s.row.problem || code == problemSkipped && detail != l.shown) {
		if err := l.write(func(tx transaction) error { return l.markRow(tx, s.row, s.cause, false) }); err != nil {
			return err
		}
		l.shown = detail
		l.Log.Warn("a destination takes no rows; see sealmq outbox status", "code", code)
	}
	l.binding, l.limit, l.pause = nil, minBatchRows, min(max(2*l.pause, minPause), maxPause)
	return l.awaitRetry(l.pause)
}

// awaitRetry pauses, and then waits for the lane's turn among all that are in trouble.
func (l *lane) awaitRetry(pause time.Duration) error {
	if err := beat.Sleep(l.stopping, pause); err != nil {
		return err
	}
	return l.retries.Wait(l.stopping)
}
