package outbox

import (
	"bytes"
	"context"
	"errors"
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
	if i := slices.IndexFunc(rows, func(r *row) bool { return !l.fitsBinding(r) }); i > 0 {
		rows = rows[:i]
	}
	rows, err := l.checkOwners(rows)
	if err == nil {
		err = l.recordBinding(rows)
	}
	if err != nil {
		return err
	}
	return l.recordResults(rows, l.sendRows(rows))
}

func (l *lane) fitsBinding(r *row) bool {
	return (!r.isCopy || l.binding.Subscriber) && (r.mailboxID == nil || bytes.Equal(r.mailboxID, l.binding.MailboxID[:]))
}

// renewBinding looks the mailbox up for the lane's next row, and holds the rows that were meant for another mailbox.
func (l *lane) renewBinding(next *row) (err error) {
	ctx, stop := context.WithTimeout(l.stopping, requestTimeout)
	defer stop()
	l.boundAt = time.Time{}
	if next.isCopy {
		l.binding, err = l.client.BindSubscriber(ctx, l.destination, l.Owners...)
	} else {
		l.binding, err = l.client.Bind(ctx, l.destination)
	}
	switch {
	case l.checkIncarnation() != nil:
		return errTermEnded
	case errors.Is(err, client.CodeNotFound) && next.mailboxID != nil:
		return l.holdForOtherMailbox(nil, problemMissing, "the mailbox was deleted, or is newer than a restored backup")
	case err != nil:
		return &stall{next, err}
	}
	l.strict = l.binding.Strict
	if l.fitsBinding(next) {
		return nil
	}
	return l.holdForOtherMailbox(l.binding.MailboxID[:], problemReplaced, "another mailbox has taken this name")
}

// holdForOtherMailbox holds the lane's rows that were meant for a mailbox other than the present one, which may be nil.
// The span is older than the lookup, so it has no rows for an even newer mailbox.
func (l *lane) holdForOtherMailbox(present []byte, problem, detail string) error {
	var held int64
	err := l.write(func(tx transaction) (err error) {
		held, err = tx.exec(`UPDATE {schema}.outbox SET held = true, problem = $6, problem_detail = $7
			WHERE `+spanSQL+` AND NOT held AND mailbox_id IS NOT NULL AND mailbox_id IS DISTINCT FROM $5`,
			l.restArguments(present, problem, detail)...)
		return err
	})
	if err == nil {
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
		err := l.binding.CheckHeirOf(ctx, r.owner)
		if errors.Is(err, client.CodeKeyChanged) {
			p := fail.Explain(err)
			err = &fail.Error{Code: ProblemOtherOwner, Message: p.Message, Hint: p.Hint}
		}
		if err != nil && i == 0 {
			return nil, &stall{r, err}
		} else if err != nil {
			return rows[:i], nil
		}
	}
	return rows, nil
}

// recordBinding stores the mailbox's ID and its owner in the rows that lack them, before they are sent.
func (l *lane) recordBinding(rows []*row) error {
	b := l.binding
	rows = slices.DeleteFunc(slices.Clone(rows), func(r *row) bool {
		return r.mailboxID != nil && r.owner.Key == b.Owner.Key
	})
	if len(rows) == 0 {
		return nil
	}
	return l.write(func(tx transaction) error {
		_, err := tx.exec(`UPDATE {schema}.outbox SET mailbox_id = $4, owner = $5, owner_key = $6, owner_since = $7
			WHERE `+chosenRowsSQL,
			chooseRows(l.destination, rows, b.MailboxID[:], b.Owner.Name, b.Owner.Key[:], b.Owner.Since)...)
		return err
	})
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
		if options, invalid = r.appendOptions(options[:len(shared)]); invalid != nil {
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

// recordResults moves the stored rows to outbox_sent, holds the hopeless ones, and goes on from the first that is left.
func (l *lane) recordResults(rows []*row, results []result) error {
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
	held := map[string]int64{}
	err := l.write(func(tx transaction) error {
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
		return l.moveToSent(tx, stored, false)
	})
	if err != nil {
		return err
	}
	l.metrics.sent.Add(float64(len(stored) - duplicates))
	l.metrics.duplicates.Add(float64(duplicates))
	for code, n := range held {
		l.reportHeld(n, code)
	}
	left := slices.IndexFunc(results, func(r result) bool { return r.err != nil && !holdsRow(r.err) })
	if left < 0 {
		l.advancePast(rows[len(results)-1])
		return nil
	}
	l.rest.from = rows[left].id
	i := slices.IndexFunc(results, func(r result) bool { return stallsLane(r.err) })
	if i < 0 && len(held) > 0 {
		return nil
	}
	return &stall{rows[left], results[max(i, left)].err}
}
