package journal

import (
	"errors"
	"io"
	"io/fs"
	"slices"
)

// Outdated summarizes the journal files that are encrypted with an older data key than the active one.
type Outdated struct {
	Files   int
	Bytes   int64
	Through uint64 // the newest such segment, 0 if there is none
}

// Roll asks the journal to close the open segment, without waiting. The next segment and the mark are encrypted with
// the active data key.
func (j *Journal) Roll() {
	j.roll.Store(true)
	j.queue.signal()
}

// Outdated finds the files that need an older data key. If it finds none, no such file is being created, and none can
// reappear after a crash. To remove such files, call [Journal.Roll] and then [Journal.Drop]. Outdated itself wipes
// spare segments that still contain data under an older key.
func (j *Journal) Outdated() (old Outdated, err error) {
	count := func(name string) bool {
		size, outdated, failed := j.checkFileKey(name)
		if errors.Is(failed, fs.ErrNotExist) {
			outdated, failed = true, nil // it may have another name now
		}
		err = errors.Join(err, failed)
		if outdated {
			old.Files++
			old.Bytes += size
		}
		return outdated
	}
	// The mark comes first: once it has the active key, every segment with an older one has its name.
	count(markName)
	files, failed := listFiles(&j.o)
	if failed != nil {
		return old, failed
	}
	for _, number := range files.segments {
		if count(segmentName(number)) {
			old.Through = number
		}
	}
	for _, number := range files.spares {
		if count(spareName(number)) {
			err = errors.Join(err, j.spares.wipeHeader(spareName(number)))
		}
	}
	if old.Files == 0 && err == nil {
		if err := j.o.FS.SyncDir(j.o.Dir); err != nil {
			j.fail(err)
		}
	}
	return old, errors.Join(err, j.failure.err())
}

// checkFileKey returns the size of a journal file, and whether it is encrypted with an older data key than the active
// one.
func (j *Journal) checkFileKey(name string) (size int64, outdated bool, err error) {
	f, err := j.o.FS.Open(j.o.path(name))
	if err != nil {
		return 0, false, err
	}
	defer f.Close()
	head := make([]byte, firstPlace)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return 0, false, err
	}
	size, err = f.Size()
	return size, j.o.Ring.Outdated(head), err
}

// wipeHeader writes zeros over the header of a spare, unless it is being used. The header has the salt of the file's
// key, without which no data key opens the rest.
func (s *spares) wipeHeader(name string) error {
	s.mu.Lock()
	i := slices.IndexFunc(s.ready, func(r spare) bool { return r.name == name })
	if i < 0 {
		s.mu.Unlock()
		return nil
	}
	defer s.add(s.ready[i])
	s.ready = slices.Delete(s.ready, i, i+1)
	s.mu.Unlock()
	f, err := s.o.FS.OpenWrite(s.o.path(name))
	if err != nil {
		return err
	}
	if err = writeFull(f, make([]byte, firstPlace), 0); err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}
