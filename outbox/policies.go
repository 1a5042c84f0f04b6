package outbox

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/manage/fail"
)

// Row-level security hides rows without an error. The catalog tells only whether a role certainly gets all rows or
// none. In between, the work goes on with a warning, and each change that must not be left out checks its effect.

// A restriction is a statement that row-level security may keep from some rows of a table.
type restriction struct {
	Table, Statement string
	QualifiedTable   string
	Policies         string // those that have conditions
	IsTotal          bool   // it certainly gets no row
}

// restrictionsSQL selects the restrictions of this role. It leaves out INSERT, whose refusal is an error.
const restrictionsSQL = `
	SELECT relname::text, statement, pg_class.oid::regclass::text, coalesce(policies, ''), is_total
	FROM pg_class, (VALUES ('r', 'SELECT'), ('w', 'UPDATE'), ('d', 'DELETE')) AS commands (command, statement),
		LATERAL (
			SELECT bool_or(polpermissive AND condition = 'true') AND bool_and(polpermissive OR condition = 'true'),
				(bool_or(polpermissive AND condition <> 'false') AND bool_and(polpermissive OR condition <> 'false'))
					IS NOT TRUE,
				string_agg(polname, ', ' ORDER BY polname) FILTER (WHERE condition <> 'true')
			FROM pg_policy, pg_get_expr(polqual, polrelid) AS condition
			WHERE polrelid = pg_class.oid AND polcmd::text IN (command, '*') AND condition IS NOT NULL AND EXISTS (
				SELECT FROM unnest(polroles) AS role WHERE role = 0 OR pg_has_role(role, 'USAGE')
			)
		) AS effect (is_open, is_total, policies)
	WHERE relnamespace = to_regnamespace($1) AND relname = ANY ($2) AND row_security_active(pg_class.oid)
		AND (relname, command) NOT IN (('outbox_state', 'd'), ('outbox_attempts', 'w'), ('outbox_keys', 'd'))
		AND is_open IS NOT TRUE
	ORDER BY relname, command <> 'r', command`

func (t transaction) listRestrictions() ([]restriction, error) {
	return pgx.CollectRows(t.query(restrictionsSQL, t.schema, relayTables), pgx.RowToStructByPos[restriction])
}

func (r restriction) explain() *fail.Error {
	message := "row-level security may hide rows of " + r.QualifiedTable
	if r.IsTotal {
		message = "row-level security hides all rows of " + r.QualifiedTable
	}
	message += " from " + r.Statement
	if r.Policies != "" {
		message += ", by the policy " + r.Policies
	}
	return &fail.Error{
		Exit: fail.ExitDenied, Code: codeRowSecurity, Message: message,
		Hint: "exempt the role from restrictive policies, and let the table's owner run: " +
			"CREATE POLICY relay ON " + r.QualifiedTable + " TO ROLE USING (true)",
	}
}

// preventsWork reports whether no row could be sent, held, recorded or repeated. Kept rows need no UPDATE for that.
func (r restriction) preventsWork() bool {
	return r.IsTotal && (r.Table != "outbox_sent" || r.Statement != "UPDATE")
}

// hidesBacklog reports whether the status would show an empty outbox.
func (r restriction) hidesBacklog() bool {
	return r.IsTotal && r.Table == "outbox" && r.Statement == "SELECT"
}

// checkRowSecurity fails if this role has a restriction of a kind.
func (t transaction) checkRowSecurity(isFatal func(restriction) bool) error {
	all, err := t.listRestrictions()
	if i := slices.IndexFunc(all, isFatal); i >= 0 {
		return all[i].explain()
	}
	return err
}

// explainMissingState says why a statement has not found the row of outbox_state.
func (t transaction) explainMissingState() error {
	isOfState := func(r restriction) bool { return r.Table == "outbox_state" }
	return cmp.Or(t.checkRowSecurity(isOfState), error(errNoState))
}

// describeRestrictions returns a warning, or "" if this role gets all rows.
func (t transaction) describeRestrictions() (string, error) {
	all, err := t.listRestrictions()
	if len(all) == 0 {
		return "", err
	}
	var causes []string
	for _, r := range slices.CompactFunc(all, func(a, b restriction) bool { return a.Table == b.Table }) {
		causes = append(causes, r.explain().Message)
	}
	var role string
	err = t.queryRow(`SELECT current_user::text`).Scan(&role)
	return "For the role " + role + ", " + strings.Join(causes, "; ") + ". A hidden row is not sent, repeated or " +
		"dropped, and later rows overtake it. To rule that out, give the role only policies with USING (true)", err
}

// The errors of statements that a trigger or a policy has silently kept from their rows.
var (
	// errNotDeleted keeps a lane from sending the same rows for ever, and a repair or an erasure from skipping some.
	errNotDeleted = &fail.Error{
		Code: "not_deleted", Message: "a DELETE from the outbox leaves its rows there",
		Hint: "remove the trigger or the row-level security policy that prevents it",
	}
	// errNotUpdated keeps later rows from overtaking one that should be held.
	errNotUpdated = &fail.Error{
		Code: "not_updated", Message: "an UPDATE of the outbox leaves its rows as they are", Hint: errNotDeleted.Hint,
	}
)

// checkNoneLeft returns failure if a change has left any of the rows that follow FROM.
func (t transaction) checkNoneLeft(failure error, from string, args ...any) error {
	left, err := t.exec(`SELECT FROM `+from+` LIMIT 1`, args...)
	if err == nil && left > 0 {
		return failure
	}
	return err
}

// checkKeptRowsAreGone is for a DELETE from outbox_sent. Only under row-level security does it read the rows again.
func (t transaction) checkKeptRowsAreGone(where string, args ...any) error {
	secured, err := t.exec(`SELECT WHERE row_security_active($1::text)`, t.schema+".outbox_sent")
	if secured == 0 {
		return err
	}
	return t.checkNoneLeft(errNotDeleted, `{schema}.outbox_sent WHERE `+where, args...)
}

// appendRestrictions adds warnings from describeRestrictions, except for empty and repeated ones.
func appendRestrictions(all []Notice, warnings ...string) []Notice {
	for _, text := range slices.Compact(warnings) {
		if text != "" {
			all = append(all, Notice{codeRowSecurity, text})
		}
	}
	return all
}
