package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
)

// A mailbox that matches a topic gets a copy even if its owner has no title. That copy is encrypted, has the owner's
// name, and waits in the mailbox's lane. It goes with its mailbox, or becomes a loss after Keep (missed.go).

const (
	// problemNoTitle is the problem of such a copy.
	problemNoTitle = "no_title"
	// problemSkipped is the problem of a topic's row that waits because of [Config.RequireAll].
	problemSkipped = "subscriber_skipped"
)

// explainSkipped returns the reason why a row waits for mailboxes that cannot get their copies.
func explainSkipped(untitled []client.Match) error {
	var causes []string
	for _, m := range untitled[:min(len(untitled), 10)] {
		causes = append(causes, m.Mailbox+": "+fail.Explain(m.Err).Message)
	}
	return &fail.Error{
		Code: problemSkipped,
		Message: fmt.Sprintf("--require-all makes the row wait for the subscribers without a title (%d): %s",
			len(untitled), strings.Join(causes, "; ")),
		Hint: strings.TrimSpace(fail.Explain(untitled[0].Err).Hint +
			"\nIf such a mailbox must get no copies, delete it, or restart the relays without --require-all"),
	}
}

// stallFor returns the stall of a row. A copy that waits for a title keeps that problem while its owner is refused.
func stallFor(r *row, cause error) *stall {
	if r.isUntitled && errors.Is(cause, client.CodeKeyChanged) {
		p := fail.Explain(cause)
		cause = &fail.Error{Code: problemNoTitle, Message: p.Message, Hint: p.Hint}
	}
	return &stall{r, cause}
}

// admitCopies turns the copies that wait for the binding's owner into ordinary ones, if it has a title by now. next is
// the first of them. The lane then reads them again.
func (l *lane) admitCopies(next *row) error {
	if _, err := l.checkOwners([]*row{next}); err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(l.stopping, requestTimeout)
	defer stop()
	if err := l.binding.CheckTitle(ctx, l.destination, l.Owners...); err != nil {
		return stallFor(next, err)
	}
	const admitted = spanSQL + ` AND untitled_since IS NOT NULL AND NOT held AND ` + isReadableSQL + `
		AND coalesce(mailbox_id = $5, true) AND coalesce(owner IN ('', $6), true)`
	arguments := l.restArguments(l.binding.MailboxID[:], l.binding.Owner.Name)
	return l.write(func(tx transaction) error {
		tx.timeout.Stop()
		updated, err := tx.exec(`UPDATE {schema}.outbox
			SET untitled_since = NULL, problem = NULL, problem_detail = NULL WHERE `+admitted, arguments...)
		if err != nil || updated > 0 {
			return err
		}
		return tx.checkNoneLeft(errNotUpdated, `{schema}.outbox WHERE `+admitted, arguments...)
	})
}

// dropUntitledCopies deletes the lane's copies that wait for a title in a mailbox other than the present one, which may
// be nil. It leaves those from before the last repair, whose mailbox the restore may have undone.
func (l *lane) dropUntitledCopies(tx transaction, present []byte) (int64, error) {
	return tx.exec(`DELETE FROM {schema}.outbox WHERE `+otherMailboxSQL+` AND untitled_since > $6`,
		l.restArguments(present, l.repairedAt)...)
}
