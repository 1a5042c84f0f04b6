package interop

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

const celeryPage = "docs/start/celery.md"

var celeryDirs = flag.String("celery", "", "virtual environments with other versions of Celery, separated by commas")

// slowTask is added to the page's application. It notes its worker, and when it begins and ends.
const slowTask = `

@app.task
def slow(name, seconds):
    import time
    with open("worker", "w") as file:
        file.write(str(os.getppid()))
    with open("began", "a") as file:
        file.write(f"{name}\n")
    time.sleep(seconds)
    with open("ended", "a") as file:
        file.write(f"{name}\n")


app.conf.beat_schedule = {"often": {"task": "tasks.bill", "args": ["of beat"], "schedule": 1}}
`

// celeryProject is the directory of a reader of the Celery page.
type celeryProject struct {
	*terminal
	*testing.T
	node *process
}

// withEachCelery follows the page up to its first worker, with the pinned Celery or with each that -celery names.
func withEachCelery(t *testing.T, test func(*celeryProject)) {
	if *pythonDir == "" {
		t.Skip("make interop runs this test")
	}
	t.Parallel()
	for dir := range strings.SplitSeq(*celeryDirs, ",") {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			t.Parallel()
			c := &celeryProject{terminal: &terminal{dir: t.TempDir()}, T: t}
			c.env = []string{"HOME=" + c.dir}
			if dir != "" {
				c.env = append(c.env, "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
			}
			create, _, _ := strings.Cut(block(t, celeryPage, "sh", "sealmq init"), "\n")
			c.run(create + " --port 0")
			c.startNode()
			c.run(block(t, celeryPage, "sh", "service add"))
			// The tests cannot wait for five minutes after a kill.
			application := strings.Replace(readSavedFile(t, celeryPage, "tasks.py"), ": 300}", ": 20}", 1)
			c.save("tasks.py", application+slowTask)
			c.save("run.sh", readSavedFile(t, celeryPage, "run.sh"))
			test(c)
		})
	}
}

func (c *celeryProject) run(code string) string { return c.start(c.T, "sh", code).wait(c.T) }

func (c *celeryProject) save(name, text string) {
	check(c.T, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
}

func (c *celeryProject) readLines(name string) []string {
	text, _ := os.ReadFile(filepath.Join(c.dir, name))
	return strings.Fields(string(text))
}

func (c *celeryProject) startNode() {
	_, serve, _ := strings.Cut(block(c.T, celeryPage, "sh", "sealmq init"), "\n")
	c.node = c.start(c.T, "sh", "exec "+serve)
	c.node.await(c.T, "ready ")
}

// produce runs Python code as the service shop.
func (c *celeryProject) produce(code string) {
	c.save("produce.py", "from tasks import bill, slow\n"+code)
	c.run("sh run.sh shop python3 produce.py")
}

// startWorker runs a command that starts a worker, and waits until that has created its queues.
func (c *celeryProject) startWorker(command string) *process {
	worker := c.start(c.T, "sh", command)
	worker.await(c.T, `celery@\S+ ready`)
	return worker
}

func (c *celeryProject) readWorkerCommand() string {
	return strings.TrimSpace(block(c.T, celeryPage, "sh", "tasks worker")) + " --concurrency 4"
}

// superviseWorker does what the page's unit asks of systemd. The file pid names the present main process.
func (c *celeryProject) superviseWorker() *process {
	unit := regexp.MustCompile(`(?s)StartLimitIntervalSec=0.*ExecStart=([^\n]*)\nRestart=always\nRestartSec=(\d+)\n`).
		FindStringSubmatch(block(c.T, celeryPage, "ini", "[Service]"))
	if unit == nil {
		c.Fatal("the unit does not restart its worker without end")
	}
	c.Cleanup(func() { c.signalProcess("pid", syscall.SIGKILL) })
	const loop = "while true; do %s --concurrency 4 & echo $! >pid; wait $! || true; sleep %s; done"
	return c.startWorker(fmt.Sprintf(loop, unit[1], unit[2]))
}

// signalProcess signals the process whose ID is in a file.
func (c *celeryProject) signalProcess(file string, s syscall.Signal) {
	for _, text := range c.readLines(file) {
		if pid, _ := strconv.Atoi(text); pid > 1 {
			_ = syscall.Kill(pid, s) // It fails only if the process has ended.
		}
	}
}

// sendSlowTasks sends tasks of one second, and returns when the first has begun.
func (c *celeryProject) sendSlowTasks(prefix string, count int) (names []string) {
	for i := range count {
		names = append(names, prefix+strconv.Itoa(i))
	}
	c.produce(fmt.Sprintf("for i in range(%d): slow.delay(f'%s{i}', 1)", count, prefix))
	eventually(c.T, "a task has begun", func() bool {
		return slices.ContainsFunc(c.readLines("began"), func(name string) bool { return slices.Contains(names, name) })
	})
	return names
}

func (c *celeryProject) awaitTasks(names []string) {
	eventually(c.T, "all tasks have ended", func() bool {
		ended := c.readLines("ended")
		return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(ended, name) })
	})
}

func TestCeleryPage(t *testing.T) {
	withEachCelery(t, func(c *celeryProject) {
		t := c.T
		worker := c.startWorker("exec " + c.readWorkerCommand())
		c.run(block(t, celeryPage, "sh", "bill.delay"))
		worker.await(t, "billed order 17")

		// The first tasks of the group are the slowest, so others would overtake them.
		fifo := strings.Replace(block(t, celeryPage, "python", "charges.fifo"), "bill.apply_async([order]",
			"slow.apply_async([order, 0.5 / (1 + order)]", 1)
		c.produce(fifo + block(t, celeryPage, "python", "DelaySeconds"))
		eventually(t, "the group is done", func() bool { return len(c.readLines("ended")) == 20 })
		for i, name := range c.readLines("ended") {
			equal(t, "the next task of the group", name, strconv.Itoa(i))
		}
		worker.await(t, "billed order 99")
		c.produce("bill.apply_async([0], DelaySeconds=900)")
		if shown := c.run("sealmq --context billing.creds -o json mailbox show billing.orders"); !strings.Contains(
			shown, `"delayed":1`) {
			t.Errorf("the cluster does not delay the task: %s", shown)
		}

		beat := c.start(t, "sh", "exec "+block(t, celeryPage, "sh", "tasks beat"))
		worker.await(t, "billed order of beat")
		beat.kill()
		check(t, worker.cmd.Process.Signal(syscall.SIGTERM))
		worker.wait(t)
	})
}

// If the application started, its requests would go to the trap.
func TestCeleryPageNeedsItsSidecar(t *testing.T) {
	withEachCelery(t, func(c *celeryProject) {
		for _, text := range []string{"tasks worker", "bill.delay", "tasks beat"} {
			command := regexp.MustCompile(`^sh run.sh \w+ `).ReplaceAllString(block(c.T, celeryPage, "sh", text), "")
			for _, variable := range []string{"", "AWS_ENDPOINT_URL_SQS= "} {
				p := c.start(c.T, "sh", variable+command)
				p.await(c.T, "run this under sealmq sidecar")
				eventually(c.T, "the command has ended", func() bool { return !p.running() })
				if p.err == nil {
					c.Errorf("%s has succeeded", command)
				}
			}
		}
	})
}

func TestCeleryPageThroughKills(t *testing.T) {
	withEachCelery(t, func(c *celeryProject) {
		c.superviseWorker()
		for round, victim := range []string{"worker", "pid"} { // The main process is the sidecar.
			c.produce(fmt.Sprintf("slow.delay(%q, 8)", victim))
			eventually(c.T, "the task has begun", func() bool { return slices.Contains(c.readLines("began"), victim) })
			c.signalProcess(victim, syscall.SIGKILL)
			c.awaitTasks([]string{victim})
			equal(c.T, "the runs", len(c.readLines("began")), 2*(round+1))
		}

		names := c.sendSlowTasks("restart", 16)
		c.signalProcess("pid", syscall.SIGTERM)
		c.awaitTasks(names)
	})
}

func TestCeleryPageThroughAnOutage(t *testing.T) {
	withEachCelery(t, func(c *celeryProject) {
		worker := c.startWorker("exec " + c.readWorkerCommand())
		idle := c.startWorker("exec " + strings.Replace(c.readWorkerCommand(), "orders,charges.fifo", "idle", 1))
		names := c.sendSlowTasks("outage", 40)
		c.node.kill()
		idle.await(c.T, "ends empty because of an outage")
		time.Sleep(100 * time.Second)
		c.startNode()
		c.produce(`slow.apply_async(["idle", 0], queue="idle")`)
		c.awaitTasks(append(names, "idle"))
		if !worker.running() || !idle.running() {
			c.Error("a worker has ended")
		}
	})
}
