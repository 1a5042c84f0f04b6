package outbox

import (
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// Poolers refuse a connection with codes of their own.
func TestWorkGoesOnAfterAnyRefusalOfAFurtherConnection(t *testing.T) {
	t.Parallel()
	server := postgres.Server(t)
	o := newTables(t, server)
	name := pgtest.Query(t, o.url, `SELECT current_database()`)
	pgtest.Query(t, server.FormatURL("postgres"), `ALTER DATABASE `+name+` ALLOW_CONNECTIONS false`)
	second := make(chan error, 1)
	Check(t, o.transact(t.Context(), func(transaction) error {
		go func() { second <- o.transact(t.Context(), func(transaction) error { return nil }) }()
		Eventually(t, "the refusal", func() bool { return len(second) > 0 || o.slotsLeft.Load() == 1 })
		return nil
	}))
	Check(t, <-second)

	o.pool.Reset()
	if _, err := o.ReadStatus(t.Context()); findSQLState(err) != "55000" {
		t.Errorf("without any connection: %v", err)
	}
}

func TestAddressFromAFileMayHaveWhiteSpaceAround(t *testing.T) {
	t.Parallel()
	o := newTables(t, postgres.Server(t))
	for _, address := range []string{o.url + "\n", "\ufeff" + o.url + " \r\n"} {
		Try(openDatabase(t, address).ReadStatus(t.Context())).In(t)
	}
}
