package postgres

import (
	"errors"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/sys/shell"
)

// These are the SQLSTATE codes that the package tells apart.
const (
	stateCheckViolation   = "23514"
	stateNotSerializable  = "40001"
	stateDeadlock         = "40P01"
	stateLockNotAvailable = "55P03"
	stateNoPrivilege      = "42501"
	stateUnknownObject    = "42704"
	stateNoTable          = "42P01"
	stateNoSchema         = "3F000"
)

// stateError is a server's error, as pgx and lib/pq return it.
type stateError interface {
	error
	SQLState() string
}

// findState returns the SQLSTATE of an error, or "" if it is not from the server.
func findState(err error) string {
	if e, ok := errors.AsType[stateError](err); ok {
		return e.SQLState()
	}
	return ""
}

// explainError adds a code and a hint to the errors of a statement on the outbox or the inbox, as far as it knows them.
func (o options) explainError(err error, table string) error {
	command := "sealmq outbox init"
	if o.schema != defaultSchema {
		command += " --schema " + shell.Quote(o.schema)
	}
	switch findState(err) {
	case stateNoTable, stateNoSchema:
		e := errs.New(client.CodeConfig, err, "the database has no %s in this schema", table)
		e.Hint = "Create it with " + command + ", or name its schema with postgres.Schema"
		return e
	case stateNoPrivilege:
		e := errs.New(client.CodeConfig, err, "the database's role may not use the %s", table)
		e.Hint = "Grant that with: " + command + " --app-role ROLE"
		return e
	case stateCheckViolation:
		return errs.New(client.CodeBadRequest, err, "the outbox has refused the message")
	}
	return err
}
