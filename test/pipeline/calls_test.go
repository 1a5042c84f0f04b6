package pipeline

import (
	"os"
	"os/exec"
	"testing"

	"github.com/sealmq/sealmq/outbox"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// oddSchema needs quoting for the server, and for every driver's placeholders.
const oddSchema = `Out "box" ? $1 %s :a $&`

// runCallTests runs a language's tests of the two calls. They get a database with the tables in the schemas sealmq and
// ODD_SCHEMA, and with those of version 1 in the schema version1. It is at DATABASE_URL, and through PgBouncer at
// POOLER_URL. SERVER_LOG is the path of its log, and MESSAGES that of the messages which all languages judge alike.
func runCallTests(t *testing.T, commandLine ...string) {
	needPrograms(t)
	server := pgtest.Start(t)
	url := server.CreateDatabase(t)
	released, err := os.ReadFile("../../outbox/testdata/0.7.0.sql")
	check(t, err)
	pgtest.Query(t, url, "CREATE ROLE app; CREATE ROLE relay")
	pgtest.Query(t, url, string(released)+"ALTER SCHEMA sealmq RENAME TO version1")
	for _, schema := range []string{outbox.DefaultSchema, oddSchema} {
		db, err := outbox.Open(url, schema)
		check(t, err)
		_, err = db.Init(t.Context(), outbox.Roles{})
		db.Close()
		check(t, err)
	}
	pgtest.Query(t, url, "CREATE TABLE charges (id text UNIQUE DEFERRABLE INITIALLY DEFERRED)")
	command := exec.CommandContext(t.Context(), commandLine[0], commandLine[1:]...)
	command.Env = []string{
		"HOME=" + t.TempDir(), "SEALMQ_PROGRAM=" + *sealmqFlag, "PYTHONPATH=" + findSource(t, "../../client/python"),
		"DATABASE_URL=" + url, "POOLER_URL=" + server.StartPooler(t, url), "ODD_SCHEMA=" + oddSchema,
		"SERVER_LOG=" + server.LogFile(), "MESSAGES=" + findSource(t, "../../outbox/callstest/testdata/messages.json"),
	}
	output, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	t.Logf("the end of the output:\n%s", output[max(0, len(output)-160):])
}

func TestCallsInNodeJS(t *testing.T) {
	t.Parallel()
	runCallTests(t, findNode(t), "--test", "--test-timeout=300000", "--test-reporter=spec", "--test-concurrency=1",
		"node/*.test.js")
}

// With SQLAlchemy 2.0, each driver runs once, and psycopg both blocks and awaits.
func TestCallsInPython(t *testing.T) {
	t.Parallel()
	runPytest := func(t *testing.T, python, selection string) {
		t.Parallel()
		runCallTests(t, python, "-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", "-k", selection,
			"python/calls")
	}
	t.Run("newest", func(t *testing.T) { runPytest(t, *pythonFlag, "") })
	t.Run("older", func(t *testing.T) { runPytest(t, *olderPythonFlag, "SQLAlchemy and (PgBouncer or scoped)") })
}
