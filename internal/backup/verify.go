package backup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// inFlight is how many objects are read or written at a time.
const inFlight = 4

// Progress says how far long work is, in bytes. Any goroutine may read it.
type Progress struct{ Done, Total atomic.Int64 }

// Verified is what Verify has found.
type Verified struct {
	Head    Head // the backup that was verified, and the entries of the ledger
	Objects int
	Bytes   int64
	Faults  []*Fault
	// Extra are files among the signer's that SealMQ would not have written. No restore reads them.
	Extra []string
}

// Verify reads the ledger and all that a restore of a backup needs, and checks it against what the signer has signed.
// With all, it does so for every other backup, too. It writes nothing.
func (s *Series) Verify(ctx context.Context, l *List, expect Head, all bool, p *Progress) (*Verified, error) {
	v := &Verified{Head: Head{Backup: l.Number}}
	var objects []Object
	seen, finished := map[string]bool{}, map[ID]bool{}
	add := func(l *List, err error) error {
		var needed []Object
		if err == nil {
			expect.Ledger, finished[l.Run] = max(expect.Ledger, l.Ledger), true
			needed, _, err = s.needs(ctx, l)
		}
		for _, o := range needed {
			if !seen[o.name()] {
				seen[o.name()], objects = true, append(objects, o)
				v.Objects, v.Bytes = v.Objects+1, v.Bytes+o.Size
			}
		}
		return v.note(err)
	}
	err := add(l, nil)
	if err == nil && all {
		err = s.Each(ctx, add)
	}
	if err != nil {
		return nil, err
	}
	var faults []error
	_, v.Head.Ledger, faults = s.readLedger(ctx, 0, expect.Ledger)
	for _, err := range append(faults, s.check(ctx, objects, p)...) {
		if err := v.note(err); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(v.Faults, func(a, b *Fault) int { return strings.Compare(a.Name, b.Name) })
	for _, name := range s.names("") {
		run, ofRun := runOf(name)
		known := ofRun && (!finished[run] || seen[name] || isPart(name)) || strings.HasPrefix(name, initPrefix) ||
			numberOf(listDir, name) > 0 || numberOf(ledgerDir, name) > 0
		if !known {
			v.Extra = append(v.Extra, s.prefix+name)
		}
	}
	return v, nil
}

// note takes in a fault, and returns any other error.
func (v *Verified) note(err error) error {
	if fault, ok := errors.AsType[*Fault](err); ok {
		v.Faults = append(v.Faults, fault)
		return nil
	}
	return err
}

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
			if unread.Load() >= inFlight {
				return nil
			}
			_, err := s.readObject(ctx, &objects[i])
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
