package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"sync"
	"syscall"
	"time"
)

const (
	// fillStep is how many zeros are written and synced at a time. A flush may have to wait for one such step.
	fillStep = 128 << 10
	// The pauses between the steps are within these bounds, which allow 2.5 to 64 MiB/s.
	leastFillPause = 2 * time.Millisecond
	mostFillPause  = 50 * time.Millisecond
	// retrySpace is how long the journal waits on a full disk before it tries again to reserve a segment.
	retrySpace = 5 * time.Second
)

// spares reserves segments in advance. A reserved segment has its space, but the first fdatasync of each block in it
// must also commit metadata. So once the open segment is a quarter full, zeros are written over one spare. This is not
// done where flushes are long: there the metadata costs little, and the zeros would cost nearly as much as everything
// else that is written.
type spares struct {
	o *Options

	mu      sync.Mutex
	ready   []spare
	number  uint64 // of the newest spare's name
	noSpace bool
	resting bool // see Journal.Rest

	isSpaceLow  bool  // see Journal.SetLowSpace
	budgetBytes int64 // for further spares, while space is low

	released []uint64 // segments that were given up and may become spares
	keep     int      // the most spares that there may be; given-up segments become spares until then

	wake      chan struct{} // a spare was taken, segments were given up, or a filled spare is wanted
	quit      chan struct{}
	done      chan struct{}
	fillPause time.Duration // the pause between the steps of the fill that is wanted; 0 if none is
}

type spare struct {
	name   string
	filled bool
}

func newSpares(o *Options, there []uint64) *spares {
	s := &spares{
		o: o, keep: math.MaxInt, wake: make(chan struct{}, 1), quit: make(chan struct{}), done: make(chan struct{}),
	}
	for _, n := range there {
		s.ready = append(s.ready, spare{name: spareName(n)})
		s.number = max(s.number, n)
	}
	return s
}

// obtain returns the name of a spare file with at least sizeBytes for the next segment, preferably a zero-filled one.
// If there is none, it creates one, which may fail with ErrNoSpace.
func (s *spares) obtain(sizeBytes int64) (name string, err error) {
	defer s.signal()
	s.mu.Lock()
	s.resting = false
	if sizeBytes > s.o.SegmentBytes {
		s.number++
		number := s.number
		s.mu.Unlock()
		return reserveSpare(s.o, number, sizeBytes)
	}
	at := 0
	for i, r := range s.ready {
		if r.filled {
			at = i
		}
	}
	if len(s.ready) > 0 {
		name = s.ready[at].name
		s.ready = append(s.ready[:at], s.ready[at+1:]...)
		s.mu.Unlock()
		return name, nil
	}
	s.number++
	number := s.number
	s.mu.Unlock()
	name, err = reserveSpare(s.o, number, s.o.SegmentBytes)
	s.setNoSpace(errors.Is(err, ErrNoSpace))
	return name, err
}

// reserveSpare creates a spare file with sizeBytes of preallocated space and returns its name. It returns ErrNoSpace if
// the disk is full.
func reserveSpare(o *Options, number uint64, sizeBytes int64) (string, error) {
	name := spareName(number)
	f, err := o.FS.Create(o.path(name), sizeBytes)
	if errors.Is(err, syscall.ENOSPC) {
		return "", fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	if err != nil {
		return "", fmt.Errorf("reserving a segment: %w", err)
	}
	if err := f.Close(); err != nil {
		return "", fmt.Errorf("reserving a segment: %w", err)
	}
	return name, nil
}

// ReusedShare limits the given-up segments that are kept as spares, besides those that are always reserved, to one for
// each ReusedShare closed segments. As the journal is cut step by step, its next segments then need no new space, and
// space that was written before is faster to sync.
const ReusedShare = 8

// queueForReuse hands released segments to the goroutine that manages spares. They become spares until there are keep
// spares. The rest are deleted, and so are any spares beyond that number, which a longer journal has left.
func (s *spares) queueForReuse(numbers []uint64, keep int) {
	if len(numbers) == 0 {
		return
	}
	s.mu.Lock()
	s.released = append(s.released, numbers...)
	s.keep = keep
	s.mu.Unlock()
	s.signal()
}

// recycleReleased turns the queued released segments into spares or deletes them, and keeps those that are busy for a
// later attempt. Their old bytes mean nothing under the next segment's key.
func (s *spares) recycleReleased() error {
	s.mu.Lock()
	used := s.released
	s.released = nil
	s.mu.Unlock()
	var later []uint64
	for _, number := range used {
		err := s.recycleSegment(segmentName(number))
		if errors.Is(err, syscall.ENOSPC) || isFileBusy(err) { // some file systems need space to remove a file
			later = append(later, number)
		} else if err != nil {
			return fmt.Errorf("releasing a segment: %w", err)
		}
	}
	if len(later) > 0 { // try again with the next ones
		s.mu.Lock()
		s.released = append(s.released, later...)
		s.mu.Unlock()
	}
	if len(used) == 0 {
		return nil
	}
	return s.o.FS.SyncDir(s.o.Dir)
}

// recycleSegment renames the file of a released segment to a spare. It deletes the file instead if there are enough
// spares or the file was trimmed.
func (s *spares) recycleSegment(segment string) error {
	number, isWanted := s.claimSpare(s.maxCount)
	name, whole := spareName(number), false
	if isWanted {
		var err error
		if whole, err = s.hasFullSize(segment); err != nil {
			return ignoreMissing(err)
		}
	}
	if !whole {
		return ignoreMissing(s.o.FS.Remove(s.o.path(segment)))
	}
	if err := s.o.FS.Rename(s.o.path(segment), s.o.path(name)); err != nil {
		return ignoreMissing(err)
	}
	s.add(spare{name: name, filled: true})
	return nil
}

// hasFullSize reports whether a segment's file still has all of its space: some had their unused end trimmed.
func (s *spares) hasFullSize(segment string) (bool, error) {
	size, err := fileSize(s.o, segment)
	return size >= s.o.SegmentBytes, err
}

// ignoreMissing ignores that a file does not exist: it may have been removed or renamed before a crash.
func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// requestZeroFill asks for a filled spare. The zeros are spread over the given time, so that they hardly slow the
// flushes.
func (s *spares) requestZeroFill(within time.Duration) {
	pause := within / time.Duration(1+s.o.SegmentBytes/fillStep)
	s.mu.Lock()
	s.fillPause, s.resting = min(max(pause, leastFillPause), mostFillPause), false
	s.mu.Unlock()
	s.signal()
}

// signal wakes the goroutine that manages spares, without blocking.
func (s *spares) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *spares) stop() { close(s.quit) }

// run recycles, deletes, reserves and zero-fills spare segments whenever it is woken, until stop is called. It retries
// later if the disk is full. Any other error fails the journal.
func (s *spares) run(j *Journal) {
	defer close(s.done)
	for {
		err := s.recycleReleased()
		if err == nil {
			err = s.removeSurplus()
		}
		if err == nil {
			err = s.replenish()
		}
		if err == nil {
			err = s.zeroFillOne()
		}
		s.setNoSpace(errors.Is(err, ErrNoSpace))
		if err != nil && !errors.Is(err, ErrNoSpace) {
			j.fail(err)
			return
		}
		retry := time.NewTimer(retrySpace)
		if err == nil {
			retry.Stop()
		}
		select {
		case <-s.wake:
		case <-retry.C:
		case <-s.quit:
			retry.Stop()
			return
		}
		retry.Stop()
	}
}

// replenish reserves segments until there are enough.
func (s *spares) replenish() error {
	for {
		number, isWanted := s.claimSpare(s.targetCount)
		if !isWanted || s.stopped() {
			return nil
		}
		name, err := reserveSpare(s.o, number, s.o.SegmentBytes)
		if err != nil {
			return err
		}
		s.add(spare{name: name})
	}
}

// add puts a spare on the list of those that are ready for use.
func (s *spares) add(r spare) {
	s.mu.Lock()
	s.ready = append(s.ready, r)
	s.mu.Unlock()
}

func (s *spares) stopped() bool {
	select {
	case <-s.quit:
		return true
	default:
		return false
	}
}

// zeroFillOne writes zeros over a spare if one is wanted and none is filled. Meanwhile nobody can take that spare.
func (s *spares) zeroFillOne() error {
	s.mu.Lock()
	wanted, pause := s.fillPause > 0, s.fillPause
	s.fillPause = 0
	for _, r := range s.ready {
		wanted = wanted && !r.filled
	}
	// Begin may have counted on the last spare.
	if !wanted || len(s.ready) == 0 || len(s.ready) == 1 && s.targetCount() > 1 {
		s.mu.Unlock()
		return nil
	}
	r := s.ready[0]
	s.ready = s.ready[1:]
	s.mu.Unlock()
	err := s.writeZerosSlowly(r.name, pause)
	if err != nil && !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("filling a spare segment: %w", err)
	}
	// On a file system that never writes in place, even reserved space can run out. The file is still a spare.
	r.filled = err == nil
	s.add(r)
	return nil
}

// writeZerosSlowly overwrites a spare with zeros in small synced steps with pauses between them, so that it hardly
// delays flushes.
func (s *spares) writeZerosSlowly(name string, pause time.Duration) error {
	f, err := s.o.FS.OpenWrite(s.o.path(name))
	if err != nil {
		return err
	}
	zeros := growAligned(nil, fillStep)[:min(fillStep, s.o.SegmentBytes)]
	for off := int64(0); off < s.o.SegmentBytes && err == nil && !s.stopped(); off += int64(len(zeros)) {
		if err = writeFull(f, zeros[:min(int64(len(zeros)), s.o.SegmentBytes-off)], off); err == nil {
			err = f.SyncData()
		}
		if err == nil {
			pause = s.pauseFill(pause)
		}
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// pauseFill waits for d between two steps of a zero fill, and returns the next pause. If other work is waiting, it
// replaces any spares that were taken and returns the shortest pause.
func (s *spares) pauseFill(d time.Duration) time.Duration {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-s.quit:
	}
	if len(s.wake) > 0 {
		_ = s.replenish() // run tries again after the fill, and handles the error
		return leastFillPause
	}
	return d
}

// setNoSpace records whether the disk was too full to reserve a segment, and logs each change.
func (s *spares) setNoSpace(full bool) {
	s.mu.Lock()
	was := s.noSpace
	s.noSpace = full
	s.mu.Unlock()
	switch {
	case full && !was:
		s.o.Logger.Warn("no space for another journal segment")
	case was && !full:
		s.o.Logger.Info("space for journal segments is available again")
	}
}

// state returns how many spares are ready, and whether the disk was full when the last one was to be reserved.
func (s *spares) state() (ready int, noSpace bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.ready), s.noSpace
}
