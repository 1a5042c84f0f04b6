package outbox

import "github.com/sealmq/sealmq/client"

// An attempt is the sending of a batch to one mailbox and owner. Those must be on record before a row leaves, or a
// crash could let its repeat go to somebody else. Updating each row would double the database's work, so one row of
// outbox_attempts stands for the batch. The sent rows get the binding when they move, and all others when the attempt
// is closed.
type attempt struct {
	id          [16]byte
	destination string
	binding     *client.Binding
	rows        []*row
}

func (a *attempt) listBindingValues() []any {
	owner := &a.binding.Owner
	return []any{a.binding.MailboxID[:], owner.Name, owner.Key[:], owner.Since}
}

// open records the attempt.
func (a *attempt) open(tx transaction) error {
	ids, _ := listKeys(a.rows)
	return tx.queryRow(`INSERT INTO {schema}.outbox_attempts (destination, ids, `+bindingColumns+`)
		VALUES ($1, $2, $3, $4, $5, $6) RETURNING attempt`,
		append([]any{a.destination, ids}, a.listBindingValues()...)...).Scan(&a.id)
}

// close moves the stored rows of the attempt to outbox_sent, and gives the others its binding.
func (a *attempt) close(tx transaction, stored []*row, sealed sealedRows, c *client.Client) error {
	values := append([]any{sealed.contents, sealed.offsets, sealed.key, c.ClusterTime()}, a.listBindingValues()...)
	if err := tx.moveRows(a.destination, stored, keepSentSQL, 1, values...); err != nil {
		return err
	}
	if len(stored) < len(a.rows) {
		return tx.closeAttempts("WHERE attempt = $1", a.id)
	}
	_, err := tx.exec(`DELETE FROM {schema}.outbox_attempts WHERE attempt = $1`, a.id)
	return err
}

// closeAttempts deletes attempts, and gives each of their waiting rows the binding. Whoever ends a term must close all
// of them before it reads or changes a binding.
func (t transaction) closeAttempts(where string, args ...any) error {
	_, err := t.exec(`
		WITH closed AS (DELETE FROM {schema}.outbox_attempts `+where+` RETURNING *)
		UPDATE {schema}.outbox AS o SET (`+bindingColumns+`) = (a.mailbox_id, a.owner, a.owner_key, a.owner_since)
		FROM closed AS a, unnest(a.ids) AS chosen (id) WHERE o.ctid = (
			SELECT ctid FROM {schema}.outbox WHERE destination = a.destination AND id = chosen.id
		)`, args...)
	return err
}
