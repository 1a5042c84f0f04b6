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

// life is from when to when a signer has written to a destination.
type life struct{ first, last time.Time }

// extend makes the life include a time.
func (l *life) extend(t time.Time) {
	if l.first.IsZero() || t.Before(l.first) {
		l.first = t
	}
	if l.last.IsZero() || t.After(l.last) {
		l.last = t
	}
}

// traces has the times in the names of a signer's files, and their dates at the destination.
type traces struct{ named, written life }

// note takes in the files of a series among some objects.
func (t *traces) note(s *Series, objects []destination.Object) {
	for _, o := range objects {
		name, own := strings.CutPrefix(o.Name, s.prefix)
		if !own {
			continue
		}
		id, ok := runOf(name)
		if ok || strings.HasPrefix(name, initPrefix) && fromHex(id[:], strings.TrimPrefix(name, initPrefix)) {
			t.named.extend(id.Time())
		}
		if !o.Written.IsZero() { // a hidden object has no date
			t.written.extend(o.Written)
		}
	}
}

// life takes the beginning from names where it can, because a copy of the destination has new dates. It takes the end
// from the destination's dates, because a name may be dated in the future.
func (t *traces) life() life {
	return life{cmp.Or(t.named, t.written).first, cmp.Or(t.written, t.named).last}
}

func lifeOf(s *Series, objects []destination.Object) life {
	var t traces
	t.note(s, objects)
	return t.life()
}

func (l life) overlaps(other life) bool {
	return l.last.After(other.first) && other.last.After(l.first)
}

// FormerRefusal is an error that explains why a signer's backups were not deleted, and what to do.
type FormerRefusal string

func (r FormerRefusal) Error() string { return string(r) }

// formerSilence is for how long an earlier signer must have written nothing. A rehearsal can fit between two of
// its backups, and then looks like its successor.
const formerSilence = 48 * time.Hour

// Former selects the signer whose backups [Series.RemoveFormer] deletes.
type Former struct {
	Signer Signer
	// Rehearsal also deletes the signer's ledger. Otherwise the ledger is kept for restores to apply, because without a
	// key it is impossible to tell whether the current cluster has all of its entries.
	Rehearsal bool
	Verified  uint64 // the current signer's newest verified backup, or 0 if there is none
}

// RemoveFormer deletes the backups and secrets of another signer of the cluster, including hidden versions. s must be
// the series of the current signer. It is safe to interrupt RemoveFormer and run it again.
func (s *Series) RemoveFormer(ctx context.Context, f Former, now time.Time, dry bool) (p Pruned, err error) {
	r := &removal{series: newSeries(s.store, s.Cluster, f.Signer), dry: dry}
	defer func() { p.Removed = r.Removed }()
	if err := s.mayRemove(ctx, f, now); err != nil {
		return p, err
	}
	if err := r.list(ctx, "", nil, func(o destination.Object) { r.series.files.add(o.Name, o.Size) }); err != nil {
		return p, err
	} else if r.series.files.count == 0 && r.Failure == nil {
		return p, fmt.Errorf("%w: %s", ErrForeign, f.Signer)
	}
	// Once the manifests are gone, nothing leads to the files that the listing has left out.
	for names := range slices.Chunk(r.series.numbered(listDir), smallInFlight) {
		lists, errs := r.series.readLists(ctx, names)
		_, err := r.series.lookForAll(ctx, lists)
		if err := cmp.Or(err, cmp.Or(slices.DeleteFunc(errs, isUseless)...)); err != nil {
			return p, err
		}
	}
	// Without its init files, a cluster that still runs with that signer writes no more, and says so.
	if _, err := r.removeAll(ctx, r.series.names(initPrefix)); err != nil {
		return p, err
	}
	refused := r.Refused
	if _, err := r.removeAll(ctx, r.series.names(secretsDir)); err != nil {
		return p, err
	}
	r.Secrets = r.Refused - refused
	lists := len(r.series.numbered(listDir))
	_, err = r.removeAll(ctx, r.series.names(listDir))
	if p.Backups = lists - len(r.series.numbered(listDir)); err != nil {
		return p, err
	}
	if err := r.removeEach(ctx, r.series.files.unmarked(func(ID) bool { return true })); err != nil {
		return p, err
	}
	_, err = r.removeAll(ctx, only(r.series.files.otherNames(), func(name string) bool {
		return f.Rehearsal || !outlastsSigner(name)
	}))
	if err != nil {
		return p, err
	}
	return p, r.confirm(ctx)
}

// isUseless reports whether the error of reading a manifest says that this version can never read it.
func isUseless(err error) bool { return spoilt(err) || errors.Is(err, ErrVersion) }

// mayRemove makes sure that the present signer has a backup in place of the former one's, and that the cluster which
// asks is not a rehearsal that takes the real one for its predecessor.
func (s *Series) mayRemove(ctx context.Context, f Former, now time.Time) error {
	const verify = "run sealmq backup create, then sealmq backup verify"
	if f.Signer == s.Signer {
		return FormerRefusal("that is the cluster's current signer")
	} else if f.Verified == 0 {
		return FormerRefusal("the current signer has no verified backup: " + verify)
	}
	verified, err := s.Backup(ctx, f.Verified, Head{})
	if err == nil {
		_, err = s.lookFor(ctx, verified.Objects)
	}
	if err != nil && !errors.Is(err, ErrNoBackup) {
		return err
	} else if err != nil || s.Restorable(verified).Broken() {
		return FormerRefusal(fmt.Sprintf("the last verified backup, %d, is no longer intact at this destination: %s",
			f.Verified, verify))
	}
	var ours, theirs traces
	for objects, err := range listInBatches(ctx, s.store, fmt.Sprintf("%x/", s.Cluster), destination.Range{}) {
		if err != nil {
			return &Fault{"the destination", ErrUnread, err}
		}
		ours.note(s, objects)
		theirs.note(newSeries(s.store, s.Cluster, f.Signer), objects)
	}
	present, former := ours.life(), theirs.life()
	wrote := "that signer last wrote at " + former.last.UTC().Format(time.RFC3339)
	older := former.first.Before(present.first)
	switch {
	case former.last.After(verified.Time()):
		return FormerRefusal(fmt.Sprintf("%s, after the newest verified backup: stop its cluster, then %s", wrote,
			verify))
	case now.Sub(former.last) > formerSilence, f.Rehearsal && !older:
		return nil
	case older:
		return FormerRefusal(wrote + ", so it may be the real cluster and this one a test restore. If not, try again " +
			"48 hours after that time")
	}
	return FormerRefusal(wrote + ", and started after the current signer, so its cluster may have replaced this one. " +
		"If it was a test restore, add --rehearsal")
}

// FormerSecrets returns the other signers of the cluster that have secrets at the destination.
func (s *Series) FormerSecrets(ctx context.Context) (signers []Signer, err error) {
	objects, err := withHidden(ctx, s.store, fmt.Sprintf("%x/", s.Cluster), destination.Range{Without: bulkDirs})
	if err != nil && !errors.Is(err, destination.ErrVersionsUnknown) { // Prune reports that
		return nil, &Fault{"the destination", ErrUnread, err}
	}
	for _, other := range allSeries(s.store, objects) {
		if other.Signer != s.Signer && len(other.secretRuns()) > 0 {
			signers = append(signers, other.Signer)
		}
	}
	return signers, nil
}
