package journal

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Create creates a journal in an empty directory, and creates the directory if needed. The new journal consists of the
// mark and one segment with only a state block. Open the journal only if Create has returned without an error.
func Create(o Options) error {
	if err := o.applyDefaults(); err != nil {
		return err
	}
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		return fmt.Errorf("creating the journal directory: %w", err)
	}
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return fmt.Errorf("listing %s: %w", o.Dir, err)
	}
	if len(names) > 0 {
		return fmt.Errorf("creating a journal: %s is not empty", o.Dir)
	}
	spare, err := reserveSpare(&o, 1, firstPlace)
	if err != nil {
		return fmt.Errorf("creating a journal: %w", err)
	}
	b := segmentBuilder{o: &o, number: 1, state: newLogState(), spare: spare}
	s, err := b.build()
	if err != nil {
		return fmt.Errorf("creating a journal: %w", err)
	}
	defer s.file.Close()
	m, err := createMark(&o, mark{segment: s.number, durable: s.end}, nil)
	if err != nil {
		return fmt.Errorf("creating a journal: %w", err)
	}
	if err := m.close(); err != nil {
		return fmt.Errorf("creating a journal: %w", err)
	}
	if err := o.FS.SyncDir(parentDir(o.Dir)); err != nil {
		return fmt.Errorf("creating a journal: syncing the parent directory of %s: %w", o.Dir, err)
	}
	return nil
}

// Open recovers the journal in a directory and prepares it for appending. It never creates a journal. It returns
// ErrEmpty if the directory has no journal, and a *DamagedError if the journal has lost durable data.
func Open(o Options) (*Journal, error) {
	if err := o.applyDefaults(); err != nil {
		return nil, err
	}
	files, err := listFiles(&o)
	if err != nil {
		return nil, err
	}
	if !files.mark {
		return nil, &DamagedError{File: o.path(markName), Reason: "the mark is missing"}
	}
	j := newJournal(o)
	file, m, err := openMark(&j.o)
	if err != nil {
		return nil, err
	}
	if len(files.segments) == 0 {
		err = &DamagedError{File: o.path(segmentName(m.segment)), Reason: "the segment is missing"}
	} else {
		err = j.recover(files, file, m)
	}
	if err != nil {
		file.close()
		if j.writer != nil {
			j.writer.mark.close()
		}
		j.handles.closeAll()
		return nil, err
	}
	return j, nil
}

// recover rebuilds the journal's state after a restart. It replays the newest segment, checks it against the mark,
// verifies the older segments, and starts a new segment with the records that were not known to be durable.
func (j *Journal) recover(files listing, file *markFile, m *mark) error {
	last, err := openSegment(&j.o, files.segments[len(files.segments)-1])
	if err != nil {
		return err
	}
	j.handles.pin(last)
	r, err := startReplay(last, true)
	if err != nil {
		return err
	}
	if err := r.readTail(); err != nil {
		return err
	}
	if err := checkMark(&j.o, m, r); err != nil {
		return err
	}
	if err := j.verifyClosedSegments(r); err != nil {
		return err
	}
	tail := make([]record, 0, len(r.pending))
	for i := range r.pending {
		if r.pending[i].kind != recordIndex {
			tail = append(tail, r.pending[i].record)
		}
	}
	j.handles.markClosed(last.number, r.state.openSegmentIndex())
	r.state.closeSegment(last.number)
	j.state = r.state
	j.closed = append(r.block.closed, closedSegment{
		number: last.number, end: r.confirmed, index: r.index, made: r.block.madeSeconds,
	})
	return j.resumeInNewSegment(r, tail, files, file)
}

// resumeInNewSegment ends a recovery. It writes a new segment with the records in tail, renews the mark, frees unused
// space and starts the journal's goroutines. It first checks that the logs cover what the stores have applied.
func (j *Journal) resumeInNewSegment(r *replay, tail []record, files listing, file *markFile) error {
	last := r.segment
	state, err := j.previewState(tail)
	if err != nil {
		return last.classifyError(r.confirmed, err)
	}
	if err := state.checkApplied(j.o.path(segmentName(last.number)), j.o.Applied); err != nil {
		return err
	}
	j.spares = newSpares(&j.o, files.spares)
	size := 0
	for i := range tail {
		size += tail[i].length
	}
	spare, err := j.spares.obtain(int64(diskBound(len(tail), size)) + j.o.SegmentBytes/2)
	if err != nil {
		return fmt.Errorf("opening the journal: %w", err)
	}
	b := segmentBuilder{o: &j.o, number: last.number + 1, prev: r.lastTag, closed: j.closed, state: j.state, tail: tail,
		spare: spare}
	s, err := b.build()
	if err != nil {
		return fmt.Errorf("opening the journal: %w", err)
	}
	j.handles.pin(s.segmentFile)
	if err := j.activateSegment(s.number, &b); err != nil {
		return last.classifyError(r.confirmed, err)
	}
	j.stats.countNewSegment(s.end, false)
	j.began = encodePosition(last.number, max(r.confirmed, r.next))
	j.reached.Store(j.began)
	j.writer = newWriter(j, s)
	j.writer.mark, err = file.renew(&j.o, j.writer.nextMark())
	if err != nil {
		return fmt.Errorf("opening the journal: %w", err)
	}
	if err := trimSegment(&j.o, last.number, int64(r.confirmed)); err != nil {
		return fmt.Errorf("opening the journal: %w", err)
	}
	if err := j.trimClosedSegments(); err != nil {
		return fmt.Errorf("opening the journal: %w", err)
	}
	// Segments that were given up before may still be in the directory.
	used := j.state.segmentsInUse(j.active)
	j.releaseUnusedSegments(slices.DeleteFunc(files.segments, func(number uint64) bool { return used[number] }))
	j.o.Logger.Info("opened the journal", "segment", segmentName(s.number), "closed_segments", len(j.closed),
		"records_written_again", len(tail))
	j.start()
	return nil
}

// previewState returns the state that the journal would have after the records in tail, without changing its own.
// Recovery uses it to find damage before anything is written.
func (j *Journal) previewState(tail []record) (*logState, error) {
	if len(tail) == 0 {
		return j.state, nil
	}
	block := stateBlock{number: math.MaxUint64, closed: j.closed, state: j.state}
	copied, err := parseStateBlock(block.encode())
	if err != nil {
		return nil, err
	}
	for i := range tail {
		if err := copied.state.apply(&tail[i], firstPlace, 0); err != nil {
			return nil, err
		}
	}
	return copied.state, nil
}

// checkApplied returns a [DamagedError] if a group's log ends before the index that the stores have applied, or has
// later entries but lacks the next one.
func (s *logState) checkApplied(path string, applied map[uint16]uint64) error {
	for _, id := range sortedKeys(applied) {
		index, last := applied[id], uint64(0)
		base, covered := uint64(1), false
		if g := s.groups[id]; g != nil {
			_, last = g.bounds()
			base, covered = g.base, g.hasEntry(index+1)
		}
		if reach := max(last, base-1); reach < index {
			return &DamagedError{File: path, Reason: fmt.Sprintf(
				"the log of group %d ends at %d, but a store has applied it up to %d", id, reach, index)}
		}
		if last > index && !covered {
			return &DamagedError{File: path, Reason: fmt.Sprintf(
				"a store has applied group %d up to entry %d, but the log lacks the next entry", id, index)}
		}
	}
	return nil
}

// trimClosedSegments trims the closed segments whose trim a crash has prevented or undone. Their unused ends would take
// space that nothing counts.
func (j *Journal) trimClosedSegments() error {
	used := j.state.segmentsInUse(j.active)
	for _, c := range j.closed {
		end := int64(c.end)
		if !used[c.number] || j.o.SegmentBytes-end <= j.o.SegmentBytes/trimShare {
			continue
		}
		size, err := fileSize(&j.o, segmentName(c.number))
		if err == nil && size > end {
			err = trimSegment(&j.o, c.number, end)
		}
		// Verification has found every segment that a log needs. The loss of another one shows when it is read.
		if err := ignoreMissing(err); err != nil {
			return err
		}
	}
	return nil
}

// trimShare says that a segment is trimmed if more than 1/trimShare of it is unused.
const trimShare = 8

// trimSegment truncates the file of a closed segment to end, which frees the space that it reserved and did not use.
func trimSegment(o *Options, number uint64, end int64) error {
	f, err := o.FS.OpenWrite(o.path(segmentName(number)))
	if err != nil {
		return fmt.Errorf("trimming a closed segment: %w", err)
	}
	err = f.Truncate(end)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return fmt.Errorf("trimming a closed segment: %w", err)
	}
	return nil
}

// checkMark returns a [DamagedError] if the replayed journal ends before the mark's durable point, or has an older term
// or vote than the mark. If the mark proves that the last flush was durable, it applies that flush's records.
func checkMark(o *Options, m *mark, r *replay) error {
	if m.segment > r.segment.number {
		return &DamagedError{File: o.path(segmentName(m.segment)), Reason: "the mark refers to a missing segment"}
	}
	if m.segment == r.segment.number && m.durable > r.confirmed {
		if m.durable != r.next || r.records.missingBytes > 0 {
			return r.segment.newDamagedError(r.next,
				"the journal ends here, but its mark shows that it was durable up to %d", m.durable)
		}
		if err := r.applyPending(); err != nil {
			return err
		}
	}
	for _, c := range r.block.closed {
		if c.number == m.segment && m.durable > c.end {
			return &DamagedError{File: o.path(segmentName(c.number)), Offset: int64(c.end),
				Reason: "the segment is shorter than the mark records"}
		}
	}
	for _, id := range sortedKeys(m.votes) {
		v := m.votes[id]
		g := r.state.groups[id]
		if g == nil || g.term < v.term || g.voteTerm < v.voteTerm ||
			(g.voteTerm == v.voteTerm && g.candidate != v.candidate) {
			return r.segment.newDamagedError(r.confirmed, "the term or vote of group %d is older than in the mark", id)
		}
	}
	return nil
}

func unixSeconds(t time.Time) uint64 { return uint64(max(t.Unix(), 0)) }
