package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// Pruned is what Prune has deleted, or would.
type Pruned struct {
	Kept, Backups int
	Files         int // lists included
	Bytes         int64
	Refused       int // files that stay for an object lock, or for lack of a right
}

// Prune deletes the backups that are older than keep, but never the two newest. Then it deletes the objects that no
// backup needs any more, and secrets that have ended. It may be interrupted, and may run beside a backup: a list goes
// before its objects, and a run builds only on the newest backup and on the runs after it.
func (s *Series) Prune(ctx context.Context, keep time.Duration, now time.Time, dry bool) (p Pruned, err error) {
	newest, err := s.Backup(ctx, 0, Head{})
	if err != nil {
		return p, err
	}
	for i := range newest.Objects {
		if err := s.present(&newest.Objects[i]); err != nil {
			return p, err
		}
	}
	ended, err := s.endedSecrets(ctx, newest, now)
	if err != nil {
		return p, err
	}
	remove := func(name string) (err error) {
		if !dry {
			err = s.store.Delete(ctx, s.prefix+name)
		}
		if errors.Is(err, destination.ErrRefused) {
			p.Refused++
		} else if err == nil {
			p.Files, p.Bytes = p.Files+1, p.Bytes+s.sizes[name]
		}
		return err
	}
	removeAll := func(names []string) error {
		for _, name := range names {
			if err := remove(name); err != nil && !errors.Is(err, destination.ErrRefused) {
				return err
			}
		}
		return nil
	}
	if err := removeAll(ended); err != nil { // first, because erasures wait for it
		return p, err
	}
	needed, recent := map[string]bool{}, newest.Run
	err = s.Each(ctx, func(l *List, err error) error {
		switch {
		case err != nil:
			return err
		case l.Number+1 >= newest.Number:
			recent = slices.MinFunc([]ID{recent, l.Run}, ID.compare)
		case now.Sub(l.Time()) > keep:
			if err := remove(l.name()); !errors.Is(err, destination.ErrRefused) {
				p.Backups++
				return err
			}
		}
		p.Kept++
		for i := range l.Objects {
			needed[l.Objects[i].name()] = true
		}
		return nil
	})
	if err != nil {
		return p, err
	}
	err = removeAll(slices.DeleteFunc(s.names(""), func(name string) bool {
		run, ok := runOf(name)
		_, dealtWith := slices.BinarySearch(ended, name)
		return !ok || dealtWith || needed[name] || run.compare(recent) >= 0
	}))
	return p, err
}
