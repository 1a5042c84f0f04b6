package console

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/local"
)

var (
	binary   = flag.String("sealmq", "", "absolute path of the sealmq binary, with which BenchmarkScale runs its nodes")
	size     = flag.Int("size", 100_000, "number of mailboxes and of audit events in BenchmarkScale")
	occupied = flag.Int("occupied", 10_000, "how many of the mailboxes have a message, and are unhealthy")
	window   = flag.Duration("window", scanWithin, "for how long the consoles are open; every one scans in this time")
)

func boxName(i int) string { return fmt.Sprintf("tenant-%06d.orders", i) }

// BenchmarkScale reports the median time of each page on a large cluster of three processes, and the share of a core
// that ten open consoles cost the busiest node. docs/reference/web.md has the command.
func BenchmarkScale(b *testing.B) {
	if *binary == "" {
		b.Skip("this benchmark needs -sealmq")
	}
	o := local.Options{Nodes: 3, Groups: 4, RaftTimeout: 5 * time.Second, Complete: allowConnections}
	c := startCluster(b, o, *binary)
	c.fill()
	c.connectReceivers()
	defer c.checkReceivers()
	s := newSite(b, sessionOf(c.admin, Operator))
	box := "/mailboxes/" + boxName(0)
	s.shows("/mailboxes?sort=-ready", "Counts are from") // Searches and sorted lists share this scan.
	for _, path := range slices.Concat(operatorPages, []string{
		box, "/mailboxes?q=tenant-05", "/mailboxes?q=*.nothing", "/audit?before=" + strconv.Itoa(*size/2),
		"/audit?by=nobody", "/inbox?mailbox=" + boxName(0), "/inbox/" + boxName(0) + "/1",
		"/connections?sort=-leases", "/connections?q=00777", "/connections?mailbox=" + boxName(0),
		"/mailboxes?q=0777.ord", "/mailboxes?sort=-ready", "/mailboxes?q=orders&sort=-name",
		"/audit?until=2030-01-01T00:00",
	}) {
		if s.as = sessionOf(c.admin, Operator); strings.HasPrefix(path, "/inbox") {
			s.as = sessionOf(c.shop, administrator)
		}
		b.Run("page"+path, func(b *testing.B) {
			var times []time.Duration
			for b.Loop() {
				began := time.Now()
				if r := s.get(path); r.status != http.StatusOK {
					b.Fatal(r.status, content(r.text))
				}
				times = append(times, time.Since(began))
			}
			slices.Sort(times)
			b.ReportMetric(times[len(times)/2].Seconds()*1000, "p50-ms")
			b.ReportMetric(times[len(times)-1].Seconds()*1000, "max-ms")
			b.ReportMetric(0, "ns/op")
		})
	}
	s.as = sessionOf(c.admin, Operator)
	s.shows("/report", "Controls shown")
	idle := c.busiestNode(b, *window/10, nil)
	watched := c.busiestNode(b, *window, slices.Repeat([]string{"/", "/mailboxes", "/", "/nodes", box}, 2))
	b.Run("cpu", func(b *testing.B) {
		b.ReportMetric(idle, "%core-idle")
		b.ReportMetric(watched, "%core-ten-consoles")
		b.ReportMetric(0, "ns/op")
	})
}

func (c *testCluster) fill() {
	ctx := c.t.Context()
	var specs []client.MailboxSpec
	var empty []string
	for i := range *size {
		if i < *occupied {
			specs = append(specs, client.MailboxSpec{Name: boxName(i)})
		} else {
			empty = append(empty, boxName(i))
		}
	}
	_, err := c.shop.EnsureMailboxes(ctx, specs...)
	check(c.t, err)
	results, err := c.shop.CreateMailboxes(ctx, empty)
	check(c.t, err)
	for _, r := range results {
		check(c.t, r.Err)
	}
	ann := c.person("ann", Operator).Client
	var work errgroup.Group
	work.SetLimit(64)
	for i := range *size {
		work.Go(func() error {
			by := c.admin
			if i < 100 { // One principal may add only 100,000 events at once.
				by = ann
			}
			_, err := by.SetMailbox(ctx, boxName(i), client.TargetAgeSetting(time.Second))
			if err == nil && i < *occupied {
				_, err = c.shop.Send(ctx, boxName(i), []byte("waiting"))
			}
			return err
		})
	}
	check(c.t, work.Wait())
	if n := c.auditHead(); n < uint64(*size) {
		c.t.Fatalf("the audit log has only %d events", n)
	}
}

// busiestNode returns the percentage of a core that a node uses while a console refreshes each path. The consoles share
// no scan, as if everybody had run "sealmq console".
func (c *testCluster) busiestNode(b *testing.B, window time.Duration, paths []string) (most float64) {
	var open sync.WaitGroup
	defer open.Wait()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	before := map[string]time.Duration{}
	for node, pid := range c.PIDs() {
		before[node] = cpuTime(b, pid)
	}
	began := time.Now()
	for _, path := range paths {
		s := newSite(b, sessionOf(c.connectAs("admin"), Operator))
		open.Go(func() {
			for ticks := time.Tick(5 * time.Second); ctx.Err() == nil; <-ticks {
				r := httptest.NewRequest(http.MethodGet, path, nil)
				r.Header.Set("Sealmq-Refresh", "1")
				if r := s.serve(r); r.status != http.StatusOK {
					b.Error(r.status, content(r.text))
				}
			}
		})
	}
	time.Sleep(window)
	for node, pid := range c.PIDs() {
		most = max(most, 100*float64(cpuTime(b, pid)-before[node])/float64(time.Since(began)))
	}
	return most
}

// cpuTime adds the fields 14 and 15 of /proc/PID/stat, which count hundredths of a second.
func cpuTime(b *testing.B, pid int) (sum time.Duration) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	check(b, err)
	for _, field := range strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))[11:13] {
		ticks, err := strconv.Atoi(field)
		check(b, err)
		sum += time.Duration(ticks) * 10 * time.Millisecond
	}
	return sum
}
