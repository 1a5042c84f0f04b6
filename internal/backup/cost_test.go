package backup

import (
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

// countedSite writes to a bucket, and counts the requests.
type countedSite struct {
	*site
	fake     *s3test.Store
	store    destination.Store
	requests atomic.Int64
}

func newCountedSite(t *testing.T, d s3test.Dialect, versioned bool) *countedSite {
	s := &countedSite{site: newSite(t), fake: s3test.New(t)}
	if s.fake.Speak(d); versioned {
		s.fake.Lock(0)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		s.fake.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	s.store = must(destination.Open("s3://" + s3test.Bucket + "?endpoint=" + server.URL))
	t.Cleanup(func() { s.store.Close() })
	must(0, s.store.Put(t.Context(), s.prefix()+initPrefix+ID{}.String(), []byte{1}, time.Time{}))
	return s
}

func (s *countedSite) prune(keep Retention) Pruned {
	ctx := s.t.Context()
	return must(withAllFiles(s.t, must(Find(ctx, s.store, SignerOf(s.o.Secret)))).Prune(ctx, keep, s.now, false))
}

func TestPruneListsVersionsForManyFilesAtOnce(t *testing.T) {
	for _, d := range []s3test.Dialect{s3test.Amazon, s3test.Google, s3test.R2} {
		for _, versioned := range slices.Compact([]bool{false, !d.NoVersions}) {
			s := newCountedSite(t, d, versioned)
			s.o.Groups = 12
			for range 8 {
				s.onSchedule(s.store, time.Second)
			}
			before := len(s.fake.Keys())
			s.requests.Store(0)
			p := s.prune(Retention{})
			others := int(s.requests.Load()) - p.Files
			if p.Files < 100 || p.Failure != nil || before-len(s.fake.Keys()) != p.Files || others > 40 {
				t.Errorf("%s, versioned %v: %+v takes %d other requests", d.Name, versioned, p.Removed, others)
			}
		}
	}
}

// The bucket is as full as it gets, and the last prune was as long ago as the estimate assumes.
func TestEstimateOfAPrune(t *testing.T) {
	const every = 2 * time.Hour
	s := newCountedSite(t, s3test.Amazon, false)
	s.o.Groups = 2
	s.now = s.now.Add(-DefaultKeep - pruneEvery)
	var newest *List
	for range (DefaultKeep + pruneEvery) / every {
		s.o.Fresh = s.now.Add(time.Second)
		newest = s.onSchedule(s.memory, every)
	}
	for _, keep := range []Retention{{Keep: DefaultKeep}, {DefaultKeep, 3 * every}} {
		must(s.listAll().Prune(t.Context(), keep, s.now.Add(-pruneEvery), false))
		for _, key := range s.fake.Keys() {
			must(s.fake.Backend.DeleteObject(s3test.Bucket, key))
		}
		for name, file := range s.files {
			must(0, s.store.Put(t.Context(), name, file, time.Time{}))
		}
		f := must(ReadFootprint(t.Context(), s.store, s.o.Cluster, SignerOf(s.o.Secret), newest.Number))
		s.requests.Store(0)
		s.prune(keep)
		counted, estimate := float64(s.requests.Load()), f.pruneRequests(every, keep)
		t.Logf("%+v: %.0f requests were counted, and %.0f estimated", keep, counted, estimate)
		if math.Abs(estimate-counted) > counted/4 {
			t.Errorf("the estimate for %+v is off by more than a quarter", f)
		}
	}
}
