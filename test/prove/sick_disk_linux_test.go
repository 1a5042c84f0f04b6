package prove

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
)

// ward is a cluster in which one node has a sick disk, with busy programs of this source and of the last release.
type ward struct {
	*cluster
	operator *client.Client
	sick     *local.Node
	sent     atomic.Int64    // the number of the last job that each sender was given
	done     [2]atomic.Int64 // the highest number that each worker has handled
}

// newWard starts the cluster and its programs. The sick node is n2, the preferred leader of the only mail group.
func newWard(t *testing.T, releasedNodes ...string) *ward {
	if _, err := exec.LookPath("strace"); err != nil || os.Geteuid() != 0 {
		leaveOut(t, "it needs strace and root")
	}
	released, present := buildPrevious(t), build(t, "../..")
	dir := filepath.Join(t.TempDir(), "cluster")
	out, err := exec.Command(released, "init", "--out", dir, "--nodes", "3", "--groups", "1", "--port", "0").
		CombinedOutput()
	if err != nil {
		t.Fatalf("init: %v %s", err, out)
	}
	w := &ward{cluster: openCluster(t, released, dir)}
	w.sick = w.Nodes[1]
	w.configure(w.sick, patientJournal)
	w.start()
	w.Binary = present
	for _, n := range w.Nodes {
		if !slices.Contains(releasedNodes, n.Name) {
			w.shutDown([]string{n.Name})
			w.start()
		}
	}
	w.commands("id new prove", "grant add prove manage,send prove.>", "--as prove mailbox create prove.0 prove.1")
	w.operator = w.connect("admin")
	w.startPrograms(w.cluster, openCluster(t, released, dir))
	w.await("n2 to lead", 2*readyWithin, w.sickLeads)
	w.awaitJobs(readyWithin)
	return w
}

// startPrograms starts a sender and a worker of each version. They have no timeout that could free them.
func (w *ward) startPrograms(versions ...*cluster) {
	var inputs []io.Writer
	for i, c := range versions {
		box := fmt.Sprint("prove.", i)
		input, _ := c.background("--as", "prove", "--timeout", "1h", "send", box, "-f", "-", "--delimiter", `\n`)
		_, output := c.background("--as", "prove", "work", box, "--", "sh", "-c", "cat; echo")
		inputs = append(inputs, input)
		go func() {
			for lines := bufio.NewScanner(output); lines.Scan(); {
				number, _ := strconv.ParseInt(lines.Text(), 10, 64)
				w.done[i].Store(max(number, w.done[i].Load()))
			}
		}()
	}
	go func() {
		for ; w.t.Context().Err() == nil; time.Sleep(500 * time.Millisecond) {
			fmt.Fprintln(io.MultiWriter(inputs...), w.sent.Add(1))
		}
	}()
}

// delaySyncs delays every fsync of the sick node until cure is called.
func (w *ward) delaySyncs(by time.Duration) (cure func()) {
	tracer := exec.Command("strace", "-qq", "-f", "-o", os.DevNull, "-e", "trace=fsync,fdatasync",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_enter=", by.Microseconds()),
		"-p", fmt.Sprint(w.PIDs()[w.sick.Name]))
	tracer.Stderr = os.Stderr
	must(w.t, tracer.Start())
	cure = sync.OnceFunc(func() {
		tracer.Process.Kill()
		tracer.Wait()
	})
	w.t.Cleanup(cure)
	return cure
}

func (w *ward) sickLeads() bool { return w.leader(1) == w.sick.Name }

func (w *ward) await(what string, within time.Duration, happened func() bool) {
	w.t.Helper()
	began := time.Now()
	for ; !happened(); time.Sleep(200 * time.Millisecond) {
		if time.Since(began) > within {
			w.t.Fatalf("waited in vain for %s for %v", what, within)
		}
	}
	w.t.Logf("waited %v for %s", time.Since(began).Round(100*time.Millisecond), what)
}

// awaitJobs waits until both workers have handled a job that is sent after the call.
func (w *ward) awaitJobs(within time.Duration) {
	w.t.Helper()
	last := w.sent.Load()
	w.await("new jobs", within, func() bool { return min(w.done[0].Load(), w.done[1].Load()) > last })
}

// checkNamed checks that the metrics, the doctor and the status name the sick node.
func (w *ward) checkNamed(finding, inStatus string) {
	w.t.Helper()
	response, err := w.askOperator(w.sick, "/metrics")
	must(w.t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	must(w.t, err)
	for _, want := range []string{"sealmq_" + finding + `{node="n2"} 1`, "sealmq_state_bytes{"} {
		if !strings.Contains(string(page), want) {
			w.t.Errorf("the metrics lack %s", want)
		}
	}
	for line, want := range map[string]string{"doctor -o json": finding + `[^}]*"n2"`, "status": inStatus} {
		out, _ := exec.Command(w.Binary, append(strings.Fields(line), "--context", w.context)...).CombinedOutput()
		if !regexp.MustCompile(want).Match(out) || strings.Contains(string(out), "older version") {
			w.t.Errorf("sealmq %s should match %s, and says: %s", line, want, out)
		}
	}
}

// checkStaysAway waits until a healthy node would have its group back. The stores flush during that time.
func (w *ward) checkStaysAway() {
	w.t.Helper()
	for range 40 {
		if time.Sleep(time.Second); w.sickLeads() {
			w.t.Fatal("the sick node leads again")
		}
	}
	w.awaitJobs(readyWithin)
}

func (w *ward) awaitHealth() {
	w.t.Helper()
	w.await("a healthy cluster", 2*readyWithin, func() bool {
		s, err := admin.New(w.operator).Status(w.t.Context())
		return err == nil && s.Health == admin.HealthOK
	})
}

func TestHangingDisk(t *testing.T) {
	w := newWard(t)
	cure := w.delaySyncs(30 * time.Minute)
	w.await("another leader", readyWithin, func() bool { return !w.sickLeads() })
	w.awaitJobs(15 * time.Second)
	w.checkStaysAway()
	w.checkNamed("disk_stalled", `n2 .* stalled`)
	cure()
	w.awaitHealth()
	w.awaitJobs(readyWithin)
	shown("disks that hung", 1)
}

// One of the healthy nodes has not been upgraded yet.
func TestSlowDisk(t *testing.T) {
	w := newWard(t, "n3")
	cure := w.delaySyncs(400 * time.Millisecond)
	w.await("another leader", time.Minute, func() bool { return !w.sickLeads() })
	w.checkStaysAway()
	w.checkNamed("disk_slow", `(?s)DEGRADED.*n2 has a far slower disk`)
	cure()
	w.awaitHealth()
	shown("disks that stayed slow", 1)
}

func TestBenchmarkOfSickDisks(t *testing.T) {
	out, err := exec.Command(build(t, "../.."), "-o", "json", "bench", "recover", "--dir", t.TempDir(),
		"--rate", "100", "--hung-disks", "1", "--slow-disks", "1").CombinedOutput()
	both := regexp.MustCompile(`"hung-disk","seconds":\[[1-9].*"slow-disk","seconds":\[[1-9]`)
	if err != nil || !both.Match(out) {
		t.Errorf("%v %s", err, out)
	}
}
