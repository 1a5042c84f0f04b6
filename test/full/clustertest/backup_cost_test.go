package clustertest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
)

// Random ordering keys and delays spread a few new messages over all objects of rows.
func TestMonthlyEstimateIsWithinAQuarter(t *testing.T) {
	if testing.Short() {
		t.Skip("this takes a sixth of the package's time")
	}
	random := rand.New(rand.NewPCG(1, 2))
	key := func() client.SendOption { return client.OrderKey(fmt.Sprint(random.Uint64())) }
	delay := func() client.SendOption {
		return client.After(time.Hour + time.Duration(random.Int64N(int64(24*time.Hour))))
	}
	for name, option := range map[string]func() client.SendOption{"ordering keys": key, "delays": delay} {
		t.Run(name, func(t *testing.T) { SimulateAlone(t, func(t *testing.T) { testEstimate(t, option) }) })
	}
}

func testEstimate(t *testing.T, option func() client.SendOption) {
	const every, backlog, backups = 10 * time.Second, 100_000, 6
	ctx, s := t.Context(), newBucketSite(t)
	s.Create("box")
	sender := s.Owner.Sender("box")
	send := func(n int) {
		var all []*client.Pending
		for range n {
			all = append(all, sender.Send(ctx, []byte("job"), option()))
		}
		for _, p := range all {
			Try(p.Wait(ctx)).In(t)
		}
	}
	store := Try(destination.Open(s.Offsite)).In(t)
	defer store.Close()
	prune := func() {
		series := Try(backup.Find(ctx, store, s.Signer)).In(t)
		Check(t, series.ListAll(ctx))
		Try(series.Prune(ctx, backup.Retention{}, time.Now(), false)).In(t)
	}
	sendForBackups := func(n int) {
		for range n {
			next := time.Now().Add(every)
			send(100)
			time.Sleep(time.Until(next))
		}
	}
	send(backlog)
	sendForBackups(3)
	prune()

	var requests atomic.Int64
	s.fault.Store(new(bucketFault(func(string, http.ResponseWriter, *http.Request) bool {
		requests.Add(1)
		return false
	})))
	sendForBackups(backups)
	prune()
	counted := requests.Load() * int64(backup.Month/every) / backups

	b := Try(admin.New(s.Admin).BackupsWithFiles(ctx)).In(t)
	keep := backup.Retention{Keep: backup.DefaultKeep, Thin: 5 * time.Minute}
	estimate := backup.Footprint{Files: b.NewestFiles, Reused: b.NewestReusedRuns}.EstimateRequests(3, every, keep)
	t.Logf("%d files a backup: %d requests a month were counted, %d estimated, and %d guessed from the bytes",
		b.NewestFiles, counted, estimate, backup.GuessFootprint(3, b.Newest.Shipped).EstimateRequests(3, every, keep))
	if max(estimate-counted, counted-estimate) > counted/4 {
		t.Error("the estimate is off by more than a quarter")
	}
}

func TestStatusComesWithoutFilesWhileTheBucketFails(t *testing.T) {
	SimulateAlone(t, func(t *testing.T) {
		s := newBucketSite(t)
		if b := Try(admin.New(s.Admin).BackupsWithFiles(t.Context())).In(t); b.NewestFiles == 0 {
			t.Errorf("an operator gets %+v", b)
		}
		AddGrant(t.Context(), s.Admin, "monitor", "stat", ">").In(t)
		monitor := s.Connect("monitor", pki.Service)
		if b := Try(admin.New(monitor).BackupsWithFiles(t.Context())).In(t); b.NewestFiles != 0 {
			t.Error("a service can make a node send requests to the destination")
		}
		s.fault.Store(new(bucketFault(func(_ string, w http.ResponseWriter, r *http.Request) bool {
			return refuseRequest(w, r)
		})))
		began := time.Now()
		b := Try(admin.New(s.Admin).BackupsWithFiles(t.Context())).In(t)
		if b.NewestFiles != 0 || b.Newest.Number == 0 || time.Since(began) > 4*time.Second {
			t.Errorf("after %v: %+v", time.Since(began), b)
		}
	})
}
