package local

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
)

// process is a node that runs as a process of its own. It writes one line to stdout when it is ready.
type process struct {
	command *exec.Cmd
	log     string // path of its log, to quote from when it ends early
	isReady chan struct{}
	done    chan struct{}
	err     error // how it ended; read after done

	readyLine string // read after isReady
}

// startProcess starts a node as a child process that writes to the node's log. It does not wait until the node is
// ready.
func startProcess(binary string, arguments []string, n *Node) (instance, error) {
	p, err := spawn(binary, arguments, n.LogFile(), "ready ")
	if err != nil {
		return nil, err
	}
	return p, nil
}

// spawn starts a child process whose standard error is appended to logFile. The process counts as ready once the first
// line of its standard output begins with readyPrefix.
func spawn(binary string, arguments []string, logFile, readyPrefix string) (*process, error) {
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() // the child has its own
	ready, stdout, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdout.Close()
	command := exec.Command(binary, arguments...)
	command.Stdout, command.Stderr = stdout, log
	command.Env = nodeEnvironment(os.Environ())
	DieWithParent(command)
	LeaveProcessGroup(command)
	p := &process{command: command, log: logFile, isReady: make(chan struct{}), done: make(chan struct{})}
	started := make(chan error)
	go p.run(started)
	if err := <-started; err != nil {
		ready.Close()
		return nil, err
	}
	go p.watchForReadyLine(ready, readyPrefix)
	return p, nil
}

// nodeEnvironment removes SealMQ's own variables: a setting for the command that starts a cluster must not reach the
// nodes, where it would mean something else.
func nodeEnvironment(environ []string) []string {
	var kept []string
	for _, e := range environ {
		if !strings.HasPrefix(e, "SEALMQ_") {
			kept = append(kept, e)
		}
	}
	return kept
}

// run starts the child and waits for its end, all on one thread. Where a child dies with its parent, the system kills
// it when the thread that started it ends, so that thread must live as long as the child.
func (p *process) run(started chan<- error) {
	runtime.LockOSThread()
	err := p.command.Start()
	started <- err
	if err != nil {
		return
	}
	p.err = p.command.Wait()
	close(p.done)
}

// watchForReadyLine closes isReady if the first line of stdout begins with readyPrefix. It discards the remaining
// output.
func (p *process) watchForReadyLine(stdout *os.File, readyPrefix string) {
	defer stdout.Close()
	r := bufio.NewReader(stdout)
	line, _ := r.ReadString('\n')
	if strings.HasPrefix(line, readyPrefix) {
		p.readyLine = line
		close(p.isReady)
	}
	io.Copy(io.Discard, r)
}

// waitReady blocks until the process is ready. If it exits or ctx ends first, the error quotes the end of its log.
func (p *process) waitReady(ctx context.Context) error {
	select {
	case <-p.isReady:
		return nil
	case <-p.done:
		return fmt.Errorf("the process exited (%v); last lines of %s:\n%s", p.describeExit(), p.log, readLogTail(p.log))
	case <-ctx.Done():
		return fmt.Errorf("%w; last lines of %s:\n%s", context.Cause(ctx), p.log, readLogTail(p.log))
	}
}

// describeExit says how the process has ended. Call it only after done is closed.
func (p *process) describeExit() string {
	if p.err != nil {
		return p.err.Error()
	}
	return "exit status 0"
}

// stop asks the process to shut down, and waits until it has or ctx is done. If it cannot ask, it kills the process.
func (p *process) stop(ctx context.Context) error {
	if err := interrupt(p.command.Process); err != nil {
		p.kill()
		return nil
	}
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// kill kills the process, and waits until it is gone.
func (p *process) kill() {
	p.command.Process.Kill() // it may have ended already
	<-p.done
}

func (p *process) ended() <-chan struct{} { return p.done }

func (p *process) pid() int { return p.command.Process.Pid }

// readLogTail returns the last few lines of a log.
func readLogTail(path string) string {
	const lines, size = 5, 4096
	f, err := os.Open(filepath.Clean(path))
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > size {
		f.Seek(-size, io.SeekEnd)
	}
	b, _ := io.ReadAll(f)
	all := bytes.Split(bytes.TrimSpace(b), []byte("\n"))
	return string(bytes.Join(all[max(0, len(all)-lines):], []byte("\n")))
}
