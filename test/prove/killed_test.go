//go:build unix

package prove

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/harness"
)

// Each release has also left three nodes that were killed under load, and a record of what their clients were told.
const (
	killedFile = "killed-cluster.tar.gz"
	recordFile = "killed.json"
	// mailGroup is the only mail group of such a cluster.
	mailGroup = 1
	// manyEntries is the least number of entries that a killed node must replay, and that the lagging one must lack.
	manyEntries = 10
)

// killedRecord says what must be found in a killed cluster.
type killedRecord struct {
	Day time.Time // a moment after the kill, at which all short delays are over
	// Leader has entries that Follower lacks, and Lagging was killed earlier than both.
	Leader, Follower, Lagging string

	// These are the bodies in the mailboxes load.*.
	Waiting []string // the send was acknowledged, and no ack was attempted
	Acked   []string // the ack was confirmed
	Handles []string // of the leases that were held

	// Rules is what the release itself finds in the mailboxes rules.*, whose contents depend on the feature level.
	Rules map[string]mailboxContents
}

// mailboxContents is what a mailbox counts and delivers.
type mailboxContents struct {
	Ready, Delayed, Dead, Dropped int
	Messages                      []delivery
}

type delivery struct {
	Body     string
	Seq      int
	Attempt  int
	AfterGap bool `json:",omitempty"`
}

// The nodes of a release that were killed under load replay their journals with the present build, and one of them
// catches up from the leader's old entries. Every acknowledged send arrives, no acknowledged message returns, and the
// replicas have the same rows. That also holds if a quorum needs the lagging node, because another one is missing.
// The groups rise to the floor by themselves.
func TestKilledReleasesLoseNothing(t *testing.T) {
	binary := buildWithClock(t, "../..")
	for _, commit := range allReleases {
		record := readKilledRecord(t, commit)
		for name, missing := range map[string]string{
			"all nodes": "", "without the leader": record.Leader, "without the follower": record.Follower,
		} {
			t.Run(commit+"/"+name, func(t *testing.T) {
				t.Parallel()
				c := unpackKilled(t, withClockAt(t, binary, record.Day), commit)
				c.checkUnappliedEntries(record)
				c.startWithout(missing)
				if missing == "" {
					c.compareReplayedReplicas()
				}
				c.migrateUnlessOrganised()
				c.checkKilledMessages(record)
				c.checkFloor(commit)
				if missing != "" {
					c.start()
					c.compareReplayedReplicas()
				}
				c.checkBodies()
				for _, line := range c.logs() {
					t.Error(line)
				}
				shown("killed clusters of releases opened", 1)
			})
		}
	}
}

// "recover" lets a killed node of any release go on without the others, which then copy its data.
func TestRecoverWorksOnKilledReleases(t *testing.T) {
	binary := buildWithClock(t, "../..")
	for _, commit := range allReleases {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			record := readKilledRecord(t, commit)
			c := unpackKilled(t, withClockAt(t, binary, record.Day), commit)
			c.command("recover --yes --config $TREE/nodes/" + record.Follower + "/config.toml")
			for _, lost := range []string{record.Leader, record.Lagging} {
				must(t, os.RemoveAll(filepath.Join(c.Dir, "nodes", lost, "data")))
				c.reseed(lost)
			}
			c.start()
			c.migrateUnlessOrganised()
			c.checkKilledMessages(record)
			c.checkBodies()
			c.checkFloor(commit)
			shown("killed clusters of releases recovered", 1)
		})
	}
}

func readKilledRecord(t *testing.T, commit string) (record *killedRecord) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(releasedData, commit, recordFile))
	must(t, err)
	must(t, json.Unmarshal(text, &record))
	return record
}

func unpackKilled(t *testing.T, binary, commit string) *cluster {
	t.Helper()
	return unpackCluster(t, binary, filepath.Join(releasedData, commit, killedFile))
}

// withClockAt returns a script that runs a program from buildWithClock with a clock of its own. Unlike setClock, it
// lets tests of different days run in parallel.
func withClockAt(t *testing.T, binary string, day time.Time) (script string) {
	t.Helper()
	dir := t.TempDir()
	script, clock := filepath.Join(dir, "sealmq"), filepath.Join(dir, "clock")
	writeClock(t, clock, day)
	// A child that is forked meanwhile would inherit the open file, and the system runs no file that is being written.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	text := fmt.Appendf(nil, "#!/bin/sh\n%s='%s' exec '%s' \"$@\"\n", clockFile, clock, binary)
	must(t, os.WriteFile(script, text, 0o700))
	return script
}

// startWithout starts all nodes but one, whose name may be empty.
func (c *cluster) startWithout(missing string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), harness.Patience)
	defer cancel()
	var starting sync.WaitGroup
	for _, n := range c.Nodes {
		if n.Name != missing {
			starting.Go(func() {
				if err := c.StartNode(ctx, n.Name); err != nil {
					c.t.Errorf("starting %s: %v", n.Name, err)
				}
			})
		}
	}
	if starting.Wait(); c.t.Failed() {
		c.t.FailNow()
	}
}

// checkUnappliedEntries checks that the stopped nodes are as hard to open as the record says. Each has entries to
// replay. The lagging node lacks entries, and its rows hold entries that the others have yet to apply.
func (c *cluster) checkUnappliedEntries(record *killedRecord) {
	c.t.Helper()
	applied, last := map[string]uint64{}, map[string]uint64{}
	for _, n := range c.Nodes {
		applied[n.Name], last[n.Name] = c.inspectMailGroup(n)
	}
	c.t.Logf("the stores have applied %v, and the journals end at %v", applied, last)
	for name := range last {
		if last[name] < applied[name]+manyEntries {
			c.t.Errorf("%s has too few entries to replay", name)
		}
	}
	for _, name := range []string{record.Leader, record.Follower} {
		if last[name] < last[record.Lagging]+manyEntries {
			c.t.Errorf("%s is not far enough behind %s", record.Lagging, name)
		}
		if applied[record.Lagging] < applied[name]+manyEntries {
			c.t.Errorf("%s replays too few entries that the release has applied on %s", name, record.Lagging)
		}
	}
	if last[record.Leader] <= last[record.Follower] {
		c.t.Errorf("%s has no entry that awaits a quorum", record.Leader)
	}
}

// inspectMailGroup returns the last entry that the stores of a stopped node have applied, and the last in its journal.
// It reads a copy, because opening a journal repairs its end.
func (c *cluster) inspectMailGroup(n *local.Node) (applied, last uint64) {
	t := c.t
	t.Helper()
	o := readOptions(t, n.ConfigFile())
	copied := filepath.Join(t.TempDir(), "data")
	must(t, os.CopyFS(copied, os.DirFS(o.DataDir)))
	must(t, os.Chmod(copied, 0o700))
	o.DataDir, o.Logger = copied, slog.New(slog.DiscardHandler)
	ends, err := broker.Inspect(o)
	must(t, err)
	rings, err := broker.ReadRings(o)
	must(t, err)
	keyOf := func(k storage.Kind) (*atrest.Ring, atrest.StoreID) {
		manifests, _ := filepath.Glob(filepath.Join(copied, k.String(), "MANIFEST-*"))
		header, err := atrest.ParseHeader(read(manifests[0]))
		must(t, err)
		return rings.Ring(atrest.RingKind(header.Key[0])), header.Store
	}
	groups, err := storage.Inspect(storage.Options{Dir: copied, FS: storage.OnDisk(keyOf)}, mailGroup+1)
	must(t, err)
	return groups[mailGroup].Index, ends[mailGroup].Index
}

// compareReplayedReplicas has all nodes compare their rows.
func (c *cluster) compareReplayedReplicas() {
	c.t.Helper()
	c.newVault()
	c.compareReplicas()
}

// checkKilledMessages receives all messages, and compares them with the record. They stay leased, so
// that replicas can still compare their rows.
func (c *cluster) checkKilledMessages(record *killedRecord) {
	c.t.Helper()
	if found := c.readRules(); !reflect.DeepEqual(found, record.Rules) {
		c.t.Errorf("the mailboxes have\n%+v\nand with the release\n%+v", found, record.Rules)
	}
	// A short lease may have ended. If a long one is not found, its message does not arrive.
	c.command("exit-code --as prove nack --release " + strings.Join(record.Handles, " "))
	c.command("--as prove dead requeue load.dead --all")
	for _, box := range []string{"load.busy", "load.held", "load.dead"} {
		c.checkLoad(record, box)
	}
}

// readRules returns the contents of the mailboxes rules.*, and leaves their messages leased.
func (c *cluster) readRules() map[string]mailboxContents {
	c.t.Helper()
	var list struct {
		Items []struct {
			Name string
			mailboxContents
		}
	}
	text, err := json.Marshal(c.command("mailbox ls")[0])
	must(c.t, err)
	must(c.t, json.Unmarshal(text, &list))
	found := map[string]mailboxContents{}
	for _, box := range list.Items {
		if strings.HasPrefix(box.Name, "rules.") {
			if box.Ready > 0 {
				box.Messages = c.leaseAll(box.Name)
			}
			found[box.Name] = box.mailboxContents
		}
	}
	return found
}

// checkLoad checks that a mailbox delivers the bodies that were waiting in it, once each, and none that was acked.
func (c *cluster) checkLoad(record *killedRecord, box string) {
	c.t.Helper()
	missing := map[string]bool{}
	for _, body := range record.Waiting {
		if strings.HasPrefix(body, box) {
			missing[body] = true
		}
	}
	if len(missing) == 0 {
		c.t.Fatalf("the record has no message in %s", box)
	}
	arrived := map[string]bool{}
	// A message that was being received at the kill returns after the grace of its lease.
	for until := time.Now().Add(readyWithin); len(missing) > 0; {
		if time.Now().After(until) {
			c.t.Fatalf("lost: %v", slices.Sorted(maps.Keys(missing)))
		}
		for _, m := range c.leaseAll(box) {
			if slices.Contains(record.Acked, m.Body) {
				c.t.Errorf("%s has returned after its ack", m.Body)
			}
			if arrived[m.Body] {
				c.t.Errorf("%s has arrived twice", m.Body)
			}
			arrived[m.Body] = true
			delete(missing, m.Body)
		}
	}
	shown("messages from killed clusters of releases", len(arrived))
}

// leaseAll leases the ready messages of a mailbox, and returns them in the order of their numbers.
func (c *cluster) leaseAll(box string) (all []delivery) {
	c.t.Helper()
	for _, d := range c.command("--as prove recv --ack=false --lease 1h --max 1000 --wait 5s " + box) {
		all = append(all, parseDelivery(d))
	}
	slices.SortFunc(all, func(a, b delivery) int { return cmp.Compare(a.Seq, b.Seq) })
	return all
}

func parseDelivery(document any) delivery {
	fields := document.(map[string]any)
	body, _ := base64.StdEncoding.DecodeString(field(document, "body"))
	seq, _ := strconv.Atoi(field(document, "seq"))
	return delivery{string(body), seq, int(fields["attempt"].(float64)), fields["after_gap"] == true}
}
