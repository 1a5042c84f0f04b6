// Package pinstore remembers which identity key a name has and who owns a mailbox, so that no node can bring back an
// earlier one, and it stores what a person has decided about names. Package names checks the signatures first.
//
// A rule is a function that reads the pins, and returns a refusal, a change, or both. It changes nothing itself.
// Store.decide first asks the rule about the current pins. If a change results, it locks out other processes, loads
// what they have written, asks the rule again, and writes that change. Pins live in files (format.go), in a Storage,
// where a compare-and-swap replaces the lock (storage.go), or only in memory. The pins in a credentials file are laid
// over those of the host, which gets all that the client learns (carried.go and combine.go).
//
// Store.turn guards the pins in memory. Store.lock, the lock file, is taken before it, so turn is released during the
// wait for another process. Store.syncing is taken before both.
//
// These invariants hold:
//   - A rule may be asked more than once for one decision.
//   - Slices and records in the pins are replaced, never changed, so copies of the pins can share them.
//   - [Store.Revision] changes whenever a decision about a sender may come out differently.
//   - A person's change takes effect only if it is written, unless the pins are only in memory.
package pinstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	seenSuffix  = ".seen"
	knownSuffix = ".known"

	CacheFor = time.Second // how old the pins in memory may be while a session's messages are opened
	// While there are fewPins, each new one replaces the files. Later ones are appended, and the files are replaced
	// after a time that grows with them, so that this takes a fixed share of the time at most.
	fewPins    = 16
	waitPerPin = 200 * time.Microsecond
)

// errUnwritten wraps what has kept a change out of the files.
var errUnwritten = errors.New("pinning")

// Store keeps pins in sync with their files or Storage, which other processes change too. It is safe for concurrent use
// once Open or OpenIn has returned.
type Store struct {
	path    string       // empty: no files
	stored  *storedPins  // in place of files
	carried *carriedPins // in place of files; another store then does the work

	private  bool // the files are only a copy; see OpenPrivate
	copyLags bool // they lack a change; turn guards it

	changes atomic.Uint64 // rises whenever a sender may stand otherwise
	looked  atomic.Int64  // when revision last looked at the files, unix nanoseconds
	log     atomic.Pointer[slog.Logger]

	Context context.Context // ends the wait of a person's change for the lock; may be nil
	lock    store.Lock      // taken before turn, so that readers do not wait for another process
	syncing sync.Mutex      // held during Sync

	turn       sync.Mutex // held while the files are read or written
	all        pinned
	loaded     bool
	toml, seen os.FileInfo // what all was read from
	front, end int64       // where the front of pins.seen ends, and its last whole entry
	soon       *time.Timer // replaces the files
	readOnly   bool
	sawArrival bool   // see NoteArrival
	kept       []byte // entries that could not be written
}

// Open makes p use a file, and loads the pins. With an empty path they are kept in memory only.
func (p *Store) Open(path string) error {
	p.path, p.all = path, newPinned()
	return p.readPins(func(*pinned) {})
}

// LogTo sets the logger for problems that no call returns.
func (p *Store) LogTo(log *slog.Logger) { p.hostStore().log.Store(log) }

// hostStore returns the store that keeps what p learns.
func (p *Store) hostStore() *Store {
	if p.carried != nil {
		return p.carried.host
	}
	return p
}

// siblingPath returns the path of pins.toml with another suffix.
func (p *Store) siblingPath(suffix string) string {
	return strings.TrimSuffix(p.path, ".toml") + suffix
}

// Revision returns a number that stays the same for as long as what was decided about senders holds. It never waits
// for another goroutine.
func (p *Store) Revision(now time.Time) uint64 {
	if p.carried != nil {
		return p.changes.Load() + p.carried.host.Revision(now)
	}
	if time.Duration(now.UnixNano()-p.looked.Load()).Abs() >= CacheFor && p.turn.TryLock() {
		p.looked.Store(now.UnixNano())
		if p.refresh() != nil {
			p.changes.Add(1) // the next decision reports it
		}
		p.turn.Unlock()
	}
	return p.changes.Load()
}

// LocalRevision is like Revision, but does not load the pins from a Storage, which may hang.
func (p *Store) LocalRevision(now time.Time) uint64 {
	switch {
	case p.carried != nil:
		return p.changes.Load() + p.carried.host.LocalRevision(now)
	case p.stored != nil:
		return p.changes.Load()
	}
	return p.Revision(now)
}

// readPins calls read with the pins as they are now.
func (p *Store) readPins(read func(*pinned)) error {
	return p.applyRule(func(all *pinned) (pinChange, error) {
		read(all)
		return nil, nil
	})
}

// applyRule makes the change that a rule asks for, and returns the rule's error. The rule may be asked again.
func (p *Store) applyRule(rule func(*pinned) (pinChange, error)) error {
	if p.carried != nil {
		return p.carried.applyRule(rule)
	}
	p.turn.Lock()
	defer p.turn.Unlock()
	if err := p.refresh(); err != nil {
		return err
	}
	change, refused := rule(&p.all)
	if change == nil {
		return refused
	}
	if p.stored != nil {
		return p.stored.applyRule(rule, refused)
	}
	var w pinWrite
	apply := sync.OnceFunc(func() {
		change, refused = rule(&p.all)
		if change == nil { // Another goroutine or process was first.
			return
		}
		change(&p.all, &w)
		if w.names {
			p.changes.Add(1)
		}
	})
	if p.private {
		apply()
		p.copyChange(&w)
		return refused
	}
	if p.path != "" && !p.readOnly {
		err := p.withFileLock(func() error {
			apply()
			if change == nil {
				return nil
			}
			return p.writeChange(&w)
		})
		if err == nil {
			return refused
		}
		p.readOnly = store.IsReadOnly(err)
		if !p.readOnly {
			p.loaded = p.loaded && store.IsLocked(err)
			if refused != nil {
				return refused
			}
			return fmt.Errorf("%w: %w", errUnwritten, err)
		}
	}
	apply()
	if p.readOnly && len(p.kept) < pinsBytes {
		p.kept = append(p.kept, w.entries...)
	}
	return refused
}

// decideWithin is decide with a wait for the lock of another process, until ctx ends.
func (p *Store) decideWithin(ctx context.Context, rule func(*pinned) (pinChange, error)) error {
	return store.RetryLocked(ctx, func() error { return p.applyRule(rule) })
}

// editByHand makes a change that a person has asked for. Unless it is written, nothing changes.
func (p *Store) editByHand(edit func(*pinned) error) error {
	p.turn.Lock()
	defer p.turn.Unlock()
	defer p.changes.Add(1)
	if p.stored != nil {
		return p.stored.editByHand(edit)
	}
	if p.path == "" {
		return edit(&p.all)
	}
	change := func() error {
		all := p.all.clone()
		if err := edit(&all); err != nil {
			return err
		}
		return p.replaceFiles(all)
	}
	return p.RetryLocked(func() error { return p.withFileLock(change) })
}

// RetryLocked is [store.RetryLocked] with the context of p.
func (p *Store) RetryLocked(attempt func() error) error {
	return store.RetryLocked(cmp.Or(p.hostStore().Context, context.Background()), attempt)
}

// Sync writes the appended pins to pins.toml. For private pins, it only repairs the copy.
func (p *Store) Sync() error {
	if p.carried != nil {
		return p.carried.host.Sync()
	}
	p.syncing.Lock()
	defer p.syncing.Unlock()
	p.turn.Lock()
	defer p.turn.Unlock()
	if p.soon != nil {
		p.soon.Stop()
		p.soon = nil
	}
	if p.private {
		return p.repairCopy()
	}
	if p.end == p.front || p.readOnly {
		return nil
	}
	if err := p.withFileLock(func() error { return p.replaceFiles(p.all) }); !store.IsReadOnly(err) {
		return err
	}
	return nil
}

// withFileLock calls f with fresh pins, and keeps other processes from changing them. The caller holds p.turn, which is
// released during the wait for the lock.
func (p *Store) withFileLock(f func() error) error {
	p.turn.Unlock()
	resume := sync.OnceFunc(p.turn.Lock)
	defer resume()
	return p.lock.With(p.path+".lock", func() error {
		resume()
		if err := p.refresh(); err != nil {
			return err
		}
		return f()
	})
}

// writeChange appends a change to pins.seen. It replaces both files instead if the change needs that, the pins are few,
// or pins.seen has no clean end.
func (p *Store) writeChange(w *pinWrite) error {
	n := len(p.all.pins) + len(p.all.owners)
	if w.whole || n+len(p.all.held) <= fewPins || p.seen == nil || p.seen.Size() != p.end {
		return p.replaceFiles(p.all)
	}
	f, err := files.OpenFile(p.siblingPath(seenSuffix), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	if _, err = f.Write(w.entries); err == nil {
		p.end += int64(len(w.entries))
		p.seen, err = f.Stat()
	}
	if p.soon == nil { // after an error, the next change tries again
		p.soon = time.AfterFunc(CacheFor+time.Duration(n)*waitPerPin, func() { p.Sync() })
	}
	return errors.Join(err, f.Close())
}

// replaceFiles writes all pins to both files. It writes pins.toml first, and load reads that last, so nobody misses a
// pin on its way from one file to the other.
func (p *Store) replaceFiles(all pinned) error {
	toml, seen := marshalPins(all), marshalSeen(&all)
	if len(toml) > pinsBytes {
		return fmt.Errorf("%s would be larger than %d bytes: remove some pins", p.path, pinsBytes)
	}
	if err := durable.Replace(p.path, toml); err != nil {
		return err
	}
	if err := durable.Replace(p.siblingPath(seenSuffix), seen); err != nil {
		return err
	}
	p.all, p.front, p.end, p.readOnly, p.kept = all, int64(len(seen)), int64(len(seen)), false, nil
	var err error
	p.toml, p.seen, _, err = p.statFiles()
	return err
}

// statFiles returns the state of pins.toml and pins.seen, and whether the marker file for known-only exists.
func (p *Store) statFiles() (toml, seen os.FileInfo, knownOnly bool, err error) {
	seen, seenErr := store.Stat(p.siblingPath(seenSuffix))
	toml, tomlErr := store.Stat(p.path)
	mark, markErr := store.Stat(p.siblingPath(knownSuffix))
	return toml, seen, mark != nil, errors.Join(seenErr, tomlErr, markErr)
}

// refresh reads what has changed in the files.
func (p *Store) refresh() error {
	if p.stored != nil {
		return p.stored.refresh()
	}
	if p.path == "" || p.private {
		return nil
	}
	toml, seen, knownOnly, err := p.statFiles()
	same := p.loaded && store.Same(toml, p.toml) && knownOnly == p.all.knownOnly
	if err != nil || same && store.Same(seen, p.seen) {
		return err
	}
	defer p.changes.Add(1)
	if !same || !p.readNewEntries() {
		err = p.load()
	}
	p.loaded, p.all.knownOnly = err == nil, knownOnly
	return err
}

// readNewEntries reads what was appended to pins.seen. It returns false if more than that has happened.
func (p *Store) readNewEntries() bool {
	f, err := files.Open(p.siblingPath(seenSuffix))
	if err != nil {
		return false
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || !files.SameFile(info, p.seen) || info.Size() <= p.end || info.Size() > seenBytes {
		return false
	}
	b, err := io.ReadAll(io.NewSectionReader(f, p.end, info.Size()-p.end))
	if err != nil {
		return false
	}
	n, err := p.all.readAppended(b)
	p.seen, p.end = info, p.end+int64(n)
	return err == nil
}

// load reads both files in full, and replaces the pins in memory.
func (p *Store) load() error {
	b, seen, err := store.ReadSecret(p.siblingPath(seenSuffix), seenBytes)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	all, toml, err := readPins(p.path)
	if err != nil {
		return err
	}
	var appended []byte
	var n int
	if seen != nil {
		if appended, err = all.readFront(b); err == nil {
			n, err = all.readAppended(appended)
		}
	}
	if err != nil {
		e := errs.New(errs.CodeBadSeal, err, "%s", p.siblingPath(seenSuffix))
		e.Hint = "Restore the file from a copy, or delete it. If you delete it, keys and owners stay pinned, but " +
			"principals, blocks and the newest key records are lost, and you must repeat each sealmq trust add"
		return e
	}
	p.all, p.toml, p.seen, p.front = all, toml, seen, int64(len(b)-len(appended))
	p.end = p.front + int64(n)
	return p.restoreUnwritten()
}

// restoreUnwritten repeats the changes that could not be written, after the pins were loaded again.
func (p *Store) restoreUnwritten() error {
	if p.readOnly && p.sawArrival {
		markAllOlder(&p.all, new(pinWrite))
	}
	if len(p.kept) == 0 {
		return nil
	}
	loaded := p.all.clone()
	_, err := p.all.readAppended(p.kept)
	for name := range loaded.pins { // A learned pin must not undo a person's later decision, such as a block.
		k, _ := loaded.effectivePin(name)
		if k.Blocked || k.hasAny() || k.marks&markAdded != 0 {
			p.all.putName(k)
		}
	}
	for mailbox, box := range loaded.owners { // Nor must a title.
		if !box.origin.isLearned() && p.all.owners[mailbox].origin != box.origin {
			p.all.setOwner(mailbox, box.name)
			p.all.owners[mailbox] = box
		}
	}
	return err
}
