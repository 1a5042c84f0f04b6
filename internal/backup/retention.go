package backup

import (
	"time"

	"github.com/sealmq/sealmq/internal/backup/exactness"
)

// ThinAfter is the age from which backups are thinned. A verify or a drill of the newest backup has that long to end.
const ThinAfter = 24 * time.Hour

// Retention says which backups a prune keeps, besides the two newest.
type Retention struct {
	Keep time.Duration // older backups are deleted
	Thin time.Duration // if not 0, each period of this length keeps one of its backups that are older than ThinAfter
}

// thinning picks the first backup of each period, so that every prune makes the same choice. It also picks a later one
// that restores more than those before it.
type thinning struct {
	every  time.Duration
	period time.Time
	best   int // the worth of the backups that were picked in that period
}

// picks must be called with the backups in their order.
func (t *thinning) picks(l *List, r Restorable) bool {
	if t.every == 0 {
		return true
	}
	period, worth := l.Time().Truncate(t.every), worthOf(l, r)
	if period.Equal(t.period) && worth <= t.best {
		return false
	}
	t.period = period
	t.best = worth
	return true
}

func worthOf(l *List, r Restorable) int {
	switch {
	case r.Missing > 0:
		return 0
	case r.SecretsOf == 0:
		return 1
	case l.Exactness() != exactness.Exact:
		return 2
	}
	return 3
}
