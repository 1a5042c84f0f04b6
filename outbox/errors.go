package outbox

import (
	"context"
	"errors"
	"net"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sealmq/sealmq/manage/fail"
)

// The codes of the errors on which a relay acts.
const (
	codeLocked          = "locked"
	codeRowSecurity     = "row_security"
	codeUnauthenticated = "unauthenticated"
	codeUnreachable     = "unreachable"
)

func hasCode(err error, code string) bool { return err != nil && fail.Explain(err).Code == code }

// findSQLState returns the code of the server's error, or "" if the server has not answered.
func findSQLState(err error) string {
	if server := (*pgconn.PgError)(nil); errors.As(err, &server) {
		return server.Code
	}
	return ""
}

// isConnectionLimit reports whether the server or PgBouncer has refused a connection because it has too many.
func isConnectionLimit(err error) bool {
	state := findSQLState(err)
	return state == "53300" || state == "08P01" && strings.Contains(err.Error(), "no more connections allowed")
}

// isRefusedLogin reports whether the server or PgBouncer has refused the user or the password.
func isRefusedLogin(err error) bool {
	state := findSQLState(err)
	return strings.HasPrefix(state, "28") ||
		state != "" && strings.Contains(describeCause(err), "authentication failed")
}

// concernsRows reports whether a transaction has failed because of the rows that it has touched: they are locked, or
// their data, a constraint or a trigger is at fault. Transactions on other rows may succeed.
func concernsRows(err error) bool {
	state := findSQLState(err)
	return hasCode(err, codeLocked) || errors.Is(err, errNotDeleted) || errors.Is(err, errNotUpdated) ||
		strings.HasPrefix(state, "22") || strings.HasPrefix(state, "23") || strings.HasPrefix(state, "P0")
}

// explainError gives an error of the database its exit code and a hint. After what may be a failover, it also
// closes the connections to the former primary.
func (d *Database) explainError(ctx context.Context, err error) error {
	if err == nil || errors.Is(err, errTermEnded) || errors.Is(err, context.Canceled) ||
		errors.As(err, new(*fail.Error)) {
		return err
	}
	cause := describeCause(err)
	e := &fail.Error{Exit: fail.ExitFailure, Code: "database", Message: "the database: " + cause, Err: err}
	switch state := findSQLState(err); {
	case errors.Is(err, pgconn.ErrReadOnlyConnection) || state == "25006":
		d.pool.Reset()
		e.Exit, e.Code, e.Message = fail.ExitUnreachable, "read_only", "the database is read-only, as a replica is"
		e.Hint, e.Again = "name the primary in the database's address, or list all its hosts there. On a primary, "+
			"check default_transaction_read_only", true
	case errors.Is(err, context.DeadlineExceeded):
		d.pool.Reset()
		e.Exit, e.Code, e.Message = fail.ExitUnreachable, codeUnreachable, "the database has not answered in time"
		e.Hint, e.Again = "check the database's address and load, whether a transaction has locked the outbox, "+
			"and whether commits wait for a synchronous standby", true
	case state == "55P03":
		e.Exit, e.Code, e.Message = fail.ExitUnreachable, codeLocked, d.explainLock(ctx)
		e.Hint, e.Again = lockHint, true
	case state == "23505" && strings.Contains(cause, "outbox_pkey"):
		e.Exit, e.Code, e.Message = fail.ExitConflict, "exists", "kept rows have the numbers of newer ones"
		e.Hint = "the sequence of outbox.id was set back. Move the rows from before that out of outbox_sent"
	case state == "42P01" || state == "3F000":
		e.Exit, e.Code = fail.ExitNotFound, "not_found"
		e.Message = "the schema " + d.schema + " lacks a table of the outbox: " + cause
		e.Hint = "check the database and --schema, or create the tables with: sealmq outbox init"
	case state == "3D000" || state == "42704":
		e.Exit, e.Code = fail.ExitNotFound, "not_found"
	case isRefusedLogin(err):
		e.Exit, e.Code = fail.ExitDenied, codeUnauthenticated
		e.Message, e.Hint = "the database refuses the login: "+cause, "check the user and the password"
	case state == "42501" && strings.Contains(cause, "row-level security"):
		e.Exit, e.Code = fail.ExitDenied, codeRowSecurity
		e.Hint = "the relay's role needs a policy for all rows, and the setting row_security = on"
	case state == "42501" && strings.Contains(cause, "need an upgrade"):
		e.Exit, e.Code = fail.ExitDenied, "permission_denied"
	case state == "42501":
		e.Exit, e.Code = fail.ExitDenied, "permission_denied"
		e.Hint = "the owner of the tables can grant access with: sealmq outbox init --relay-role ROLE"
	case isConnectionLimit(err):
		e.Exit, e.Code, e.Again = fail.ExitUnreachable, codeUnreachable, true
		e.Hint = "raise the limit of connections, or lower pool_max_conns in the address of each relay"
	case state == "57014": // This can strike before a transaction has made its settings.
		e.Exit, e.Code, e.Again = fail.ExitUnreachable, codeUnreachable, true
		e.Hint = "check the statement_timeout of the role and of the database"
	case state == "" || strings.HasPrefix(state, "57P") || strings.HasPrefix(state, "08"):
		e.Exit, e.Code, e.Again = fail.ExitUnreachable, codeUnreachable, true
		e.Hint = "check that PostgreSQL is running, and its address in --database or SEALMQ_DATABASE"
	}
	return e
}

// loginNamePattern matches a name from the address in the refusal of a login, by PostgreSQL or by PgBouncer.
var loginNamePattern = regexp.MustCompile(`"[^"]*"|(no such (database|user): ).*`)

// describeCause returns the text of a driver's error without the user, the database and the host. After a typing
// error, any of them can be the password.
func describeCause(err error) string {
	var (
		login  *pgconn.ConnectError
		server *pgconn.PgError
		lookup *net.DNSError
		socket *net.OpError
	)
	isLogin := errors.As(err, &login)
	switch {
	case errors.As(err, &server) && isLogin:
		return loginNamePattern.ReplaceAllStringFunc(server.Message, func(name string) string {
			if _, isSetting := login.Config.RuntimeParams[strings.Trim(name, `"`)]; isSetting {
				return name
			}
			return loginNamePattern.ReplaceAllString(name, "${1}(hidden)")
		})
	case server != nil:
		return server.Message
	case errors.As(err, &lookup):
		return "its host cannot be looked up: " + lookup.Err
	case errors.As(err, &socket):
		return socket.Op + ": " + socket.Err.Error()
	case isLogin: // The driver writes a line for each attempt, in which the cause follows the host.
		text := login.Unwrap().Error()
		text = text[strings.LastIndex(text, "\n")+1:]
		if _, cause, hasHost := strings.Cut(text, "): "); hasHost {
			text = cause
		}
		if strings.Contains(text, "x509: certificate is valid for") {
			return "its certificate is for another host"
		}
		return text
	}
	return err.Error()
}
