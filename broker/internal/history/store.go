package history

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/sealmq/sealmq/wire"
)

const (
	maxHours = wire.HistoryMillis/hourMillis + 1
	// maxPerHour limits the events of an hour, and its periods, so that all of them fit into one reply.
	maxPerHour = 160
)

// store keeps all records in memory, and saves each hour in a file.
type store struct {
	files Files
	log   *slog.Logger

	saving  sync.Mutex // held while files change; it is taken before mu
	failing bool       // the last save has failed

	mu     sync.Mutex
	hours  map[int64]*hour   // by Unix hour
	erased map[[16]byte]bool // the last erasure, which may have overtaken a sample
}

type hour struct {
	records []record
	unsaved bool
	tainted bool // its file may still have an erased mailbox
}

// hourFileName returns the name of the file for a Unix hour.
func hourFileName(hour int64) string { return strconv.FormatInt(hour, 10) }

// openStore reads all saved hours into memory. An unreadable file is logged, and its hour stays empty.
func openStore(files Files, log *slog.Logger) *store {
	s := &store{files: files, log: log, hours: map[int64]*hour{}}
	for _, name := range files.List() {
		number, err := strconv.ParseInt(name, 10, 32)
		if err != nil {
			continue
		}
		var records []record
		file, err := files.Read(name)
		if err == nil {
			records, err = decodeHour(number, file)
		}
		if errors.Is(err, fs.ErrNotExist) {
			log.Info("an hour of the history was erased with its key; it will be shown as missing", "file", name)
		} else if err != nil {
			log.Warn("cannot read an hour of the history; it will be shown as missing", "file", name, "err", err)
		}
		h := s.hourAt(number * hourMillis)
		if err == nil {
			h.records = records
		}
		h.unsaved = err != nil
		h.tainted = err != nil
	}
	return s
}

// hourAt returns the hour of a time for a change. A new hour may displace the one that is farthest from it, which is
// how the records of a clock that was ahead go away. The caller holds mu.
func (s *store) hourAt(millis int64) *hour {
	number := millis / hourMillis
	if s.hours[number] == nil {
		if len(s.hours) == maxHours {
			byDistance := func(a, b int64) int { return cmp.Compare(max(a-number, number-a), max(b-number, number-b)) }
			delete(s.hours, slices.MaxFunc(s.listHours(), byDistance))
		}
		s.hours[number] = new(hour)
	}
	s.hours[number].unsaved = true
	return s.hours[number]
}

// listHours returns the numbers of all hours in ascending order. The caller holds mu.
func (s *store) listHours() []int64 { return slices.Sorted(maps.Keys(s.hours)) }

// countKind returns how many records of a kind the hour has, and the index of the last one.
func (h *hour) countKind(kind uint8) (count, last int) {
	for i := range h.records {
		if h.records[i].kind == kind {
			count++
			last = i
		}
	}
	return count, last
}

// putSample adds a step or a minute. It replaces one of the same time, which exists if the clock was set back.
func (s *store) putSample(r record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.kind == kindMailboxes && len(s.erased) > 0 {
		r.data = decodeMinute(r.data).without(s.erased).encode()
	}
	h := s.hourAt(r.millis)
	if !r.rest { // A node can stop several times in a minute, and those records add up.
		h.records = slices.DeleteFunc(h.records, func(old record) bool { return old.recordKey == r.recordKey })
	}
	h.records = append(h.records, r)
}

// addEvent records an event. In an hour with too many events, the last one says that others were omitted.
func (s *store) addEvent(e wire.HistoryEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hourAt(e.TimeMillis)
	count, _ := h.countKind(kindEvent)
	if count == maxPerHour-1 {
		e = wire.HistoryEvent{TimeMillis: e.TimeMillis, Kind: wire.HistoryOmitted}
	}
	if count < maxPerHour {
		h.records = append(h.records, encodeEvent(e))
	}
}

// addPeriod extends the last period or begins a new one. In an hour with too many changes, the last period grows and
// takes the worst health.
func (s *store) addPeriod(p wire.HealthPeriod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hourAt(p.FromMillis)
	if count, i := h.countKind(kindPeriod); count > 0 {
		last := decodePeriod(h.records[i])
		if last.UntilMillis == p.FromMillis && last.Health == p.Health || count >= maxPerHour {
			last.UntilMillis = max(last.UntilMillis, p.UntilMillis)
			last.Health = slices.MaxFunc([]string{last.Health, p.Health}, wire.CompareHealth)
			h.records[i] = encodePeriod(last)
			return
		}
	}
	h.records = append(h.records, encodePeriod(p))
}

// selectRecords returns the records for which wanted is true, hour by hour.
func (s *store) selectRecords(wanted func(recordKey) bool) (found []record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, number := range s.listHours() {
		for _, r := range s.hours[number].records {
			if wanted(r.recordKey) {
				found = append(found, r)
			}
		}
	}
	return found
}

// dropOldHours drops the hours that have ended more than a day ago. The next save deletes their files.
func (s *store) dropOldHours(nowMillis int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	oldest := (nowMillis - wire.HistoryMillis) / hourMillis
	maps.DeleteFunc(s.hours, func(number int64, _ *hour) bool { return number < oldest })
}

// save makes the files match the memory. What it cannot write stays in memory for the next attempt.
func (s *store) save() {
	s.saving.Lock()
	defer s.saving.Unlock()
	err := cmp.Or(s.removeStaleFiles(), s.writeHours())
	if errors.Is(err, fs.ErrClosed) {
		return
	}
	if err != nil && !s.failing {
		s.log.Warn("cannot save the history; it stays in memory", "err", err)
	}
	s.failing = err != nil
}

// writeHours writes the file of each hour that has changed, and stops at the first error. The caller holds saving.
func (s *store) writeHours() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, number := range s.listHours() {
		h := s.hours[number]
		if h == nil || !h.unsaved {
			continue
		}
		file := encodeHour(h.records)
		h.unsaved = false
		s.mu.Unlock()
		err := s.files.Write(hourFileName(number), file)
		s.mu.Lock()
		if err != nil {
			h.unsaved = true
			return err
		}
		h.tainted = false
	}
	return nil
}

// removeStaleFiles deletes the files that belong to no hour, or may have an erased mailbox.
func (s *store) removeStaleFiles() (err error) {
	good := map[string]bool{}
	s.mu.Lock()
	for number, h := range s.hours {
		good[hourFileName(number)] = !h.tainted
	}
	s.mu.Unlock()
	for _, name := range s.files.List() {
		if !good[name] {
			err = cmp.Or(err, s.files.Remove(name))
		}
	}
	return err
}

// erase removes mailboxes from all records. It deletes the files that it cannot rewrite, so it works on a full disk.
func (s *store) erase(mailboxes [][16]byte) error {
	s.saving.Lock()
	defer s.saving.Unlock()
	s.mu.Lock()
	s.erased = map[[16]byte]bool{}
	for _, id := range mailboxes {
		s.erased[id] = true
	}
	for _, h := range s.hours {
		// A file can have records that were replaced in memory.
		h.tainted = h.tainted || h.unsaved
		for i, r := range h.records {
			if r.kind != kindMailboxes {
				continue
			}
			if kept := decodeMinute(r.data).without(s.erased).encode(); len(kept) != len(r.data) {
				h.records[i].data = kept
				h.unsaved = true
				h.tainted = true
			}
		}
	}
	s.mu.Unlock()
	s.writeHours() // After a failure, the hours stay tainted.
	return s.removeStaleFiles()
}
