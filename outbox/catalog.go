package outbox

import (
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/manage/fail"
)

// This file asks the catalog for the settings of the tables that cause no error, but break a promise.

// hidingTableSQL selects a table in which row-level security may hide rows from this role or keep it from changing
// them. Only policies whose conditions are plainly true are known to be harmless.
const hidingTableSQL = `
	SELECT pg_class.oid::regclass::text FROM pg_class, unnest('{r,w,a,d}'::"char"[]) AS command
	WHERE relnamespace = to_regnamespace($1) AND relname = ANY ($2) AND row_security_active(pg_class.oid)
		AND (relname <> 'outbox_state' OR command IN ('r', 'w'))
		AND (
			SELECT bool_or(polpermissive AND is_open) AND bool_and(polpermissive OR is_open)
			FROM pg_policy, LATERAL (
				SELECT coalesce(pg_get_expr(polqual, polrelid), CASE WHEN command = 'a' THEN 'true' END, '') = 'true'
					AND coalesce(pg_get_expr(polwithcheck, polrelid), 'true') = 'true'
			) AS conditions (is_open)
			WHERE polrelid = pg_class.oid AND polcmd IN (command, '*') AND EXISTS (
				SELECT FROM unnest(polroles) AS role WHERE role = 0 OR pg_has_role(role, 'USAGE')
			)
		) IS NOT TRUE
	ORDER BY relname LIMIT 1`

// checkRowSecurity fails unless this role sees all rows. A hidden row would be overtaken, or be left out of a repair or
// an erasure, without an error.
func (t transaction) checkRowSecurity() error {
	var table string
	err := t.queryRow(hidingTableSQL, t.schema, relayTables).Scan(&table)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	} else if err != nil {
		return err
	}
	return &fail.Error{
		Exit: fail.ExitDenied, Code: codeRowSecurity, Message: "row-level security may hide rows of " + table,
		Hint: "exempt the relay's role from restrictive policies, and let the table's owner run: " +
			"CREATE POLICY relay ON " + table + " TO ROLE USING (true)",
	}
}

// A Notice is something that an operator should know.
type Notice struct{ Code, Text string }

const hazardsSQL = `
	SELECT 'unlogged', format('The table %1$s is unlogged, so a crash or a failover of the database empties it. '
		'Its owner should run: ALTER TABLE %1$s SET LOGGED', oid::regclass)
	FROM pg_class WHERE relnamespace = to_regnamespace($1) AND (relname = ANY ($2) OR relname = 'inbox')
		AND relpersistence = 'u'
	UNION ALL
	SELECT 'sequence', format('The sequence %1$s does not number rows in their order, so a key can lose its order. '
		'Its owner should run: ALTER SEQUENCE %1$s CACHE 1 INCREMENT 1 NO CYCLE', oid::regclass)
	FROM pg_class JOIN pg_sequence ON seqrelid = oid
	WHERE relnamespace = to_regnamespace($1) AND relname = 'outbox_id_seq'
		AND (seqcache > 1 OR seqincrement < 0 OR seqcycle)`

// listHazards returns the settings under which rows leave, but can be lost or reordered before.
func (t transaction) listHazards() ([]Notice, error) {
	return pgx.CollectRows(t.query(hazardsSQL, t.schema, relayTables), pgx.RowToStructByPos[Notice])
}
