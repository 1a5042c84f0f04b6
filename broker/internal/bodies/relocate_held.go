package bodies

import "github.com/sealmq/sealmq/storage"

// A backup needs the bodies that were live at its point, even if their messages are acknowledged while it runs. For the
// entries up to the point, the relocator therefore goes by the point's rows. That is what it would do on a replica that
// has applied nothing since, so it loses no body that is live now. Segments are still given up and data keys retired,
// however closely backups follow each other.

// backupRows returns the rows at a running backup's point, whose live bodies must stay, or nil if there are none. It
// also returns nil while the disk is nearly full, because consuming messages must make room there.
func (g *Group) backupRows() *storage.Hold {
	if g.node.DiskFull() {
		return nil
	}
	return g.replica.HeldPoint()
}

// retainBackupRows returns the rows at a running backup's point, or nil, and notes that bodies are kept for them. The
// caller must already have its snapshot of the present rows: a point that comes later then has no older live body that
// the snapshot lacks.
func (g *Group) retainBackupRows() *storage.Hold {
	held := g.backupRows()
	if g.retainedRows == nil {
		g.retainedRows = held
	}
	return held
}

// withNeededRows calls read with the rows that decide which bodies of the entries in [from, end) must stay. These are
// the rows at a running backup's point for the entries up to it, and the current rows otherwise. end is at most to.
func (g *Group) withNeededRows(from, to uint64, read func(rows storage.Reader, end uint64) error) error {
	present, closer, err := g.replica.Messages()
	if err != nil {
		return err
	}
	defer closer.Close()
	if held := g.retainBackupRows(); held != nil && from <= held.Index {
		if rows, done, ok := held.Use(); ok {
			defer done()
			return read(rows, min(to, held.Index+1))
		}
	}
	return read(present, to)
}

// eachNeeded calls fn for each message whose body is in the entries [from, to) and must stay, because the message is
// live or a running backup needs it.
func (g *Group) eachNeeded(from, to uint64, fn func(*storage.Placed)) (err error) {
	for from < to && err == nil {
		err = g.withNeededRows(from, to, func(rows storage.Reader, end uint64) error {
			first := from
			from = end
			return rows.EachLive(first, end, fn)
		})
	}
	return err
}

// listNeeded returns the first batch of messages whose bodies are in the entries [from, to) and must stay, because they
// are live or a running backup needs them. upTo is the entry at which the next batch begins.
func (g *Group) listNeeded(from, to uint64) (needed []storage.Placed, upTo uint64, err error) {
	err = g.withNeededRows(from, to, func(rows storage.Reader, end uint64) (err error) {
		needed, upTo, err = rows.Live(from, end, relocateMessages)
		return err
	})
	return needed, upTo, err
}

// forgetReleasedPoints makes the relocator look again at the bodies that it has kept for a backup that no longer holds
// them.
func (s *relocator) forgetReleasedPoints() {
	for g := range s.node.Groups() {
		if g.retainedRows != nil && g.retainedRows != g.backupRows() {
			g.retainedRows = nil
			s.lowestExcess = 0
			s.lowestIdleExcess = 0
			s.weighedLive = -1
			s.deadSearch.applied = 0
		}
	}
}
