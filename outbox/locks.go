package outbox

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"
)

// relayTables are the tables that a relay reads and writes.
var relayTables = []string{"outbox", "outbox_sent", "outbox_attempts", "outbox_state", "outbox_keys"}

// writeLocksSQL selects the locks that other transactions have on the tables $2 of the schema $1, except for reading.
// Whoever has locked a row also has such a lock on its table.
const writeLocksSQL = `SELECT pid, virtualtransaction, mode FROM pg_locks JOIN pg_class ON pg_class.oid = relation
	WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
		AND relnamespace = to_regnamespace($1) AND relname = ANY ($2)
		AND granted AND mode NOT IN ('AccessShareLock', 'SIReadLock') AND pid IS DISTINCT FROM pg_backend_pid()`

const lockHint = "if that transaction does not end by itself, commit it or roll it back. " +
	"SELECT pg_terminate_backend(PROCESS) rolls it back, and pg_prepared_xacts lists the prepared ones"

// describeLockers names the transactions that are most likely in the way: those that have locked a whole table, and
// then the oldest. It returns "" if nobody has locked anything in the tables.
func (t transaction) describeLockers(tables ...string) (string, error) {
	lockers, err := pgx.CollectRows(t.query(`
		SELECT CASE WHEN pid IS NULL THEN 'a prepared transaction' ELSE 'process ' || pid END
			|| CASE WHEN application_name = $3 THEN ' (a relay or a command)' ELSE '' END
			|| CASE WHEN wait_event = 'SyncRep' THEN ' (waiting for a synchronous standby)' ELSE '' END
		FROM (`+writeLocksSQL+`) AS locks LEFT JOIN pg_stat_activity USING (pid)
		GROUP BY pid, virtualtransaction, application_name, wait_event, age(backend_xid)
		ORDER BY bool_or(mode NOT IN ('RowShareLock', 'RowExclusiveLock', 'ShareUpdateExclusiveLock')) DESC,
			pid IS NULL DESC, age(backend_xid) DESC NULLS LAST LIMIT 3`, t.schema, tables, applicationName),
		pgx.RowTo[string])
	if len(lockers) == 0 {
		return "", err
	}
	return "a table or a row of the outbox is locked by " + strings.Join(lockers, ", or by "), err
}

// explainLock says who has made a statement wait too long.
func (d *Database) explainLock(ctx context.Context) (text string) {
	err := d.runTransaction(ctx, func(tx transaction) (err error) {
		text, err = tx.describeLockers(relayTables...)
		return err
	})
	if err != nil || text == "" {
		return "a table or a row of the outbox was locked by another transaction"
	}
	return text
}

// endAbandonedSessions ends the sessions of relays and commands that have died in the midst of sending a statement, and
// returns their number. No timeout of the server ends those, because they are not idle. A role may end its own
// sessions, also through a pooler. A COPY waits for its client too, but only applications run one.
func (d *Database) endAbandonedSessions(ctx context.Context) (ended int64, err error) {
	err = d.transact(ctx, func(tx transaction) (err error) {
		ended, err = tx.exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
			WHERE pid IN (SELECT pid FROM (`+writeLocksSQL+`) AS locks)
				AND usename = session_user AND application_name IN ($3, current_setting('application_name'))
				AND state = 'active' AND wait_event IN ('ClientRead', 'ClientWrite')
				AND query !~* '^[[:space:]]*copy[[:space:]]|(from|to)[[:space:]]+std(in|out)'
				AND state_change < now() - interval '`+abandonedAfter+`'`, tx.schema, relayTables, applicationName)
		return err
	})
	return ended, err
}
