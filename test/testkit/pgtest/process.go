package pgtest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/testkit"
)

// nobody is the user and group of the programs if the test runs as root, which PostgreSQL and PgBouncer refuse.
const nobody = 65534

const (
	startTimeout = 2 * time.Minute
	restartDelay = time.Second
)

// findProgramDir returns the directory of PostgreSQL's programs, or "". Debian keeps them off the PATH.
var findProgramDir = sync.OnceValue(func() string {
	if path, err := exec.LookPath("initdb"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			return filepath.Dir(path)
		}
	}
	paths, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(paths) == 0 {
		return ""
	}
	return filepath.Dir(paths[len(paths)-1])
})

func findProgram(name string) string { return filepath.Join(findProgramDir(), name) }

func needPostgres(tb testing.TB) {
	tb.Helper()
	if findProgramDir() == "" {
		testkit.CannotRun(tb, "this test needs PostgreSQL")
	}
}

// makeDir makes a temporary directory that belongs to the programs' user.
func makeDir() (string, error) {
	dir, err := os.MkdirTemp("", "sealmq-postgres-")
	if err != nil {
		return "", err
	}
	return dir, handOver(dir)
}

func writeFile(path, text string) error {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return err
	}
	return handOver(path)
}

func handOver(path string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return os.Chown(path, nobody, nobody)
}

// newCommand returns a command without the test's environment, whose PG variables could lead to another server.
func newCommand(program string, arguments ...string) *exec.Cmd {
	command := exec.Command(program, arguments...)
	command.Dir = "/"
	command.Env = []string{"PATH=/usr/bin:/bin", "LC_ALL=C", "PGCONNECT_TIMEOUT=30"}
	dropPrivileges(command)
	return command
}

// runProgram runs one of PostgreSQL's programs, and returns its output without the last newline.
func runProgram(name string, arguments ...string) (string, error) {
	var stderr bytes.Buffer
	command := newCommand(findProgram(name), arguments...)
	command.Stderr = &stderr
	output, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", name, err, &stderr)
	}
	return strings.TrimSuffix(string(output), "\n"), nil
}

// A process is a running server.
type process struct {
	command    *exec.Cmd
	logFile    string
	stopSignal syscall.Signal
	ended      chan struct{}
}

func startProcess(command *exec.Cmd, logFile string, stopSignal syscall.Signal) (*process, error) {
	log, err := os.OpenFile(logFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	command.Stdout, command.Stderr = log, log
	stopWithParent(command, stopSignal)
	p := &process{command: command, logFile: logFile, stopSignal: stopSignal, ended: make(chan struct{})}
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

// run keeps its thread until the process ends, because the end of the thread that started a process also stops it.
func (p *process) run(started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	started <- p.command.Start()
	p.command.Wait()
	close(p.ended)
}

// awaitAnswer waits until the process answers a query at this URL.
func (p *process) awaitAnswer(databaseURL string) error {
	deadline := time.After(startTimeout)
	for {
		_, err := runSQL(databaseURL, "SELECT 1")
		if err == nil {
			return nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
			continue
		case <-p.ended:
		case <-deadline:
		}
		log, _ := os.ReadFile(p.logFile)
		return fmt.Errorf("%s has not started: %w\n%s", p.command.Path, err, log)
	}
}

func (p *process) stop() {
	p.command.Process.Signal(p.stopSignal)
	<-p.ended
}

// supervise starts a process, and returns it. Until the test ends, it replaces a process that has ended, as a service
// manager does.
func supervise(tb testing.TB, start func() (*process, error)) *process {
	tb.Helper()
	first, err := start()
	if err != nil {
		tb.Fatal(err)
	}
	var supervisor sync.WaitGroup
	stopping := make(chan struct{})
	tb.Cleanup(func() {
		close(stopping)
		supervisor.Wait()
	})
	supervisor.Go(func() {
		for running := first; ; {
			select {
			case <-stopping:
				running.stop()
				return
			case <-running.ended:
			}
			log, _ := os.ReadFile(running.logFile)
			tail := log[max(0, len(log)-1000):]
			tb.Logf("%s has ended, and starts again. Its log ends with:\n%s", running.command.Path, tail)
			time.Sleep(restartDelay)
			if running, err = start(); err != nil {
				tb.Error(err)
				return
			}
		}
	})
	return first
}
