package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// inFlight is how many objects are read or written at a time.
const inFlight = 4

// Progress reports the progress of a long operation in bytes. It is safe for concurrent use.
type Progress struct{ Done, Total atomic.Int64 }

// Verified is the result of [Series.Verify].
type Verified struct {
	List    *List // the requested backup or, with all, the newest backup if the requested one was pruned meanwhile
	Head    Head  // the number of that backup and of the ledger entries
	Backups []VerifiedBackup
	Objects int
	Bytes   int64
	Faults  []*Fault
	// Extra lists the files in the signer's directory that SealMQ would not have written. Restores ignore them. Only
	// with all does it cover the directories of the objects.
	Extra []string
	// OtherLedgers are no faults of this series, because no backup repairs them and anybody can make up a signer.
	OtherLedgers []OtherLedger

	needed   map[string]bool // by name
	finished map[ID]bool     // by run
}

// VerifiedBackup is the result of [Series.Verify] for one backup.
type VerifiedBackup struct {
	Number  uint64
	Time    time.Time
	Objects int
	Bytes   int64
	State   error // nil if intact; otherwise ErrDamaged, ErrMissing or, if nothing worse was found, ErrUnread
}

// NewestDamaged returns the number of the newest backup that was found damaged or incomplete, 0 if none was.
func (v *Verified) NewestDamaged() (number uint64) {
	for _, b := range v.Backups {
		if spoilt(b.State) {
			number = max(number, b.Number)
		}
	}
	return number
}

// Verify reads the ledger and everything that a restore of the backup needs, and checks it against the signatures. With
// all, it also verifies the other backups that exist when it starts. It writes nothing.
//
// Verify can run during a prune, which deletes a manifest before its objects. When a file is missing, Verify checks
// again which backups exist and which secrets they use.
func (s *Series) Verify(ctx context.Context, l *List, expect Head, all bool, p *Progress) (*Verified, error) {
	lists := []string{l.name()}
	if all {
		if err := s.ListAll(ctx); err != nil {
			return nil, err
		}
		lists = s.numbered(listDir)
	}
	read := map[string]*Fault{} // by name; nil for an object that is whole
	for {
		v, unread, err := s.survey(ctx, l, lists, read)
		if err != nil {
			return nil, err
		}
		for i := range unread {
			read[unread[i].name()] = nil
		}
		var found Verified
		for _, err := range s.check(ctx, unread, p) {
			if err := found.note(err); err != nil {
				return nil, err
			}
		}
		if len(found.Faults) == 0 {
			return v, s.verifyRest(ctx, v, expect)
		}
		for _, f := range found.Faults {
			read[strings.TrimPrefix(f.Name, s.prefix)] = f
		}
		if !slices.ContainsFunc(found.Faults, func(f *Fault) bool { return f.State == ErrMissing }) {
			continue
		}
		if err := s.listAgain(ctx); err != nil {
			return nil, &Fault{"the destination", ErrUnread, err}
		}
		if s.files.has(l.name()) || s.info().Newest <= l.Number {
			continue
		}
		if !all {
			return nil, fmt.Errorf("%w: backup %d was pruned while it was being read", ErrNoBackup, l.Number)
		}
		if l, err = s.Backup(ctx, 0, expect); err != nil {
			return nil, err
		}
		lists = append(lists, l.name())
	}
}

// survey says how the backups with these lists stand, by the objects that were read so far. It also returns the objects
// that they need and that were not read yet. A list that has gone was pruned, unless it is that of l.
func (s *Series) survey(ctx context.Context, l *List, lists []string, read map[string]*Fault) (
	v *Verified, unread []Object, err error) {
	v = &Verified{List: l, Head: Head{Backup: l.Number}, needed: map[string]bool{}, finished: map[ID]bool{}}
	for _, name := range lists {
		one, needed := l, []Object(nil)
		if err = nil; name != l.name() {
			if one, err = s.readList(ctx, name); errors.Is(err, ErrMissing) {
				continue
			}
		}
		b := VerifiedBackup{Number: numberOf(listDir, name), Time: runOfList(name).Time()}
		if err == nil {
			v.Head.Ledger, v.finished[one.Run] = max(v.Head.Ledger, one.Ledger), true
			needed, _, err = s.needs(ctx, one)
		}
		if fault, ok := errors.AsType[*Fault](err); ok {
			v.Faults, b.State = append(v.Faults, fault), fault.State
		} else if err != nil {
			return nil, nil, err
		}
		for _, o := range needed {
			name := o.name()
			fault, was := read[name]
			if b.Objects, b.Bytes = b.Objects+1, b.Bytes+o.Size; fault != nil && !spoilt(b.State) {
				b.State = fault.State
			}
			if v.needed[name] {
				continue
			}
			v.needed[name], v.Objects, v.Bytes = true, v.Objects+1, v.Bytes+o.Size
			if !was {
				unread = append(unread, o)
			} else if fault != nil {
				v.Faults = append(v.Faults, fault)
			}
		}
		v.Backups = append(v.Backups, b)
	}
	return v, unread, nil
}

// verifyRest adds the ledgers, and the files that nothing needs.
func (s *Series) verifyRest(ctx context.Context, v *Verified, expect Head) error {
	// An entry may have come between the listing of the ledger and that of a backup which counts it.
	if err := s.listWholeDir(ctx, ledgerDir); err != nil {
		return &Fault{"the destination", ErrUnread, err}
	}
	var faults []error
	_, v.Head.Ledger, faults = s.readLedger(ctx, 0, max(expect.Ledger, v.Head.Ledger))
	for _, err := range faults {
		if err := v.note(err); err != nil {
			return err
		}
	}
	slices.SortFunc(v.Faults, func(a, b *Fault) int { return strings.Compare(a.Name, b.Name) })
	for name := range s.files.names("") {
		run, ofRun := runOf(name)
		known := ofRun && (!v.finished[run] || v.needed[name] || isPart(name)) || strings.HasPrefix(name, initPrefix) ||
			numberOf(listDir, name) > 0 || numberOf(ledgerDir, name) > 0 || name == formerFile
		if !known {
			v.Extra = append(v.Extra, s.prefix+name)
		}
	}
	for _, name := range s.strays {
		v.Extra = append(v.Extra, s.prefix+name)
	}
	slices.Sort(v.Extra)
	v.OtherLedgers = s.checkOtherLedgers(ctx, v.List)
	return context.Cause(ctx)
}

// note takes in a fault, and returns any other error.
func (v *Verified) note(err error) error {
	if fault, ok := errors.AsType[*Fault](err); ok {
		v.Faults = append(v.Faults, fault)
		return nil
	}
	return err
}

var errGivenUp = errors.New("skipped because several other files could not be read")

// check reads objects, and returns what is wrong with them. It gives up when several could not be read: the destination
// was asked for minutes about each.
func (s *Series) check(ctx context.Context, objects []Object, p *Progress) (faults []error) {
	for i := range objects {
		p.Total.Add(objects[i].Size)
	}
	var mu sync.Mutex
	var unread atomic.Int32
	var work errgroup.Group
	work.SetLimit(inFlight)
	for i := range objects {
		work.Go(func() error {
			var err error = &Fault{s.prefix + objects[i].name(), ErrUnread, errGivenUp}
			if unread.Load() < inFlight {
				_, err = s.readObject(ctx, &objects[i])
			}
			if p.Done.Add(objects[i].Size); err == nil {
				return nil
			}
			if !spoilt(err) {
				unread.Add(1)
			}
			mu.Lock()
			defer mu.Unlock()
			faults = append(faults, err)
			return nil
		})
	}
	work.Wait()
	return faults
}
