package erasure

import (
	"cmp"
	"context"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage"
)

// A ring with more than one key is a rotation that is not finished: nothing else has to survive a crash. Old keys are
// retired when the headers of all files say that none needs them.

const (
	// retirePoll is how often the node looks what is left, and retireRetry how soon it does after a failure.
	retirePoll  = 500 * time.Millisecond
	retireRetry = 30 * time.Second
	// resealPart bounds the time for sealing files again: 1/resealPart of it.
	resealPart = 3
	// firstRollDelay doubles with each roll of the journal, up to maxRollDelay, and is the time until the next one.
	firstRollDelay = 2 * time.Second
	maxRollDelay   = 10 * time.Minute
)

// finishRotations re-encrypts the files that use old data keys and then retires those keys, after every rotation, until
// ctx ends.
func (k *Keys) finishRotations(ctx context.Context) {
	var rolled time.Time
	for delay := firstRollDelay; ; {
		var again <-chan time.Time
		if k.Status().OldKeys > 0 {
			// One roll is not always enough: the last entries of a quiet group move to a new segment only if the group
			// has written nothing to the open one.
			if rolled.IsZero() || time.Since(rolled) > delay {
				k.node.Journal().Roll()
				rolled, delay = time.Now(), min(2*delay, maxRollDelay)
			}
			wait, obstacle := retirePoll, ""
			if err := k.resealOrRetire(ctx); err != nil && ctx.Err() == nil {
				k.o.Log.Warn("cannot retire the old data keys yet", "err", err)
				wait, obstacle = retireRetry, err.Error()
			} else if k.outdatedSegment.Load() > 0 {
				obstacle = explainRetention(k.node.MemberStatuses())
			}
			k.updateStatus(func(s *KeyStatus) { s.Obstacle = obstacle })
			again = time.After(wait)
		}
		select {
		case <-ctx.Done():
			return
		case <-again:
		case <-k.rotated:
			rolled, delay = time.Time{}, firstRollDelay
		}
	}
}

// explainRetention returns a sentence that names an unreachable node for which the journal may retain entries, or "" if
// all nodes are reachable.
func explainRetention(members []membership.MemberStatus) string {
	for _, m := range members {
		if !m.Reachable {
			return "the journal retains entries for " + m.Node + " until that node is back or journal.grace has passed"
		}
	}
	return ""
}

// resealOrRetire takes one step of a rotation. It re-encrypts the stores' files that use an old data key. Once no file
// of the journal or the stores uses one, it retires the old keys.
func (k *Keys) resealOrRetire(ctx context.Context) error {
	var keep []atrest.KeyID // from before the look: there may be another rotation meanwhile
	for _, ring := range k.o.Dir.Rings.All() {
		id, _ := ring.Active()
		keep = append(keep, id)
	}
	old, err := k.node.Journal().Outdated()
	if err != nil {
		return err
	}
	k.outdatedSegment.Store(old.Through)
	outdated := map[storage.Kind]map[string]int64{}
	for _, kind := range storage.Kinds() {
		outdated[kind], err = k.node.Stores().Outdated(kind)
		if err != nil {
			return err
		}
		for _, size := range outdated[kind] {
			old.Files, old.Bytes = old.Files+1, old.Bytes+size
		}
	}
	k.updateStatus(func(s *KeyStatus) { s.OldFiles, s.OldBytes = old.Files, old.Bytes })
	if old.Files > 0 {
		return k.resealStores(ctx, outdated)
	}
	if err := k.o.Dir.ResealRecords(); err != nil {
		return err
	}
	k.ringsMu.Lock()
	defer k.ringsMu.Unlock()
	for _, id := range keep {
		if err := k.o.Dir.Rings.Retire(id, k.o.Dir.WriteRings); err != nil {
			return err
		}
	}
	k.o.Log.Info("retired the old data keys")
	return nil
}

// resealStores re-encrypts the given files of the stores with the active data keys. It continues after a damaged file
// and returns the first error. It stops if the disk has too little room.
func (k *Keys) resealStores(ctx context.Context, outdated map[storage.Kind]map[string]int64) (first error) {
	pace := background.NewPace(resealPart)
	for kind, sizes := range outdated {
		for path, size := range sizes {
			if ctx.Err() != nil || k.node.DiskFull() || size > k.node.FreeBytes()/2 {
				return cmp.Or(ctx.Err(), datadir.ErrNearlyFull)
			}
			err := k.node.Stores().Reseal(ctx, kind, path)
			first = cmp.Or(first, err)
			if err == nil {
				k.updateStatus(func(s *KeyStatus) { s.OldFiles, s.OldBytes = s.OldFiles-1, s.OldBytes-size })
			}
			pace.Rest(ctx)
		}
	}
	return first
}
