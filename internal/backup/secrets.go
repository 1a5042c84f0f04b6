package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// SecretsLife is the retention period of a run's secrets. The newest secrets are always kept. With a daily backup or
// prune, an erased mailbox becomes unreadable in all backups within 7 days.
const SecretsLife = 6 * 24 * time.Hour

// secretsEnded reports whether the secrets of a backup are past their life.
func (s *Series) secretsEnded(l *List) bool {
	older := l.olderSecretsEnd()
	return time.Since(s.index().dates[l.Run]) > SecretsLife || !older.IsZero() && time.Now().After(older)
}

// secretsIndex has what it takes to find the secrets for one backup, so that a pass over all need not sort them again.
type secretsIndex struct {
	dates   map[ID]time.Time
	lenders []string // the lists that may have their secrets: see listLenders
}

func (s *Series) index() *secretsIndex {
	if s.indexed == nil {
		runs, dates, lists := s.secretRuns(), s.dates(), s.numbered(listDir)
		s.indexed = &secretsIndex{dates, only(lists, func(name string) bool {
			_, found := slices.BinarySearchFunc(runs, runOfList(name), ID.compare)
			return found || time.Since(dates[runOfList(name)]) <= SecretsLife || name == lists[len(lists)-1]
		})}
	}
	return s.indexed
}

// listLenders returns the lists after l that may have their secrets, the oldest first. Those are the ones whose secrets
// must still exist, and the earlier ones whose secrets the destination lists.
func (s *Series) listLenders(ctx context.Context, l *List) ([]string, error) {
	if s.listed == indexFiles {
		dir := s.prefix + secretsDir
		expired := destination.Range{
			After: dir + l.Run.timePrefix(), Before: dir + NewID(time.Now().Add(-SecretsLife)).timePrefix(),
		}
		if expired.After < expired.Before {
			if err := s.listMore(ctx, expired); err != nil {
				return nil, &Fault{"the destination", ErrUnread, err}
			}
		}
	}
	lenders := s.index().lenders
	i, found := slices.BinarySearch(lenders, l.name())
	if found {
		i++
	}
	return lenders[i:], nil
}

// dates returns, for the run of each backup, the time by which it had begun. That is its own time, unless a later
// backup has an earlier one: a clock that was ahead must not make secrets last longer.
func (s *Series) dates() map[ID]time.Time {
	dates := map[ID]time.Time{}
	var earliest time.Time
	for _, name := range slices.Backward(s.numbered(listDir)) {
		run := runOfList(name)
		if earliest.IsZero() || run.Time().Before(earliest) {
			earliest = run.Time()
		}
		dates[run] = earliest
	}
	return dates
}

// deletionDates is [Series.dates] for what is deleted by age. It corrects only times that are still in the future, so
// that a backup with too early a time does not end all those before it.
func (s *Series) deletionDates(now time.Time) map[ID]time.Time {
	dates := s.dates()
	for run := range dates {
		if !run.Time().After(now) {
			dates[run] = run.Time()
		}
	}
	return dates
}

// withHidden returns the objects that [eachWithHidden] finds, in order.
func withHidden(ctx context.Context, store destination.Store, prefix string, within ...destination.Range) (
	all []destination.Object, err error) {
	err = eachWithHidden(ctx, store, prefix, within, func(o destination.Object) { all = append(all, o) })
	if err != nil && !errors.Is(err, destination.ErrVersionsUnknown) {
		return nil, err
	}
	slices.SortFunc(all, compareNames)
	return all, err
}

// eachWithHidden calls fn with the objects below a prefix, and with those that a bucket still keeps behind delete
// markers. If the bucket does not tell of these, it goes through the others, and returns
// [destination.ErrVersionsUnknown].
func eachWithHidden(ctx context.Context, store destination.Store, prefix string, within []destination.Range,
	fn func(destination.Object)) error {
	if len(within) == 0 {
		within = []destination.Range{{}}
	}
	var unknown error
	var shown []destination.Object
	flush := func(r destination.Range) error {
		objects, err := addHidden(ctx, store, prefix, r, shown)
		if shown = nil; errors.Is(err, destination.ErrVersionsUnknown) {
			unknown, err = err, nil
		}
		for _, o := range objects {
			fn(o)
		}
		return err
	}
	for _, rest := range within {
		for some, err := range listInBatches(ctx, store, prefix, rest) {
			if shown = append(shown, some...); len(shown) >= listBatch {
				done := rest
				rest.After = shown[len(shown)-1].Name
				done.Before = justAfter(rest.After)
				err = cmp.Or(err, flush(done))
			}
			if err != nil {
				return err
			}
		}
		if err := flush(rest); err != nil {
			return err
		}
	}
	return unknown
}

// justAfter returns the end of a range whose last name is given. No name has a character below the space.
func justAfter(name string) string { return name + " " }

// addHidden adds the hidden objects of a range to those that its listing has shown.
func addHidden(ctx context.Context, store destination.Store, prefix string, r destination.Range,
	objects []destination.Object) ([]destination.Object, error) {
	histories, err := store.ListVersions(ctx, prefix, r)
	if errors.Is(err, destination.ErrNoVersions) {
		return objects, nil
	}
	for _, h := range histories {
		if h.Versions > 0 { // hidden or not: it may have been hidden between the two listings, or shown again
			objects = append(objects, destination.Object{Name: h.Name, Size: h.Size})
		}
	}
	slices.SortStableFunc(objects, compareNames)
	return slices.CompactFunc(objects, func(a, b destination.Object) bool { return a.Name == b.Name }), err
}

// endSecrets deletes the secrets that have ended, hidden ones too.
func (r *removal) endSecrets(ctx context.Context, newest *List, now time.Time) error {
	var objects []destination.Object
	err := r.list(ctx, secretsDir, nil, func(o destination.Object) { objects = append(objects, o) })
	if err != nil {
		return err
	}
	return r.removeSecrets(ctx, newest, r.series.endedSecrets(objects, newest, now))
}

// endUnlistedSecrets looks for the objects of some backups that the listing has left out. It deletes the secrets among
// them that have ended.
func (r *removal) endUnlistedSecrets(ctx context.Context, lists []*List, newest *List, now time.Time) error {
	found, err := r.series.lookForAll(ctx, lists)
	found = slices.DeleteFunc(found, func(o destination.Object) bool { return !strings.HasPrefix(o.Name, secretsDir) })
	if len(found) == 0 {
		return err
	}
	if ended := r.series.endedSecrets(found, newest, now); len(ended) > 0 {
		return r.removeSecrets(ctx, newest, ended)
	}
	return nil
}

// endedSecrets returns the secrets among some files that have ended. Those of the newest backup stay at any age.
func (s *Series) endedSecrets(files []destination.Object, newest *List, now time.Time) (ended []destination.Object) {
	needed, dates := newest.secretRuns(), s.deletionDates(now)
	for _, o := range files {
		o.Name = strings.TrimPrefix(o.Name, s.prefix)
		run, ok := runOf(o.Name)
		date, finished := dates[run]
		if !finished {
			date = run.Time()
		}
		mayBeAtWork := !finished && run.compare(newest.Run) > 0
		if ok && !slices.Contains(needed, run) && !mayBeAtWork && now.Sub(date) > SecretsLife {
			ended = append(ended, o)
		}
	}
	return ended
}

// removeSecrets deletes nothing if the secrets of the newest backup or their ring cannot be read: without secrets, no
// backup is of any use.
func (r *removal) removeSecrets(ctx context.Context, newest *List, ended []destination.Object) error {
	if faults := r.series.check(ctx, newest.withRings(newest.secrets()), new(Progress)); len(faults) > 0 {
		return faults[0]
	}
	var names, hidden []string
	for _, o := range ended {
		names = append(names, o.Name)
		if !r.series.files.has(o.Name) {
			hidden = append(hidden, o.Name)
		}
	}
	r.series.note(ended...)
	stayed := r.Refused
	_, err := r.removeAll(ctx, names)
	r.Secrets += r.Refused - stayed
	for _, name := range hidden { // No restore can read those that stay.
		r.series.noteAbsent(name)
	}
	return err
}

// SecretsUnknownMillis is reported as the time of the oldest secrets if their age is unknown, or if they may contain
// any erased mailbox.
const SecretsUnknownMillis = 1

// EndSecrets deletes the secrets that had expired at the time of the run, or at sure if that is earlier. Call it after
// Finish. It returns the start time of the oldest run, of any of the cluster's signers, that still has secrets at the
// destination. That time is valid even with an error, because nodes may lack permission to delete.
//
// If that check is not due, it returns its last result, which overstates the age of this signer's secrets at worst.
func (r *Run) EndSecrets(ctx context.Context, sure time.Time) (oldest time.Time, err error) {
	if !r.isDue(secretsPhase) {
		return r.o.OldestSecrets, nil
	}
	if r.list.Time().Before(sure) {
		sure = r.list.Time()
	}
	objects, unknown := r.listSecrets(ctx)
	if ended := r.series.endedSecrets(objects, &r.list, sure); len(ended) > 0 {
		ending := &removal{series: r.series, untilRefused: true}
		err = ending.removeSecrets(ctx, &r.list, ended)
		err = errors.Join(err, ending.Failure)
		if ending.Files > 0 { // A delete that has succeeded does not prove that the object is gone.
			objects, unknown = r.listSecrets(ctx)
		}
	}
	if unknown == nil {
		oldest, unknown = r.oldestSecrets(objects)
	}
	if unknown == nil {
		unknown = r.checkSecretsListed(ctx, objects, oldest)
	}
	if unknown != nil {
		return time.UnixMilli(SecretsUnknownMillis), fmt.Errorf("the age of the oldest secrets is unknown: %w", unknown)
	}
	return oldest, err
}

// bulkDirs have most of a signer's files, and say nothing about its secrets.
var bulkDirs = []string{listDir, runDir}

// listSecrets lists the cluster's other signers without bulkDirs. Of this signer, it lists the markers, and at least
// the secrets that are expired, the oldest, or misdated. Hidden files are included.
func (r *Run) listSecrets(ctx context.Context) ([]destination.Object, error) {
	s := r.series
	own := destination.Object{Name: s.prefix + r.list.of(KindSecrets, 0)[0].name(), Written: r.list.Time()}
	first, err := r.listFirstSecrets(ctx, own.Name)
	if err != nil {
		return first, err
	}
	others, err := withHidden(ctx, s.store, fmt.Sprintf("%x/", s.Cluster),
		destination.Range{Before: s.inDir(initPrefix).Before, Without: bulkDirs},
		destination.Range{After: own.Name, Without: bulkDirs})
	misdated := slices.ContainsFunc(others, func(o destination.Object) bool {
		run, ok := runOf(strings.TrimPrefix(o.Name, s.prefix))
		return ok && r.misdated(run)
	})
	if misdated && err == nil { // Only the lists tell when those secrets end.
		err = s.list(ctx)
	}
	return slices.SortedFunc(slices.Values(slices.Concat(first, others, []destination.Object{own})), compareNames), err
}

// listFirstSecrets lists at least the expired and the oldest of this signer's secrets before those of the run.
func (r *Run) listFirstSecrets(ctx context.Context, own string) (objects []destination.Object, err error) {
	s, expired := r.series, r.list.Time().Add(-SecretsLife)
	dir := s.prefix + secretsDir
	likely := slices.MaxFunc([]time.Time{expired, r.o.OldestSecrets}, time.Time.Compare).Add(checkEvery)
	hasRun := func(o destination.Object) bool {
		_, ok := runOf(strings.TrimPrefix(o.Name, s.prefix))
		return ok
	}
	for _, end := range slices.Compact([]string{min(dir+NewID(likely).timePrefix(), own), own}) {
		objects, err = withHidden(ctx, s.store, dir, destination.Range{Before: end})
		if err != nil || slices.ContainsFunc(objects, hasRun) {
			break
		}
	}
	return objects, err
}

func compareNames(a, b destination.Object) int { return strings.Compare(a.Name, b.Name) }

// oldestSecrets returns the time of the oldest secrets in the result of listSecrets.
func (r *Run) oldestSecrets(objects []destination.Object) (time.Time, error) {
	oldest, all := r.list.Time(), allSeries(r.series.store, objects)
	for _, s := range all {
		secrets := s.secretRuns()
		if len(secrets) == 0 {
			continue
		}
		// A cluster does not hear of what another one erases, so its later secrets have those mailboxes too.
		life := lifeOf(s, objects)
		if s.Signer != r.series.Signer && slices.ContainsFunc(all, func(other *Series) bool {
			return other != s && life.overlaps(lifeOf(other, objects))
		}) {
			return time.Time{}, fmt.Errorf("signer %s has secrets at the destination and was in use at the same time "+
				"as another signer", s.Signer)
		}
		if r.misdated(secrets[len(secrets)-1]) { // nobody knows which erasures came after it
			return time.Time{}, errors.New("some secrets are dated in the future, because the time was set back")
		}
		if secrets[0].Time().Before(oldest) {
			oldest = secrets[0].Time()
		}
	}
	return oldest, nil
}

// checkSecretsListed fails if secrets can be read that are older than the oldest which listSecrets has found. A listing
// that ends early still begins with a signer's oldest secrets, unless it has none of them. The secrets of that signer's
// newest backup show whether that is so.
func (r *Run) checkSecretsListed(ctx context.Context, objects []destination.Object, oldest time.Time) error {
	for _, s := range allSeries(r.series.store, objects) {
		newest := r.previous
		if s.Signer != r.series.Signer {
			if len(s.secretRuns()) > 0 {
				continue
			}
			s.listed = indexFiles
			err := s.listWholeDir(ctx, listDir)
			if err == nil {
				newest, err = s.newest(ctx)
			}
			if err != nil {
				return err
			}
		}
		if !newest.Run.Time().Before(oldest) && s.Signer == r.series.Signer {
			continue
		}
		own := newest.of(KindSecrets, 0)
		if _, err := s.lookFor(ctx, own); err != nil {
			return err
		}
		if slices.ContainsFunc(own, func(o Object) bool { return !errors.Is(s.present(&o), ErrMissing) }) {
			return fmt.Errorf("the destination does not list the secrets of backup %d of signer %s, although they can "+
				"be read", newest.Number, s.Signer)
		}
	}
	return nil
}

// secretRuns returns the runs that have secrets, the oldest first.
func (s *Series) secretRuns() (runs []ID) {
	for _, name := range s.names(secretsDir) {
		if run, ok := runOf(name); ok {
			runs = append(runs, run)
		}
	}
	return slices.Compact(runs)
}
