package outbox

import (
	"maps"
	"slices"
)

// A row that no key opens stays in the outbox, in case its key turns up, but the lanes pass over it. After Keep it
// becomes a loss (missed.go).

// problemUnreadable is the problem of such a row, and isReadableSQL selects the others.
const (
	problemUnreadable = "unreadable"
	isReadableSQL     = `problem IS DISTINCT FROM '` + problemUnreadable + `'`
)

// openRows decrypts the leading rows of a batch, up to its limit of bytes, and returns those that can be sent. If some
// are unreadable, it marks these and returns no row, and the lane reads again.
func (l *lane) openRows(rows []*row) ([]*row, error) {
	unreadable := map[error][]*row{}
	bytes := 0
	for i, r := range rows {
		if bytes >= l.limit*batchBytesPerRow {
			clear(rows[i:])
			rows = rows[:i]
			break
		}
		if r.dataKey != nil {
			if err := l.keys.openRow(r, l.destination); err != nil {
				unreadable[err] = append(unreadable[err], r)
			}
		}
		bytes += len(r.body)
	}
	if len(unreadable) == 0 {
		return rows, nil
	}
	for cause, marked := range unreadable {
		if err := l.markUnreadable(marked, cause); err != nil {
			return nil, err
		}
	}
	if len(unreadable[errLacksKey])+len(unreadable[errDamaged]) == len(rows) {
		l.advancePast(rows[len(rows)-1])
	}
	return nil, nil
}

func (l *lane) markUnreadable(rows []*row, cause error) error {
	err := l.write(func(tx transaction) error {
		_, err := tx.exec(`UPDATE {schema}.outbox
			SET problem = $4, problem_detail = $5, unreadable_since = now()
			WHERE `+chosenRowsSQL, chooseRows(l.destination, rows, problemUnreadable, cause.Error())...)
		if err != nil {
			return err
		}
		return tx.checkNoneLeft(errNotUpdated, `{schema}.outbox WHERE `+chosenRowsSQL+` AND `+isReadableSQL,
			chooseRows(l.destination, rows)...)
	})
	if err == nil {
		l.Log.Error("rows cannot be decrypted, and later ones overtake them; see sealmq outbox status",
			"rows", len(rows), "code", problemUnreadable)
	}
	return err
}

// releaseReadableRows lets the lanes try the rows again whose missing keys this term has, or that have a new body.
func (t *term) releaseReadableRows(tx transaction) error {
	_, err := tx.exec(`UPDATE {schema}.outbox SET problem = NULL, problem_detail = NULL
		WHERE problem = $1 AND (problem_detail = $2 AND data_key = ANY ($3) OR data_key IS NULL)`,
		problemUnreadable, errLacksKey.Error(), slices.Collect(maps.Keys(t.keys.byID)))
	return err
}
