package backup

import "github.com/sealmq/sealmq/internal/backup/exactness"

// A manifest states its exactness in the ID of its summary, which is the run's ID with the code as its last byte.
// Earlier versions chose that ID at random. A new field would keep them from verifying or pruning a destination, and
// from restoring their own backups there, because all of that reads the newest manifest.

func summaryID(run ID, code exactness.Code) ID {
	run[len(run)-1] = byte(code)
	return run
}

// Exactness says whether the backup was exact when it was created.
func (l *List) Exactness() exactness.Code {
	switch {
	case len(l.OlderGroups()) > 0:
		return exactness.Partial
	case l.Lost() > 0:
		return exactness.Bodies
	}
	for _, o := range l.of(KindSummary, 0) {
		if code := exactness.Code(o.ID[len(o.ID)-1]); o.ID == summaryID(l.Run, code) {
			return code
		}
	}
	return exactness.Level
}

// RestoredExactness says whether a restore of the backup is exact. That takes its own secrets.
func (l *List) RestoredExactness(hasSecrets bool) exactness.Code {
	if !hasSecrets {
		return l.Exactness().And(exactness.Secrets)
	}
	return l.Exactness()
}

// Exactness says whether a restore of the opened backup is exact.
func (b *Opened) Exactness() exactness.Code { return b.List.RestoredExactness(b.Secrets == b.List) }

// SetExactness sets what the manifest will state. Call it before [Run.Finish].
func (r *Run) SetExactness(code exactness.Code) { r.exactness = code }
