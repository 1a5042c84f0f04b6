package sim

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/workload"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	yearsFlag = flag.Int("years", 10, "TestYears: the number of calendar years")
	hopsFlag  = flag.Int("hops", 0, "TestYears: the number of additional short hops in each year")
)

const day = 24 * time.Hour

// yearsMustReach are the events without which the years prove too little.
var yearsMustReach = []string{
	"power cut", "message checked", "message received after more than a year", "message expired",
	"expiry and delay held after a hop", "clock hold ended by itself", "clock hold ended by the operator",
	"renewed certificate served by a node", "renewed certificate fetched by a node",
	"renewed certificate presented by a service", "CAs replaced",
	"data keys rotated and retired", "root key rotated and destroyed", "owner rekeyed", "sender rekeyed",
	"key of a new epoch published", "key of an old epoch kept for a waiting message", "key of an old epoch destroyed",
	"full backup verified", "incremental backup verified", "old backups pruned", "backup drill passed",
	"cluster restored from a backup", "client carried on through a restore", "backups of a former signer pruned",
	"erasure certified by all nodes", "erasure certified for the backups", "mailbox imported",
	"audit chain verified against a saved head", "retained message read after more than a month",
}

// TestYears lets a cluster outlive its first CAs. It crosses the years in hops, during which all nodes and clients are
// down. Between two hops there are traffic, faults and an operator's routine.
func TestYears(t *testing.T) {
	if !*simFlag {
		t.Skip("make sim runs this test")
	}
	if *yearsFlag < 10 {
		t.Fatal("the CAs are valid for 10 years, so the test needs at least that many")
	}
	// As in a schedule, one thread and rare collections need the least CPU time.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	seed := uint64(max(*seedFlag, 0))
	repeat := fmt.Sprintf("make sim-years SEED=%d YEARS=%d HOPS=%d", seed, *yearsFlag, *hopsFlag)
	if exact {
		repeat += " EXACT=1"
	}
	c := world.Config{Seed: seed, Nodes: 3, Groups: 1, Credentials: world.DrawCredentials(seed), Trace: openTrace(t)}
	bubble.Run(t, func(t *testing.T) {
		w := world.New(t, c)
		y, err := newYears(w)
		if err != nil {
			t.Fatal(err)
		}
		y.live(bubble.Start.AddDate(*yearsFlag, 0, 1))
		counts := w.Counts()
		for _, name := range yearsMustReach {
			if counts[name] == 0 {
				w.Failf("this event never happened: %s", name)
			}
		}
		if err := w.Err(); err != nil {
			t.Fatalf("on %s: %v\n\nThe trace before the failure:\n%s\nTo repeat this, run: %s",
				time.Now().Format(time.DateOnly), err, world.Tail(w.TraceText()), repeat)
		}
		for _, name := range yearsMustReach {
			fmt.Printf("%9d  %s\n", counts[name], name)
		}
		fmt.Printf("\nSeed %d crossed %s to %s in %d hops, and the cluster ran for %v between them, with %d faults.\n",
			seed, bubble.Start.Format(time.DateOnly), time.Now().Format(time.DateOnly), y.hops,
			(time.Since(bubble.Start) - y.slept).Round(time.Second), counts[faultInjected.Name])
		for i, u := range y.usages {
			fmt.Printf("KiB after year %2d: %+v\n", i+1, u)
		}
	})
}

// years is the life of one cluster.
type years struct {
	*run
	load *workload.Workload
	rng  *rand.Rand

	replaceCAsAt time.Duration // the age at which the CAs are replaced
	chores       []string      // the operations that the next visits take in turn

	hops   int
	slept  time.Duration
	usages []usage // after each year
}

func newYears(w *world.World) (y *years, err error) {
	y = &years{rng: w.Rand("years")}
	y.replaceCAsAt = between(y.rng, 6*365*day, 8*365*day)
	if y.run, err = newRun(w, profile{hasty: true}); err == nil {
		y.load, err = workload.Start(w, workload.Config{Large: true})
	}
	return y, err
}

// live returns at the first turn of a year after end, or when the world has failed.
func (y *years) live(end time.Time) {
	w, ctx := y.world, y.world.Context()
	lapse, overdue := 1+y.rng.IntN(3), 4+y.rng.IntN(2)
	for year := 0; time.Now().Before(end) && ctx.Err() == nil; year++ {
		// A year is a little longer than a calendar year, so that the oldest messages come close to the maximum TTL.
		hops := y.split(between(y.rng, 370*day, 399*day), *hopsFlag+year%2)
		switch year {
		case lapse: // Nobody renews the certificates in time.
			hops = []time.Duration{between(y.rng, 367*day, 399*day)}
		case overdue: // The oldest messages expire.
			hops = append(hops, between(y.rng, 35*day, 60*day))
		}
		for _, d := range hops {
			if ctx.Err() != nil {
				return
			}
			y.visit()
			y.hop(d, year == lapse)
		}
		y.load.Perform("read the backlog")
		y.load.Settle()
		y.load.Perform("delete leftover mailboxes", "back up", "prune a former signer", "prune", "back up",
			"close erasures", "verify the audit log")
		y.measure()
	}
	if ctx.Err() != nil {
		return
	}
	y.load.Drain()
	w.Finish()
}

// split divides a year into two long hops and some short ones, which last a few key epochs at most. No hop lets a
// certificate expire that was not due for renewal before it.
func (y *years) split(year time.Duration, short int) (hops []time.Duration) {
	for range short {
		hops = append(hops, 2*time.Hour+between(y.rng, time.Hour, min(25*day, time.Hour+300*day/time.Duration(short))))
	}
	for _, d := range hops {
		year -= d
	}
	long := between(y.rng, year/2, min(year*3/4, 235*day))
	hops = append(hops, long, year-long)
	y.rng.Shuffle(len(hops), func(i, j int) { hops[i], hops[j] = hops[j], hops[i] })
	return hops
}

// visit is the time between two hops. The operator does its routine while traffic runs and a fault or two strike.
func (y *years) visit() {
	routine := y.routine()
	y.stress(func(faults context.Context) {
		defer y.background(y.load.Run)()
		y.load.Perform(routine...)
		<-faults.Done()
	}, y.someFaults())
}

// chores are the operations that an operator does now and then.
var chores = []string{
	"rotate the data keys", "rotate the root key", "rekey an owner", "rekey a sender", "erase", "reimport",
	"recover a mailbox", "change access", "renew by name", "drill", "restore", "back up",
}

// routine returns the operations of the next visit.
func (y *years) routine() []string {
	if len(y.chores) == 0 {
		y.chores = slices.Clone(chores)
		y.rng.Shuffle(len(y.chores), func(i, j int) { y.chores[i], y.chores[j] = y.chores[j], y.chores[i] })
	}
	routine := []string{"renew what is due", "fill the backlog", "back up"}
	routine = slices.Insert(routine, 2+y.rng.IntN(2), y.chores[0]) // A restore may need a backup from before the hop.
	y.chores = y.chores[1:]
	cas, err := pki.LivesIn(pki.CertFile(tree.CADir(y.world.Dir), pki.Client))
	if err != nil {
		y.world.Failf("%v", err)
	} else if len(cas) > 1 || time.Since(time.UnixMilli(cas[0].FromMillis)) > y.replaceCAsAt {
		routine = append(routine, "replace the CAs")
	}
	return routine
}

// someFaults draws the faults of one visit. Most are those of the schedules that are dense in power cuts.
func (y *years) someFaults() (steps []step) {
	for i := range 1 + y.rng.IntN(2) {
		f := faults[y.rng.IntN(len(faults))]
		for cheap := y.rng.IntN(4) > 0; cheap && y.rng.IntN(20) >= f.dense; {
			f = faults[y.rng.IntN(len(faults))]
		}
		gap := between(y.rng, 10*time.Millisecond, 3*time.Second)
		steps = append(steps, step{fault: f, gap: gap, stream: fmt.Sprint("fault ", y.hops, " ", i)})
	}
	return steps
}

// hop lets d pass while the cluster is down, and checks how the cluster takes that. If lapsed is true, all certificates
// expire meanwhile, and the operator renews them once the nodes run again.
func (y *years) hop(d time.Duration, lapsed bool) {
	w, ctx := y.world, y.world.Context()
	if y.load.Perform("prepare a hop"); ctx.Err() != nil {
		return
	}
	var operator sync.WaitGroup
	if lapsed {
		operator.Go(func() {
			if world.Sleep(ctx, d+20*time.Second) && slices.ContainsFunc(w.Nodes(), (*world.Node).Ready) {
				w.Failf("a node is ready although its certificates have expired")
			}
			y.load.Perform("renew what is due")
		})
	}
	err := w.Hop(ctx, d)
	if operator.Wait(); err != nil {
		return
	}
	y.hops, y.slept = y.hops+1, y.slept+d
	y.load.Reconnect()
	if err := y.probe.connect(); err != nil {
		w.Failf("the probe cannot connect after a hop: %v", err)
	}
	end := "confirm the clock hold"
	if y.hops%50 == 2 { // Waiting is expensive.
		end = "outwait the clock hold"
	}
	y.load.Perform("check the clock hold", end, "check the key epochs", "look at background work")
}

// usage is the disk use after a year, when all mailboxes are empty, in KiB.
type usage struct {
	rows    int64 // the size of a backup, which holds every row and no garbage
	backups int64 // all files of the current signer; a former one is pruned only after some days
	stores  int64 // state/ and keys/ of the node on which they are largest
	others  int64 // the same for the other files of the data directory
}

// measure fails if the disk use has grown since the first years. It may vary by the following amounts.
func (y *years) measure() {
	const (
		firstYears = 2 // The keyrings hold more than one year.
		// Each of the 14 lasting mailboxes keeps up to 8 key records. Audit events and idempotency keys expire only as
		// the cluster runs, so those of each visit stay.
		rowsSlack, rowsPerHop = 390, 6
		// A node does not compact a store for less than 4 MiB of garbage, or bodies/ for less than 256 KiB. The number
		// of its spare journal segments varies.
		storesSlack, othersSlack = 2 * 4 << 10, 256 + 3*world.SegmentBytes>>10
		// The history has the visits of up to 25 different hours.
		historyKiB = 128
	)
	w, ctx := y.world, y.world.Context()
	status, err := admin.New(w.Admin()).Backups(ctx)
	if err != nil {
		w.Failf("backup status: %v", err)
		return
	}
	series := filepath.Join(status.Destination, fmt.Sprintf("%x", w.Nodes()[0].Options().Cluster), status.Signer)
	now := usage{rows: status.Newest.Bytes >> 10, backups: kibBelow(series)}
	var first usage
	for _, u := range y.usages[:min(len(y.usages), firstYears)] {
		first = usage{max(first.rows, u.rows), 0, max(first.stores, u.stores), max(first.others, u.others)}
	}
	shrunk := func() bool {
		now.stores, now.others = 0, 0
		for _, n := range w.Nodes() {
			data := n.Options().DataDir
			stores := kibBelow(filepath.Join(data, "state")) + kibBelow(filepath.Join(data, "keys"))
			history := min(kibBelow(filepath.Join(data, "history")), historyKiB)
			now.stores, now.others = max(now.stores, stores), max(now.others, kibBelow(data)-stores-history)
		}
		return now.stores <= first.stores+storesSlack && now.others <= first.others+othersSlack
	}
	// A node needs some idle time to give space back.
	if len(y.usages) < firstYears {
		world.Sleep(ctx, 25*time.Second)
		shrunk()
	} else if !world.Poll(ctx, 2*time.Minute, shrunk) || now.rows > first.rows+rowsSlack+rowsPerHop*int64(y.hops) ||
		now.backups < now.rows || now.backups > keptBackups*now.rows {
		w.Failf("the disk use has grown to %+v KiB; after the earlier years it was %+v", now, y.usages)
	}
	y.usages = append(y.usages, now)
}

// keptBackups bounds how many backups the destination has at the end of a year.
const keptBackups = 8

// kibBelow returns the size of the files below a directory. It counts each journal segment with its nominal size at
// most.
func kibBelow(dir string) int64 {
	var bytes int64
	files.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			if info, err := e.Info(); err == nil { // A node may have deleted the file meanwhile.
				size := info.Size()
				// A segment grows to fit a large entry, and a restore allocates one of the default size.
				if filepath.Base(filepath.Dir(path)) == "journal" {
					size = min(size, world.SegmentBytes)
				}
				bytes += size
			}
		}
		return nil
	})
	return bytes >> 10
}
