package pinstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/codec"
)

// Pins in a Storage are a base that never changes, and a small head that names it and has what was pinned since. So
// neither a look nor a new pin moves all pins. See docs/reference/formats.md.
const (
	pinsHeadName    = "pins"
	pinsHeadVersion = 1
	pinsHeadBytes   = 32 << 10 // of entries; more make a new base

	// StaleFor is how long the pins in memory count while their Storage fails.
	StaleFor = time.Minute
)

// OpenIn makes p use a Storage, and loads the pins.
func (p *Store) OpenIn(storage store.Storage) error {
	p.stored = &storedPins{pins: p, storage: storage}
	return p.Open("")
}

type pinsHead struct {
	base      [32]byte // its SHA-256; zero if there is none
	knownOnly bool
	entries   []byte
}

func (h pinsHead) baseName() string { return fmt.Sprintf("pins-%x", h.base[:16]) }

func (h pinsHead) marshal() []byte {
	b := slices.Concat([]byte{pinsHeadVersion, 0}, h.base[:], h.entries)
	if h.knownOnly {
		b[1] = 1
	}
	return codec.AppendU32(b, crc32.ChecksumIEEE(b))
}

func parsePinsHead(b []byte) (h pinsHead, err error) {
	if len(b) == 0 {
		return h, nil
	}
	r := codec.NewReader(b)
	if version := r.U8(); version != pinsHeadVersion {
		return h, fmt.Errorf("format version %d is not supported by this program", version)
	}
	h = pinsHead{knownOnly: r.U8() == 1, base: r.Array32(), entries: r.Take(max(r.Len()-4, 0))}
	if len(h.entries) > pinsHeadBytes || !bytes.Equal(h.marshal(), b) {
		return h, errSeenDamaged
	}
	return h, nil
}

// marshalPinsBase encodes the pins as a base. The bytes differ each time, so that deleting a base never hits a later
// one.
func marshalPinsBase(all *pinned) ([]byte, error) {
	var id [16]byte
	rand.Read(id[:])
	toml := marshalPins(*all)
	if len(toml) > pinsBytes {
		return nil, errPinsFull
	}
	return append(codec.AppendBytes(id[:], toml), marshalSeen(all)...), nil
}

// parseWithBase returns the pins of the head and its base.
func (h pinsHead) parseWithBase(base []byte) (all pinned, err error) {
	all = newPinned()
	if len(base) > 0 {
		r := codec.NewReader(base)
		r.Take(16)
		if all, err = parsePins(h.baseName(), r.Bytes(pinsBytes)); err != nil {
			return all, err
		}
		if _, err = all.readFront(r.Rest()); err != nil {
			return all, err
		}
	}
	all.knownOnly = h.knownOnly
	_, err = all.readAppended(h.entries)
	return all, err
}

// storedPins keeps pins in step with a Storage. It is used under their turn.
type storedPins struct {
	pins    *Store
	storage store.Storage

	head                 pinsHead
	base                 []byte
	version, baseVersion string

	tried, loaded time.Time
	failed        error // of the last try
}

// refresh loads what has changed, once a second at most.
func (s *storedPins) refresh() error {
	if time.Since(s.tried) >= CacheFor {
		before := s.failed
		s.failed = store.Retry(s.load)
		s.tried = time.Now()
		if log := s.pins.log.Load(); log != nil && s.failed != nil && before == nil {
			log.Warn("cannot load the pins", "error", s.failed)
		}
	}
	if errors.Is(s.failed, errs.ErrStorage) && time.Since(s.loaded) < StaleFor {
		return nil
	}
	return s.failed
}

// load brings the pins in memory up to date with the Storage. It loads the base only if the head has done more than
// grow.
func (s *storedPins) load(ctx context.Context) error {
	b, version, err := s.storage.Load(ctx, pinsHeadName)
	if err != nil {
		return store.Failed(err)
	}
	head, err := parsePinsHead(b)
	if err != nil {
		return damagedPins(err)
	}
	more, grown := bytes.CutPrefix(head.entries, s.head.entries)
	switch {
	case !grown || head.base != s.head.base || head.knownOnly != s.head.knownOnly:
		if err := s.loadBase(ctx, head, version); err != nil {
			return err
		}
	case len(more) > 0:
		s.pins.changes.Add(1)
		if _, err := s.pins.all.readAppended(more); err != nil {
			s.discardUnsaved()
			return damagedPins(err)
		}
	}
	s.head, s.version, s.loaded, s.failed = head, version, time.Now(), nil
	return nil
}

// loadBase loads the base that a head names, checks its hash, and replaces the pins in memory.
func (s *storedPins) loadBase(ctx context.Context, head pinsHead, headVersion string) (err error) {
	var base []byte
	var version string
	if head.base != [32]byte{} {
		if base, version, err = s.storage.Load(ctx, head.baseName()); err != nil {
			return store.Failed(err)
		}
		if sha256.Sum256(base) != head.base {
			if _, now, err := s.storage.Load(ctx, pinsHeadName); err != nil || now != headVersion {
				return store.Failed(store.ErrConflict) // another process has made a new one meanwhile
			}
			return damagedPins(fmt.Errorf("%s is missing or damaged", head.baseName()))
		}
	}
	all, err := head.parseWithBase(base)
	if err != nil {
		return damagedPins(err)
	}
	s.pins.all, s.base, s.baseVersion = all, base, version
	s.pins.changes.Add(1)
	return nil
}

func damagedPins(err error) error {
	e := errs.New(errs.CodeBadSeal, err, "the value %q in the storage", pinsHeadName)
	e.Hint = "Restore it from a copy. If you delete it, all pins and blocks are lost"
	return e
}

// discardUnsaved goes back to what was loaded or saved last, which is known to parse.
func (s *storedPins) discardUnsaved() {
	s.pins.all, _ = s.head.parseWithBase(s.base)
	s.pins.changes.Add(1)
}

// applyRule asks a rule about the newest pins, and saves its change. Unless that is saved, nothing changes. refused is
// what the rule has said about the pins in memory, and stands if no newer ones can be loaded.
func (s *storedPins) applyRule(rule func(*pinned) (pinChange, error), refused error) error {
	err := store.Retry(func(ctx context.Context) error {
		if err := s.load(ctx); err != nil {
			return err
		}
		var change pinChange
		change, refused = rule(&s.pins.all)
		if change == nil {
			return nil
		}
		var w pinWrite
		change(&s.pins.all, &w)
		if w.names {
			s.pins.changes.Add(1)
		}
		err := s.save(ctx, &w)
		if err != nil {
			s.discardUnsaved()
		}
		return err
	})
	if err == nil || refused != nil {
		return refused
	}
	return fmt.Errorf("%w: %w", errUnwritten, err)
}

func (s *storedPins) editByHand(edit func(*pinned) error) error {
	return s.applyRule(func(all *pinned) (pinChange, error) {
		next := all.clone()
		if err := edit(&next); err != nil {
			return nil, err
		}
		return func(all *pinned, w *pinWrite) { *all, w.whole = next, true }, nil
	}, nil)
}

// save writes a change to the Storage. It extends the head, or writes a new base if the change needs that or the head
// is full.
func (s *storedPins) save(ctx context.Context, w *pinWrite) (err error) {
	next := *s
	next.head = pinsHead{s.head.base, s.pins.all.knownOnly, slices.Concat(s.head.entries, w.entries)}
	whole := w.whole || len(next.head.entries) > pinsHeadBytes
	if whole {
		if next.base, err = marshalPinsBase(&s.pins.all); err != nil {
			return err
		}
		next.head.base, next.head.entries = sha256.Sum256(next.base), nil
		if next.baseVersion, err = s.storage.Save(ctx, next.head.baseName(), next.base, ""); err != nil {
			return store.Failed(err)
		}
	}
	if next.version, err = s.storage.Save(ctx, pinsHeadName, next.head.marshal(), s.version); err != nil {
		if whole && errors.Is(err, store.ErrConflict) { // after another error, the head may yet be saved
			next.dropBase(ctx)
		}
		return store.Failed(err)
	}
	if whole {
		s.dropBase(ctx)
	}
	*s = next
	return nil
}

// dropBase deletes the base unless the head names it: a Storage that repeats requests may conflict with its own
// success. A base that stays only takes room.
func (s *storedPins) dropBase(ctx context.Context) {
	b, _, err := s.storage.Load(ctx, pinsHeadName)
	if now, damaged := parsePinsHead(b); err == nil && damaged == nil && now.base != s.head.base && s.base != nil {
		s.storage.Save(ctx, s.head.baseName(), []byte{}, s.baseVersion)
	}
}
