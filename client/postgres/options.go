package postgres

import (
	"database/sql"
	"strings"
)

const defaultSchema = "sealmq"

// Option changes a call of this package.
type Option func(*options)

type options struct {
	schema    string
	isolation sql.IsolationLevel
}

// Schema names the schema of the tables, if "sealmq outbox init" was given one. The default is sealmq.
func Schema(name string) Option { return func(o *options) { o.schema = name } }

// Isolation sets the isolation level of the transaction of [HandleOnce]. The default is that of the connection. [Send]
// refuses this option, because its transaction has begun.
func Isolation(level sql.IsolationLevel) Option { return func(o *options) { o.isolation = level } }

func collectOptions(all []Option) options {
	o := options{schema: defaultSchema}
	for _, option := range all {
		if option != nil {
			option(&o)
		}
	}
	return o
}

// qualify puts the schema into a statement.
func (o options) qualify(statement string) string {
	return strings.ReplaceAll(statement, "{schema}", `"`+strings.ReplaceAll(o.schema, `"`, `""`)+`"`)
}
