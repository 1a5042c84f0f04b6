package pipeline

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// A database belongs to one service. Its application and its relay have roles without any other privileges.
type database struct {
	t          *testing.T
	ownerURL   string
	password   string
	connection *pgx.Conn
}

// startPostgres starts a server with the roles that the guide names, which have this password.
func startPostgres(t *testing.T) (server *pgtest.Server, password string) {
	server, password = pgtest.Start(t), rand.Text()
	pgtest.Query(t, server.CreateDatabase(t),
		fmt.Sprintf("CREATE ROLE app LOGIN PASSWORD '%s'; CREATE ROLE relay LOGIN PASSWORD '%[1]s'", password))
	return server, password
}

// createDatabase creates a database with the application's table, whose rows are numbered as they are written.
func createDatabase(t *testing.T, server *pgtest.Server, password, table, columns string) *database {
	d := &database{t: t, ownerURL: server.CreateDatabase(t), password: password}
	pgtest.Query(t, d.ownerURL, fmt.Sprintf(`CREATE TABLE %s (position bigint GENERATED ALWAYS AS IDENTITY, %s);
		GRANT INSERT ON %[1]s TO app`, table, columns))
	t.Cleanup(d.disconnect)
	return d
}

func (d *database) formatURL(role string) string {
	address, err := url.Parse(d.ownerURL)
	check(d.t, err)
	address.User = url.UserPassword(role, d.password)
	return address.String()
}

// disconnect closes the test's own connection. The next query opens another.
func (d *database) disconnect() {
	if d.connection != nil {
		d.connection.Close(context.Background())
		d.connection = nil
	}
}

func queryRows[T any](d *database, scan func(pgx.CollectableRow) (T, error), query string, arguments ...any) []T {
	d.t.Helper()
	var err error
	if d.connection == nil {
		d.connection, err = pgx.Connect(d.t.Context(), d.ownerURL)
		check(d.t, err)
	}
	rows, _ := d.connection.Query(d.t.Context(), query, arguments...) // CollectRows returns the error too.
	result, err := pgx.CollectRows(rows, scan)
	check(d.t, err)
	return result
}

func (d *database) queryNumber(query string, arguments ...any) int {
	d.t.Helper()
	return queryRows(d, pgx.RowTo[int], query, arguments...)[0]
}

func (d *database) countRows(table string) int { return d.queryNumber("SELECT count(*) FROM " + table) }

func (d *database) readOrders() []order {
	return queryRows(d, func(row pgx.CollectableRow) (o order, err error) {
		err = row.Scan(&o.id, &o.customer, &o.quantity)
		return o, err
	}, "SELECT id, customer, quantity FROM orders ORDER BY position")
}

func (d *database) readEffects(table string) []effect {
	return queryRows(d, func(row pgx.CollectableRow) (e effect, err error) {
		err = row.Scan(&e.id, &e.cents)
		return e, err
	}, "SELECT id, cents FROM "+table+" ORDER BY position")
}

// findOrderAfter returns the ID of a committed order with a higher position, or "".
func (d *database) findOrderAfter(position int) string {
	return queryRows(d, pgx.RowTo[string], "SELECT coalesce(min(id), '') FROM orders WHERE position > $1", position)[0]
}
