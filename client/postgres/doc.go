// Package postgres sends messages in a PostgreSQL transaction, and applies each received message once. It uses the
// tables of "sealmq outbox init", and imports no driver.
//
// [Send] adds a message to the outbox in the caller's transaction. "sealmq outbox relay" sends it after the commit.
// [HandleOnce] runs a function in a transaction that also records the message in the inbox, and skips a message that is
// recorded. Both are for database/sql. [SendPgx] and [HandleOncePgx] do the same with pgx.
//
// docs/guides/outbox.md has the promise and its conditions.
package postgres
