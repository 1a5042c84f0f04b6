package clustertest

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
	"github.com/sealmq/sealmq/internal/sys/network"
	. "github.com/sealmq/sealmq/test/fixture"
)

// bucketSite is a cluster of three nodes that makes a backup into a bucket every ten seconds. Each node reaches the
// bucket at an endpoint of its own. The bucket's credentials are in the environment, so its tests run alone.
type bucketSite struct {
	*Site
	fault  atomic.Pointer[bucketFault]
	writer atomic.Value // the node that has written the newest manifest
	opened atomic.Int32 // counts how often nodes have opened the destination
}

// A bucketFault may answer a node's request in place of the bucket, and reports whether it has.
type bucketFault func(node string, w http.ResponseWriter, r *http.Request) bool

func newBucketSite(t *testing.T) *bucketSite {
	s, bucket, addresses := new(bucketSite), s3test.New(t), map[string]string{}
	for _, node := range []string{"", "n1", "n2", "n3"} {
		listener := Try(network.Listen("127.0.0.1:0")).In(t)
		addresses[node] = "s3://" + s3test.Bucket + "?endpoint=http://" + listener.Addr().String()
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if fault := s.fault.Load(); fault != nil && (*fault)(node, w, r) {
				return
			}
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/list/") {
				s.writer.Store(node)
			}
			bucket.ServeHTTP(w, r)
		})}
		go server.Serve(listener)
		t.Cleanup(func() { server.Close() })
	}
	var inBucket atomic.Bool
	s.Site = NewSite(t, 3, 2, func(o *broker.Options) {
		own := addresses[o.Node]
		o.Testing.Destination = func(store destination.Store) destination.Store {
			if !inBucket.Load() {
				return store
			}
			s.opened.Add(1)
			return Try(destination.Open(own)).In(t)
		}
	})
	inBucket.Store(true)
	s.Offsite = addresses[""]
	Try(admin.New(s.Admin).InitBackups(t.Context(), s.Offsite, nil)).In(t)
	Try(admin.New(s.Admin).ScheduleBackups(t.Context(), admin.BackupSchedule{Every: 10 * time.Second})).In(t)
	time.Sleep(35 * time.Second)
	return s
}

func (s *bucketSite) readStatus() *admin.Backups {
	return Try(admin.New(s.Admin).Backups(s.T.Context())).In(s.T)
}

// countBackups returns how many backups are made in a period.
func (s *bucketSite) countBackups(period time.Duration) uint64 {
	before := s.readStatus().Newest.Number
	time.Sleep(period)
	return s.readStatus().Newest.Number - before
}

func refuseRequest(w http.ResponseWriter, _ *http.Request) bool {
	w.WriteHeader(http.StatusServiceUnavailable)
	return true
}

func refuseWrite(w http.ResponseWriter, r *http.Request) bool {
	return r.Method == http.MethodPut && refuseRequest(w, r)
}

func TestOneNodeWithoutTheBucketCostsAMinute(t *testing.T) {
	for name, fail := range map[string]func(http.ResponseWriter, *http.Request) bool{
		"refusals": refuseRequest, "refused writes": refuseWrite,
		"silence": func(_ http.ResponseWriter, r *http.Request) bool {
			io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
			return true
		},
	} {
		t.Run(name, func(t *testing.T) { SimulateAlone(t, func(t *testing.T) { testCutOffWriter(t, fail) }) })
	}
}

func testCutOffWriter(t *testing.T, fail func(http.ResponseWriter, *http.Request) bool) {
	s := newBucketSite(t)
	s.Create("box")
	s.Send("box", 0, 3, 1000)
	cutOff := s.writer.Load()
	s.fault.Store(new(bucketFault(func(node string, w http.ResponseWriter, r *http.Request) bool {
		return node == cutOff && fail(w, r)
	})))
	if n := s.countBackups(time.Minute); n == 0 {
		t.Fatalf("no backup was made within a minute: %+v", s.readStatus())
	}
	if n := s.countBackups(time.Minute); n < 5 {
		t.Errorf("%d backups were made in the next minute: %+v", n, s.readStatus())
	}
	s.fault.Store(nil)
	next, _ := s.Lose()
	next.Has("box", 0, 3)
}

// The other nodes can still read, and their last tests have passed.
func TestRunStaysWhileNoNodeCanWrite(t *testing.T) {
	SimulateAlone(t, func(t *testing.T) {
		s := newBucketSite(t)
		s.fault.Store(new(bucketFault(func(_ string, w http.ResponseWriter, r *http.Request) bool {
			return refuseWrite(w, r)
		})))
		time.Sleep(12 * time.Second)
		first := s.readStatus()
		for range 20 {
			if time.Sleep(10 * time.Second); s.readStatus().Run.Node != first.Run.Node || first.Retrying == "" {
				t.Fatalf("the status has changed from %+v to %+v", first, s.readStatus())
			}
		}
		s.fault.Store(nil)
		if s.countBackups(time.Minute) == 0 {
			t.Errorf("no backup follows: %+v", s.readStatus())
		}
	})
}

func TestScheduleKeepsItsDestinationOpen(t *testing.T) {
	SimulateAlone(t, func(t *testing.T) {
		s := newBucketSite(t)
		before := s.opened.Load()
		if n := s.countBackups(time.Minute); n < 5 || s.opened.Load() > before {
			t.Errorf("%d backups have opened the destination %d times", n, s.opened.Load()-before)
		}
	})
}
