package backup

import (
	"context"
	"slices"
	"time"
)

// SecretsLife is how long a run's secrets stay, unless they are the newest. With a backup or a prune each day, an
// erased mailbox is then unreadable in all backups within 7 days.
const SecretsLife = 6 * 24 * time.Hour

func secretsEnded(run ID, now time.Time) bool { return now.Sub(run.Time()) > SecretsLife }

// endedSecrets returns the names of secrets that have to go. Those of the newest backup stay whatever their age, and if
// they cannot be read, all stay: without secrets no backup is of any use.
func (s *Series) endedSecrets(ctx context.Context, newest *List, now time.Time) ([]string, error) {
	if faults := s.check(ctx, newest.of(KindSecrets, 0), new(Progress)); len(faults) > 0 {
		return nil, faults[0]
	}
	return slices.DeleteFunc(s.names(secretsDir), func(name string) bool {
		run, ok := runOf(name)
		return !ok || run.compare(newest.Run) >= 0 || !secretsEnded(run, now)
	}), nil
}

// EndSecrets deletes the secrets that have expired, after Finish: by the time of the run, or by sure if that is
// earlier. It returns the start of the oldest run whose secrets are left, also with an error: nodes need not have the
// right to delete.
func (r *Run) EndSecrets(ctx context.Context, sure time.Time) (oldest time.Time, err error) {
	if r.list.Time().Before(sure) {
		sure = r.list.Time()
	}
	ended, err := r.series.endedSecrets(ctx, &r.list, sure)
	for _, name := range ended {
		if err = r.series.store.Delete(ctx, r.series.prefix+name); err != nil {
			break
		}
		delete(r.series.sizes, name)
	}
	oldest = r.list.Time()
	for _, name := range r.series.names(secretsDir) {
		switch run, ok := runOf(name); {
		case ok && r.misdated(run): // nobody knows which erasures came after it
			return time.UnixMilli(1), err
		case ok && run.Time().Before(oldest):
			oldest = run.Time()
		}
	}
	return oldest, err
}
