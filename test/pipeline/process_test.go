package pipeline

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/manage/local"
)

// A process is a program that the test starts, ends and starts again. It has a directory of its own, which has the
// output of all its runs in the files stdout and stderr.
type process struct {
	t           *testing.T
	name, dir   string
	commandLine []string
	environment []string

	command *exec.Cmd // nil unless the program is meant to run
	ended   chan struct{}
}

func newProcess(t *testing.T, name string, commandLine, environment []string) *process {
	p := &process{t: t, name: name, dir: t.TempDir(), commandLine: commandLine, environment: environment}
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			log := p.readFile("stderr")
			t.Logf("the end of the log of %s:\n%s", name, log[max(0, len(log)-3000):])
		}
	})
	return p
}

func (p *process) start() {
	command := exec.Command(p.commandLine[0], p.commandLine[1:]...)
	command.Dir = p.dir
	command.Env = append([]string{"HOME=" + p.dir}, p.environment...)
	stdout, stderr := p.openLog("stdout"), p.openLog("stderr")
	defer stdout.Close()
	defer stderr.Close()
	command.Stdout, command.Stderr = stdout, stderr
	local.DieWithParent(command)
	started, ended := make(chan error), make(chan struct{})
	go func() {
		// The system kills the process when the thread that started it ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- command.Start()
		command.Wait()
		close(ended)
	}()
	check(p.t, <-started)
	p.command, p.ended = command, ended
}

func (p *process) openLog(name string) *os.File {
	file, err := os.OpenFile(filepath.Join(p.dir, name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	check(p.t, err)
	return file
}

// readFile returns a file of the process's directory, or "" if there is none.
func (p *process) readFile(name string) string {
	text, _ := os.ReadFile(filepath.Join(p.dir, name))
	return string(text)
}

func (p *process) kill() { p.end(syscall.SIGKILL) }

func (p *process) stop() { p.end(syscall.SIGTERM) }

func (p *process) end(signal syscall.Signal) {
	if p.command != nil {
		p.command.Process.Signal(signal)
		<-p.ended
		p.command = nil
	}
}

// checkAlive ends the test if the process has ended by itself. Nothing restarts it, so it must survive every fault.
func (p *process) checkAlive() {
	if p.command == nil {
		return
	}
	select {
	case <-p.ended:
		p.t.Fatalf("%s has ended by itself: %s", p.name, p.command.ProcessState)
	default:
	}
}
