package prove

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

var dayStep = flag.Int("day-step", 5, "days that pass between two looks at a cluster that lives for years")

// A cluster lives for 800 days. Its nodes and a service run all the time, messages go back and forth, and all that
// anybody does is to run "sealmq renew" twice a year. Then whoever does that stays away, and everything ends. One more
// call is enough to go on.
func TestYears(t *testing.T) {
	const day = 24 * time.Hour
	binary := buildWithClock(t, "../..")
	dir := filepath.Join(t.TempDir(), "cluster")
	begin := time.Now()
	setClock(t, begin)
	initialize(t, binary, dir, 3)
	c := openCluster(t, binary, dir)
	c.start()
	c.commands("id new asker", "id new answerer", "grant add asker manage asker", "grant add answerer manage answerer",
		"--as asker mailbox create asker", "--as answerer mailbox create answerer",
		"grant add asker send answerer", "grant add answerer send asker")

	// run runs a command until it succeeds or says that certificates have expired. At first, not all processes may have
	// noticed that days have passed, and the nodes elect leaders anew.
	run := func(line string) (said string, done bool) {
		for until := time.Now().Add(readyWithin); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
			command := exec.Command(binary, strings.Fields(line)...)
			command.Env = append(os.Environ(), "SEALMQ_CONTEXT="+c.context)
			out, err := command.CombinedOutput()
			if said = string(out); err == nil || strings.Contains(said, "expired on") {
				return said, err == nil
			}
		}
		return said, false
	}
	// The answerer is a process that runs for all the time, on another host: its files are not where "renew" writes.
	away := filepath.Join(t.TempDir(), "host")
	if out, err := exec.Command("cp", "-a", dir, away).CombinedOutput(); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	must(t, os.RemoveAll(filepath.Join(dir, "id", "answerer")))
	log, err := os.Create(filepath.Join(t.TempDir(), "answerer"))
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var answering sync.WaitGroup
	answering.Go(func() {
		for ctx.Err() == nil { // like systemd, if it ends
			answerer := exec.CommandContext(ctx, binary, "--context", filepath.Join(away, "context.toml"),
				"--as", "answerer", "recv", "answerer", "--ack", "--follow")
			answerer.Stdout, answerer.Stderr = log, log
			answerer.Run()
			time.Sleep(100 * time.Millisecond)
		}
	})
	defer answering.Wait()
	defer stop()

	defer func() {
		if t.Failed() {
			t.Logf("the answerer says: %s", read(log.Name()))
		}
	}()
	sent, renewals, renewed := 0, 0, 0
	for d := 0; d <= 800; d += *dayStep {
		setClock(t, begin.Add(time.Duration(d)*day))
		if d/180 > renewals && d < 400 {
			renewals, renewed = d/180, d
			if said, done := run("renew"); !done || !strings.Contains(said, "renewed") {
				t.Fatalf("day %d: renew: %s", d, said)
			}
		}
		if d == renewed+365 {
			continue // the certificates expire within seconds of this moment, so a send may succeed or fail
		}
		ended := d > renewed+365
		text := "day-" + strconv.Itoa(d)
		said, done := run("--as asker send answerer " + text)
		if done == ended {
			t.Fatalf("day %d: all certificates have ended: %v: %s", d, ended, said)
		}
		if ended {
			continue
		}
		// The nodes take each step for a jump of their clocks. Days that really pass need no confirmation, and owners
		// date their keys by the confirmed time.
		if said, done := run("clock confirm"); !done {
			t.Fatalf("day %d: clock confirm: %s", d, said)
		}
		sent++
		for until := time.Now().Add(readyWithin); !strings.Contains(string(read(log.Name())), text); {
			if time.Now().After(until) {
				t.Fatalf("day %d: the message is not read: %s", d, read(log.Name()))
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	if said, done := run("renew"); !done {
		t.Fatalf("renew after the end: %s", said)
	}
	// Nodes whose certificates have ended look for new ones each second.
	for until := time.Now().Add(readyWithin); ; time.Sleep(time.Second) {
		if said, done := run("--as asker send answerer at-last"); done {
			break
		} else if time.Now().After(until) {
			t.Fatalf("after the last renewal: %s", said)
		}
	}
	for _, n := range c.Nodes {
		if !strings.Contains(string(read(n.LogFile())), "removed destroyed keys from the disk") {
			t.Errorf("%s keeps what was destroyed", n.Name)
		}
	}
	shown("messages sent in 800 days", sent+1)
}
