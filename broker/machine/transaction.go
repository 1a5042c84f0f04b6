package machine

import (
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

// transaction is what commands use to read and write the rows of a group. It also says which entry is being applied,
// and at what replicated time.
type transaction struct {
	reader storage.Reader // does not see what is in the batch
	batch  *storage.Batch

	now         int64  // replicated time, unix ms
	index, term uint64 // of the entry that is being applied
	offset      uint32 // in that entry, where the fields of the command begin
	level       uint8  // the feature level of the group at that entry
	restored    storage.Restored
	clock       storage.Clock

	wantOutcomes bool // somebody will read them

	// err is the first failure. After it nothing is written any more, so everything since the last write is void.
	err error
}

// recordError notes a failure of a store and reports whether there was one.
func (t *transaction) recordError(err error) bool {
	if err != nil && t.err == nil {
		t.err = err
	}
	return err != nil
}

// dedupWindowMillis is the length of a deduplication window. The IDs of the current and the previous window are
// remembered. So an id is remembered for at least one window after it was last sent, and for less than two.
const dedupWindowMillis = schema.DefaultDedupMillis

func dedupWindow(now int64) uint32 { return uint32(now / dedupWindowMillis) }

// currentWindow returns the current deduplication window.
func (t *transaction) currentWindow() uint32 { return dedupWindow(t.idMillis()) }

// idMillis returns the time that determines deduplication windows. It stops while the group is closed, and ignores
// clock jumps: see [Restored] and [SetTime].
func (t *transaction) idMillis() int64 {
	return t.now - t.restored.ClosedMillis - t.clock.SteppedMillis
}

// confirmedMillis returns the time by which things expire, become due and are deleted. It is earlier than now only
// while a step is held: see [SetTime].
func (t *transaction) confirmedMillis() int64 { return t.clock.Confirmed(t.now) }

// hasExpired reports whether an expiry time has passed.
func (t *transaction) hasExpired(notAfterMinutes uint32) bool {
	return int64(notAfterMinutes)*minuteMillis <= t.confirmedMillis()
}
