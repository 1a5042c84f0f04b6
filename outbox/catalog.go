package outbox

import "github.com/jackc/pgx/v5"

// This file asks the catalog for the settings of the tables that cause no error, but break a promise.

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
