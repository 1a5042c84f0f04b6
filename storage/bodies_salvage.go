package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Usually only one of the three stores is damaged, and only a few blocks of it. When a snapshot replaces the stores,
// the bodies that can still be read are kept: the other nodes may be lost before they have sent them again.

const (
	salvageMessages = 64 << 10
	salvageBytes    = 256 << 10 // body records are written once they are this many bytes
)

// ErrNoRoom means that there is not enough disk space to copy the bodies that are still readable.
var ErrNoRoom = errors.New("not enough disk space to copy the message bodies that are still readable")

// Salvage preserves the relocated bodies of the old stores in directory from, before the new stores in o.Dir replace
// them. The new stores must be complete, and must have been created by [Stage] with the same number of groups.
//
// If the old bodies/ is intact, Salvage keeps it and removes the new one. Otherwise it copies the readable bodies of
// live messages into the new bodies/ and returns their number. It returns [ErrNoRoom] if they exceed roomBytes. Salvage
// is safe to run again after a crash.
func Salvage(ctx context.Context, o Options, from string, groups int, roomBytes int64) (copied int, err error) {
	old := o
	old.Dir, old.Fatal = from, func(error) {} // damage is expected there
	sectors := badSectors{retriesLeft: sectorRetries}
	var lost *Stores
	err = sectors.retry(func() (err error) {
		lost, err = openBodies(old)
		return err
	})
	if isUnreadable(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer lost.Close()
	err = sectors.retry(func() error { return lost.verifyBodyFiles(ctx, old) })
	if err == nil {
		return 0, errors.Join(o.FS(Bodies).RemoveAll(o.path(Bodies)), syncDir(o.FS(Bodies), o.Dir))
	}
	if !isUnreadable(err) {
		return 0, err
	}
	s := salvage{ctx: ctx, lost: lost, sectors: sectors, roomBytes: roomBytes}
	return s.copyInto(o, groups)
}

// badSectors retries reads that fail because of the disk, a limited number of times in all: a disk that is reached over
// a network may come back.
type badSectors struct{ retriesLeft int }

const sectorRetries = 10

var sectorPause = time.Second

// retry calls read, and repeats it after a pause while it fails with an I/O error and retries are left.
func (b *badSectors) retry(read func() error) error {
	for {
		err := read()
		if !errors.Is(err, syscall.EIO) || b.retriesLeft == 0 {
			return err
		}
		b.retriesLeft--
		time.Sleep(sectorPause)
	}
}

// isUnreadable reports whether an error means that the data cannot be read, and that trying again will not help. Other
// errors of the operating system may pass, and a store of an unknown format may be intact.
func isUnreadable(err error) bool {
	var refused syscall.Errno
	if errors.As(err, &refused) {
		return refused == syscall.EIO || errors.Is(err, fs.ErrNotExist)
	}
	return err != nil && !errors.Is(err, ErrFormat) &&
		!errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded)
}

// salvage copies bodies from one store to another.
type salvage struct {
	ctx       context.Context
	lost, new *Stores
	sectors   badSectors
	roomBytes int64
	copied    int
}

// copyInto opens the new stores, copies the readable bodies of all groups' live messages into them, and flushes them.
// It returns the number of copied bodies.
func (s *salvage) copyInto(o Options, groups int) (copied int, err error) {
	s.new = &Stores{shared: newShared(o)}
	defer func() { err = errors.Join(err, s.new.Close()) }()
	if err = checkStoreExists(o, Bodies); errors.Is(err, ErrMissing) || errors.Is(err, fs.ErrNotExist) {
		// An earlier run found the old bodies/ undamaged and removed this one, and then the node crashed.
		err = createStore(o, Bodies)
	}
	if err != nil {
		return 0, err
	}
	for _, k := range [...]Kind{State, Bodies} {
		s.new.dbs[k], err = pebble.Open(o.path(k), o.pebbleOptions(k, s.new.shared))
		if err != nil {
			return 0, fmt.Errorf("opening store %s of a snapshot transfer: %w", k, err)
		}
	}
	for group := range groups {
		if err := s.copyGroup(uint16(group)); err != nil {
			return 0, err
		}
	}
	return s.copied, s.new.FlushOne(Bodies)
}

// copyGroup copies the readable bodies of a group's live messages, as long as there is room.
func (s *salvage) copyGroup(group uint16) error {
	relocation := s.new.NewRelocation(group)
	defer relocation.Close()
	for next := uint64(0); next < math.MaxUint64; {
		live, upTo, err := s.new.Reader(group).Live(next, math.MaxUint64, salvageMessages)
		if err != nil {
			return err
		}
		next = upTo
		for i := range live {
			if err := errors.Join(s.ctx.Err(), s.copyBody(group, &live[i], relocation)); err != nil {
				return err
			}
		}
	}
	return relocation.Commit()
}

// copyBody adds one message's body from the damaged store to a relocation. It skips a body that is unreadable or was
// already copied, and returns [ErrNoRoom] if the space is used up.
func (s *salvage) copyBody(group uint16, m *Placed, to *Relocation) error {
	if _, err := s.new.Body(group, &m.Address); err == nil {
		return nil // copied before a crash
	}
	var record []byte
	err := s.sectors.retry(func() (err error) {
		record, err = s.lost.Body(group, &m.Address)
		return err
	})
	if isUnreadable(err) {
		return nil
	}
	if err != nil {
		return err
	}
	s.roomBytes -= int64(len(record))
	if s.roomBytes < 0 {
		return ErrNoRoom
	}
	to.Put(m, record)
	s.copied++
	if to.Bytes() >= salvageBytes {
		return to.Commit()
	}
	return nil
}

// openBodies opens bodies/ alone, for reading.
func openBodies(o Options) (s *Stores, err error) {
	err = runGuarded(func() error {
		if err := checkStoreExists(o, Bodies); err != nil {
			return err
		}
		s = &Stores{shared: newShared(o)}
		p := o.pebbleOptions(Bodies, s.shared)
		p.ErrorIfNotExists, p.ReadOnly = true, true
		s.dbs[Bodies], err = pebble.Open(o.path(Bodies), p)
		if err != nil {
			return err
		}
		return checkFormat(s.dbs[Bodies], Bodies)
	})
	if err != nil && s != nil {
		err = errors.Join(err, s.Close())
	}
	return s, err
}

// verifyBodyFiles reads every file of bodies/ to its end, which authenticates each block.
func (s *Stores) verifyBodyFiles(ctx context.Context, o Options) error {
	levels, err := s.dbs[Bodies].SSTables()
	if err != nil {
		return err
	}
	disk := o.FS(Bodies)
	for _, level := range levels {
		for _, table := range level {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			f, err := disk.Open(disk.PathJoin(o.path(Bodies), table.BackingSSTNum.String()+".sst"))
			if err != nil {
				return err
			}
			_, err = io.Copy(io.Discard, f)
			if err := errors.Join(err, f.Close()); err != nil {
				return err
			}
		}
	}
	return nil
}
