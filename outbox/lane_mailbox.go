package outbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
)

// bindingFresh is how long a lane relies on a binding for the mailbox's settings and its owner's title.
const bindingFresh = 10 * time.Second

// The problems of rows whose mailbox is not the one that they were meant for. A mailbox that is younger than a backup
// looks like one that was erased, so only a person can decide.
const (
	problemMissing  = "mailbox_missing"
	problemReplaced = "mailbox_replaced"
)

// ProblemOtherOwner is the problem of a row whose mailbox has an owner that is not the heir of the row's first one.
const ProblemOtherOwner = "other_owner"

// sendToMailbox sends the leading rows of a batch that the lane's binding is good for. If there are none, it renews the
// binding, and the lane reads the rows again.
func (l *lane) sendToMailbox(rows []*row) error {
	if l.binding != nil && l.boundAt.IsZero() {
		l.boundAt = time.Now()
	}
	if l.binding == nil || time.Since(l.boundAt) > bindingFresh || !l.fitsBinding(rows[0]) {
		return l.renewBinding(rows[0])
	}
	if rows[0].isUntitled {
		return l.admitCopies(rows[0])
	}
	if i := slices.IndexFunc(rows, func(r *row) bool { return !l.fitsBinding(r) || r.isUntitled }); i > 0 {
		rows = rows[:i]
	}
	rows, err := l.checkOwners(rows)
	if err != nil {
		return err
	}
	a := &attempt{destination: l.destination, binding: l.binding, rows: rows}
	if err := l.write(a.open); err != nil {
		return err
	}
	results := l.sendRows(rows)
	l.closing.Wait()
	if slices.ContainsFunc(results, func(r result) bool { return r.err != nil }) {
		return l.handleFailures(a, results)
	}
	// The next batch need not wait for the database. If this fails, the next term sends the rows again.
	l.advancePast(rows[len(rows)-1])
	l.closed = rows[len(rows)-1].id
	bytes := l.bytes // The rows keep their memory until they are moved.
	l.bytes = 0
	l.closing.Add(1)
	l.isClosing.Store(true)
	l.sending.Go(func() {
		defer l.closing.Done()
		defer l.isClosing.Store(false)
		defer l.memory.Release(bytes)
		if err := l.recordResults(a, results); err != nil {
			l.end(err)
		}
	})
	return nil
}

func (l *lane) fitsBinding(r *row) bool {
	return r.mailboxID == nil || bytes.Equal(r.mailboxID, l.binding.MailboxID[:])
}

// renewBinding looks the mailbox up for the lane's next row, and holds the rows that were meant for another mailbox.
func (l *lane) renewBinding(next *row) (err error) {
	ctx, stop := context.WithTimeout(l.stopping, requestTimeout)
	defer stop()
	l.boundAt = time.Time{}
	l.binding, err = l.client.Bind(ctx, l.destination)
	switch {
	case l.checkIncarnation() != nil:
		return errTermEnded
	case errors.Is(err, client.CodeNotFound) && next.mailboxID != nil:
		return l.holdForOtherMailbox(nil, problemMissing, "the mailbox was deleted, or is newer than a restored backup")
	case err != nil:
		return stallFor(next, err)
	}
	l.strict = l.binding.Strict
	if l.fitsBinding(next) {
		return nil
	}
	return l.holdForOtherMailbox(l.binding.MailboxID[:], problemReplaced, "another mailbox has taken this name")
}

// otherMailboxSQL selects the rows of a span that were meant for a mailbox other than $5. The span is older than the
// lookup, so it has no rows for an even newer mailbox.
const otherMailboxSQL = spanSQL + ` AND NOT held AND mailbox_id IS NOT NULL AND mailbox_id IS DISTINCT FROM $5
	AND ` + isReadableSQL

// holdForOtherMailbox holds the lane's rows that were meant for a mailbox other than the present one, which may be nil.
func (l *lane) holdForOtherMailbox(present []byte, problem, detail string) error {
	l.closing.Wait()
	var dropped, held int64
	err := l.write(func(tx transaction) (err error) {
		if dropped, err = l.dropUntitledCopies(tx, present); err != nil {
			return err
		}
		held, err = tx.exec(`UPDATE {schema}.outbox SET held = true, problem = $6, problem_detail = $7
			WHERE `+otherMailboxSQL, l.restArguments(present, problem, detail)...)
		if err != nil {
			return err
		}
		return tx.checkNoneLeft(errNotUpdated, `{schema}.outbox WHERE `+otherMailboxSQL, l.restArguments(present)...)
	})
	if err == nil && dropped > 0 {
		l.Log.Info("dropped the copies that waited for the title of a deleted mailbox", "rows", dropped)
	}
	if err == nil && held > 0 {
		l.reportHeld(held, problem)
	}
	return err
}

func (l *lane) reportHeld(rows int64, problem string) {
	l.metrics.held.Add(float64(rows))
	l.Log.Error("rows are held until somebody retries or drops them; see sealmq outbox status", "rows", rows,
		"code", problem)
}

// checkOwners returns the leading rows that may go to the binding's owner. A restore is only a node's word, so a repeat
// goes only to the heirs of the owner that the row was first sent to.
func (l *lane) checkOwners(rows []*row) ([]*row, error) {
	ctx, stop := context.WithTimeout(l.stopping, requestTimeout)
	defer stop()
	for i, r := range rows {
		if r.owner.Name == "" || i > 0 && r.owner == rows[i-1].owner {
			continue
		}
		err := l.checkOwner(ctx, r.owner)
		if err != nil && i == 0 {
			return nil, &stall{r, err}
		} else if err != nil {
			return rows[:i], nil
		}
	}
	return rows, nil
}

// checkOwner compares the binding's owner with the first one of a row. That has only a name if it had no title, because
// nobody had vouched for its key.
func (l *lane) checkOwner(ctx context.Context, first client.BoundOwner) error {
	if first.Key == [32]byte{} {
		if first.Name == l.binding.Owner.Name {
			return nil
		}
		return &fail.Error{Code: ProblemOtherOwner, Message: fmt.Sprintf(
			"the copy was made for %q, but the mailbox now belongs to %q", first.Name, l.binding.Owner.Name)}
	}
	err := l.binding.CheckHeirOf(ctx, first)
	if errors.Is(err, client.CodeKeyChanged) {
		p := fail.Explain(err)
		return &fail.Error{Code: ProblemOtherOwner, Message: p.Message, Hint: p.Hint}
	}
	return err
}

// A result is the outcome of a row's send.
type result struct {
	duplicate bool
	err       error
}

// sendRows sends rows in their order, and returns the results of those that it has tried. It stops at a stall.
func (l *lane) sendRows(rows []*row) []result {
	ctx, stop := context.WithTimeout(l.ctx, requestTimeout)
	defer stop()
	var hasStalled atomic.Bool
	shared := []client.SendOption{
		client.BoundTo(l.binding), client.FailFast(), client.Then(func(_ client.Sent, err error) {
			if stallsLane(err) {
				hasStalled.Store(true)
			}
		}),
	}
	sender, options := l.client.Sender(l.destination, client.NoGaps()), shared
	var pending []*client.Pending
	var invalid error
	for _, r := range rows {
		if options, invalid = r.appendOptions(options[:len(shared)], l.destination); invalid != nil {
			break
		}
		pending = append(pending, sender.Send(ctx, r.body, options...))
		if hasStalled.Load() {
			break
		}
	}
	results := make([]result, len(pending))
	for i, p := range pending {
		sent, err := p.Wait(ctx)
		results[i] = result{sent.Duplicate, err}
	}
	if invalid != nil {
		results = append(results, result{err: invalid})
	}
	return results
}

// holdsRow reports whether an error means that its row can never be sent as it is.
func holdsRow(err error) bool {
	return errors.Is(err, client.CodeBadRequest) || errors.Is(err, client.CodeTooLarge) ||
		errors.Is(err, client.CodeIDConflict) || errors.Is(err, client.CodeUnsupported)
}

// stallsLane reports whether an error concerns the mailbox or the cluster, and not its row or the row's key.
func stallsLane(err error) bool {
	return err != nil && !holdsRow(err) && !errors.Is(err, client.CodePredecessorFailed)
}

// recordResults moves the stored rows to outbox_sent in encrypted form, and holds the hopeless ones.
func (l *lane) recordResults(a *attempt, results []result) error {
	rows := a.rows
	var stored []*row
	var duplicates int
	for i, result := range results {
		if result.err == nil {
			stored = append(stored, rows[i])
		}
		if result.err == nil && result.duplicate {
			duplicates++
		}
	}
	sealed, err := l.keys.sealRows(stored, l.destination)
	if err != nil {
		return err
	}
	held := map[string]int64{}
	err = l.write(func(tx transaction) error {
		clear(held)
		for i, result := range results {
			if !holdsRow(result.err) {
				continue
			}
			if err := l.markRow(tx, rows[i], result.err, true); err != nil {
				return err
			}
			code, _ := describeProblem(result.err)
			held[code]++
		}
		return a.close(tx, stored, sealed, l.client)
	})
	if err != nil {
		return err
	}
	l.metrics.sent.Add(float64(len(stored) - duplicates))
	l.metrics.duplicates.Add(float64(duplicates))
	for code, n := range held {
		l.reportHeld(n, code)
	}
	return nil
}

// handleFailures records the results of an attempt, and goes on from the first row that is left.
func (l *lane) handleFailures(a *attempt, results []result) error {
	if err := l.recordResults(a, results); err != nil {
		return err
	}
	rows := a.rows
	left := slices.IndexFunc(results, func(r result) bool { return r.err != nil && !holdsRow(r.err) })
	if left < 0 {
		l.advancePast(rows[len(results)-1])
		return nil
	}
	l.rest.from = rows[left].id
	if left > 0 { // A mailbox that keeps filling up is being read.
		l.pause = min(l.pause, minPause/2)
	}
	i := slices.IndexFunc(results, func(r result) bool { return stallsLane(r.err) })
	if i < 0 && slices.ContainsFunc(results, func(r result) bool { return holdsRow(r.err) }) {
		return nil
	}
	return &stall{rows[left], results[max(i, left)].err}
}
