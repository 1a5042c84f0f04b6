package outbox

import (
	"context"
	_ "embed"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/manage/fail"
)

// DefaultSchema is the schema of the tables unless the user names another.
const DefaultSchema = "sealmq"

// schemaVersion is the version of the tables that this build creates and uses.
const schemaVersion = 2

var (
	//go:embed sql/install.sql
	installSQL string
	//go:embed sql/version1.sql
	version1SQL string
	//go:embed sql/version2.sql
	version2SQL string
)

// tablesSQL creates or upgrades the tables. New ones pass through version 1 too, so all end up alike.
var tablesSQL = strings.NewReplacer("{version 1}\n", version1SQL, "{version 2}", version2SQL).Replace(installSQL)

const (
	// applicationColumns are the columns that an application may set.
	applicationColumns = "destination, " + contentColumns + ", task"
	contentColumns     = "body, content_type, headers, order_key, delay, ttl, priority, traceparent, tracestate"
	// readableColumns stay as they are when a row is encrypted.
	readableColumns = "order_key, delay, ttl, priority, task, id, token, created_at, resent_at"
	// bindingColumns say to whom a row was sent.
	bindingColumns = "mailbox_id, owner, owner_key, owner_since"
	// A row has keptColumns, resent_at and bindingColumns in both outbox and outbox_sent.
	keptColumns = applicationColumns + ", id, token, created_at, topic, data_key"
	// taskFunctions are for every role that may insert rows.
	taskFunctions = "{schema}.outbox_drop_task,\n    {schema}.outbox_find_task, {schema}.outbox_resend_task"
)

// Roles names the existing database roles that get access to the tables. An empty name gets no grant.
type Roles struct{ Application, Relay string }

// FormatSQL returns the statements with which [Database.Init] creates or upgrades the tables, and adds
// the grants.
func FormatSQL(schema string, roles Roles) (string, error) {
	quoted, err := quoteName("--schema", schema)
	if err != nil {
		return "", err
	}
	grants, err := roles.formatGrants(quoted)
	return qualify(tablesSQL, quoted) + grants, err
}

// formatGrants returns the GRANT statements for a quoted schema.
func (r Roles) formatGrants(schema string) (string, error) {
	var sql strings.Builder
	for _, role := range []struct {
		flag, name string
		grants     []string
	}{
		{"--app-role", r.Application, []string{
			"INSERT (" + applicationColumns + "),\n    SELECT (destination, id, token, created_at) ON {schema}.outbox",
			"SELECT, INSERT, DELETE ON {schema}.inbox", "EXECUTE ON FUNCTION " + taskFunctions,
		}},
		{"--relay-role", r.Relay, []string{
			"SELECT, INSERT, UPDATE, DELETE ON {schema}.outbox, {schema}.outbox_sent, {schema}.outbox_attempts",
			"SELECT, INSERT, UPDATE ON {schema}.outbox_keys", "SELECT ON {schema}.outbox_tasks",
			"EXECUTE ON FUNCTION {schema}.outbox_poll, " + taskFunctions,
			"SELECT, UPDATE ON {schema}.outbox_state", "SELECT, UPDATE ON SEQUENCE {schema}.outbox_id_seq",
		}},
	} {
		if role.name == "" {
			continue
		}
		quoted, err := quoteName(role.flag, role.name)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&sql, "\nGRANT USAGE ON SCHEMA %s TO %s;\n", schema, quoted)
		for _, grant := range role.grants {
			fmt.Fprintf(&sql, "GRANT %s TO %s;\n", qualify(grant, schema), quoted)
		}
	}
	return sql.String(), nil
}

// maxNameBytes is the length at which PostgreSQL cuts a name off.
const maxNameBytes = 63

// quoteName returns the value of a flag as an SQL identifier.
func quoteName(flag, name string) (string, error) {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) ||
		strings.ContainsFunc(name, unicode.IsControl) {
		return "", fail.Usage("%s must be a name of 1 to %d bytes, without control characters", flag, maxNameBytes)
	}
	if strings.Contains(name, "$sealmq") { // That would end a quotation in install.sql.
		return "", fail.Usage("%s must not contain $sealmq", flag)
	}
	if addressPattern.MatchString(name) {
		return "", fail.Usage("%s must be a name, and not the database's address", flag)
	}
	return pgx.Identifier{name}.Sanitize(), nil
}

// qualify puts a quoted schema into a statement.
func qualify(sql, schema string) string { return strings.ReplaceAll(sql, "{schema}", schema) }

// Installed says what [Database.Init] has done to the tables.
type Installed struct{ Created, Upgraded bool }

// Init creates or upgrades the tables, and adds the grants.
func (d *Database) Init(ctx context.Context, roles Roles) (done Installed, err error) {
	grants, err := roles.formatGrants(d.schema)
	if err != nil {
		return done, err
	}
	err = d.transact(ctx, func(tx transaction) error {
		tx.timeout.Stop()
		if err := tx.allowLongWaits(); err != nil {
			return err
		}
		// The script takes this lock too. Taking it first makes the result true.
		if _, err := tx.exec(`SELECT pg_advisory_xact_lock(hashtext($1))`, "sealmq outbox "+d.schema); err != nil {
			return err
		}
		var hasTables, areCurrent bool
		err := tx.queryRow(`SELECT to_regclass($1 || '.outbox_state') IS NOT NULL,
			to_regclass($1 || '.outbox_tasks') IS NOT NULL`, d.schema).Scan(&hasTables, &areCurrent)
		if err != nil {
			return err
		}
		done = Installed{Created: !hasTables, Upgraded: hasTables && !areCurrent}
		if _, err := tx.Exec(ctx, qualify(tablesSQL, d.schema)+grants); err != nil {
			return err
		}
		_, err = tx.readState("")
		return err
	})
	return done, err
}
