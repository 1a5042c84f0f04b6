package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

const (
	// Month is the period that an estimate covers.
	Month = 30 * 24 * time.Hour
	// LeastUpload is about what a backup of an empty cluster uploads.
	LeastUpload = 8 << 10
	// DefaultKeep is for how long a prune keeps backups, unless it is told otherwise.
	DefaultKeep = 15 * 24 * time.Hour

	runRequests = 10             // what a scheduled run makes besides writing its files
	pruneEvery  = 12 * time.Hour // as the packaged job and the chart do
	pageEntries = 1000           // of a listing
)

// Footprint is what the requests for a backup depend on.
type Footprint struct {
	Files  int64 // the files that its run has written, with the manifest
	Reused int64 // the earlier runs whose objects it needs
}

// ReadFootprint returns the footprint of the backup with a number. It takes one listing and one read.
func ReadFootprint(ctx context.Context, store destination.Store, cluster [16]byte, signer Signer, number uint64) (
	Footprint, error) {
	s := newSeries(store, cluster, signer)
	if err := s.listMore(ctx, s.inDir(fmt.Sprintf("%s%010d-", listDir, number))); err != nil {
		return Footprint{}, err
	}
	l, err := s.newest(ctx)
	if err != nil {
		return Footprint{}, err
	} else if l.Number == 0 {
		return Footprint{}, ErrNoBackup
	}
	f := Footprint{Files: 1}
	for i := range l.Objects {
		if o := &l.Objects[i]; o.Run == l.Run {
			f.Files++
		} else if o.Kind == KindRing {
			f.Reused++
		}
	}
	return f, nil
}

// GuessFootprint stands in for [ReadFootprint]. It is too low if much of the upload is rows, which come in smaller
// objects than bodies. groups includes the control group.
func GuessFootprint(groups int, uploadBytes int64) Footprint {
	const ringSecretsSummaryAndList = 4
	return Footprint{Files: ringSecretsSummaryAndList + int64(2*groups-1) + uploadBytes/ObjectBytes}
}

// EstimateRequests returns about how many requests to a bucket a cluster and its prune job make in a [Month], if each
// backup has this footprint and the bucket is as full as the retention lets it become.
func (f Footprint) EstimateRequests(nodes int, every time.Duration, keep Retention) int64 {
	const writeCheckRequests = 6
	watching := int64(nodes) * int64(Month/ReadCheck+writeCheckRequests*(Month/WriteCheck))
	writing := float64(Month/every) * f.runRequests(every)
	pruning := float64(Month/pruneEvery) * f.pruneRequests(every, keep)
	return watching + int64(writing+pruning)
}

// runRequests returns the requests of one scheduled run, which lists each reused run once in checkEvery.
func (f Footprint) runRequests(every time.Duration) float64 {
	return float64(runRequests+f.Files) + float64(f.Reused)*min(1, every.Seconds()/checkEvery.Seconds())
}

// pruneRequests returns the requests of one prune. It lists all files, reads each manifest, looks for the secrets that
// have expired, and deletes as many files as were written since the last one.
func (f Footprint) pruneRequests(every time.Duration, keep Retention) float64 {
	keptUpTo := func(age time.Duration) float64 {
		age = min(age, keep.Keep)
		all := min(age, ThinAfter)
		return all.Seconds()/every.Seconds() + (age-all).Seconds()/max(every, keep.Thin).Seconds()
	}
	kept, due := keptUpTo(keep.Keep), pruneEvery.Seconds()/every.Seconds()
	manifests, expired := kept+due, kept-keptUpTo(SecretsLife)
	return manifests*(1+float64(f.Files)/pageEntries) + expired + due*float64(f.Files)
}
