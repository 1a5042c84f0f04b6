package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// Pruned reports what Prune deleted, or would delete in a dry run.
type Pruned struct {
	Removed
	Backups int
	Kept    []Restorable // oldest first
}

// Prune deletes expired secrets and the backups past their retention, except the two newest. It then deletes the
// objects that no remaining backup needs. It is safe to interrupt Prune and to run it during a backup, because a
// manifest is deleted before its objects, and a run reuses only the newest backup and later runs. The files of those
// later runs are left to [Series.RemoveLeftovers]. Call [Series.ListAll] first.
func (s *Series) Prune(ctx context.Context, keep Retention, now time.Time, dry bool) (p Pruned, err error) {
	r := &removal{series: s, dry: dry}
	defer func() { p.Removed = r.Removed }()
	if s.listed != allFiles {
		return p, errNotListed
	}
	newest, err := s.Backup(ctx, 0, Head{})
	if err != nil {
		return p, err
	}
	if err := s.checkPresent(ctx, newest.Objects); err != nil {
		return p, err
	}
	if err := r.endSecrets(ctx, newest, now); err != nil { // first, because erasures wait for it
		return p, err
	}
	if err := s.checkStrays(ctx); err != nil {
		return p, err
	}
	lists, dates := s.numbered(listDir), s.deletionDates(now)
	var second uint64 // the number of the backup before the newest: numbers may have gaps
	for _, name := range lists {
		if number := numberOf(listDir, name); number < newest.Number {
			second = number
		}
	}
	recent, thin := newest.Run, thinning{every: keep.Thin}
	defer s.files.clearMarks()
	for names := range slices.Chunk(lists, smallInFlight) {
		some, errs := s.readLists(ctx, names)
		if err := cmp.Or(errs...); err != nil {
			return p, err
		}
		if err := r.endUnlistedSecrets(ctx, some, newest, now); err != nil {
			return p, err
		}
		var due []string
		for _, l := range some {
			if age := now.Sub(dates[l.Run]); l.Number >= second {
				recent = slices.MinFunc([]ID{recent, l.Run}, ID.compare)
			} else if age > keep.Keep || age > ThinAfter && !thin.picks(l, s.Restorable(l)) {
				due = append(due, l.name())
			}
		}
		locked := r.Locked
		if _, err := r.removeAll(ctx, due); err != nil {
			return p, err
		}
		if len(due) > 1 && r.Locked-locked == len(due) {
			thin.every = 0 // The thousands of younger lists are locked too.
		}
		for _, l := range some {
			if r.isGone(l.name()) {
				p.Backups++
				continue
			}
			p.Kept = append(p.Kept, s.Restorable(l))
			s.files.mark(l.Objects)
		}
	}
	LendSecrets(p.Kept, now)
	err = r.removeEach(ctx, s.files.unmarked(func(run ID) bool {
		date, finished := dates[run]
		return run.compare(recent) < 0 || finished && date.Before(run.Time())
	}))
	if err != nil {
		return p, err
	}
	return p, r.confirm(ctx)
}

// checkStrays fails if a file that was set aside as a stray may be the list of a backup, whose objects would then pass
// for unneeded.
func (s *Series) checkStrays(ctx context.Context) error {
	var rings []Object
	for _, name := range s.strays {
		rings = append(rings, ringOf(runOfList(name)))
	}
	if _, err := s.lookFor(ctx, rings); err != nil {
		return err
	}
	hasFiles, dates := s.files.runs(), s.dates()
	for _, name := range s.strays {
		if _, finished := dates[runOfList(name)]; hasFiles[runOfList(name)] && !finished {
			cause := errors.New("several files are named as the manifest of this run, and no signed one was found")
			return &Fault{s.prefix + name, ErrDamaged, cause}
		}
	}
	return nil
}

// Restorable describes what a restore of a backup would find, as far as that shows without downloading objects.
type Restorable struct {
	Number  uint64
	Time    time.Time
	Missing int // objects other than secrets that are absent or have the wrong size
	// SecretsOf is the backup whose secrets a restore uses, or 0 if there is none. If it is a later backup, mailboxes
	// that were deleted before SecretsTime are not restored.
	SecretsOf   uint64
	SecretsTime time.Time

	olderEnd time.Time // from [List.olderSecretsEnd]
}

// Broken reports whether a restore would fail.
func (r Restorable) Broken() bool { return r.Missing > 0 || r.SecretsOf == 0 }

// Restorable describes a backup without considering the secrets of later backups. See [LendSecrets]. The series
// must have looked for the objects, as [Series.Each] does.
func (s *Series) Restorable(l *List) Restorable {
	r, own := Restorable{Number: l.Number, Time: l.Time(), olderEnd: l.olderSecretsEnd()}, s.knowsSecrets(l)
	if own {
		r.SecretsOf, r.SecretsTime = r.Number, r.Time
	}
	for i := range l.Objects {
		if o := &l.Objects[i]; (own || o.Kind != KindSecrets) && s.present(o) != nil {
			r.Missing++
		}
	}
	return r
}

// LendSecrets assigns to each backup whose secrets have expired the secrets of the next backup that has some, as a
// restore does. all must be sorted oldest first.
func LendSecrets(all []Restorable, now time.Time) {
	var next Restorable
	date := now
	for i, r := range slices.Backward(all) {
		if r.Time.Before(date) { // see [Series.dates]
			date = r.Time
		}
		if r.SecretsOf != 0 {
			next = r
		} else if now.Sub(date) > SecretsLife || !r.olderEnd.IsZero() && now.After(r.olderEnd) {
			all[i].SecretsOf, all[i].SecretsTime = next.SecretsOf, next.SecretsTime
		}
	}
}
