//go:build unix

package program

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// A guard kills the programs that are running when this process ends, also if it is killed. It is a second process,
// which reads from a pipe the id of each process group that begins, and the negated id when it is over.
type guard struct {
	cmd  *exec.Cmd
	pipe io.WriteCloser
}

func startGuard() (*guard, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	g := &guard{cmd: &exec.Cmd{
		Path: self, Args: []string{"sealmq", GuardCommand}, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}}
	if g.pipe, err = g.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	return g, g.cmd.Start()
}

func (g *guard) close() {
	g.pipe.Close()
	g.cmd.Wait()
}

// RunGuard is the process of a guard.
func RunGuard(pipe io.Reader) error {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	running := map[int]bool{}
	lines := bufio.NewScanner(pipe)
	for lines.Scan() {
		if id, _ := strconv.Atoi(lines.Text()); id > 1 { // to kill(2), 0 and 1 do not mean one group
			running[id] = true
		} else {
			delete(running, -id)
		}
	}
	for id := range running {
		syscall.Kill(-id, syscall.SIGKILL)
	}
	return lines.Err()
}

// A processGroup is a program and the processes that it starts.
type processGroup struct {
	id    int
	guard *guard
}

// start starts a program in a session of its own. So a terminal neither sends it the signal of Ctrl-C, nor suspends it
// for using the terminal from the background.
func (g *guard) start(cmd *exec.Cmd) (*processGroup, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	fmt.Fprintln(g.pipe, cmd.Process.Pid)
	return &processGroup{cmd.Process.Pid, g}, nil
}

func (p *processGroup) Terminate() { syscall.Kill(-p.id, syscall.SIGTERM) }
func (p *processGroup) Kill()      { syscall.Kill(-p.id, syscall.SIGKILL) }

// Close kills the processes that are left.
func (p *processGroup) Close() {
	p.Kill()
	fmt.Fprintln(p.guard.pipe, -p.id)
}

// WasAskedToStop reports whether a program has ended by a signal that asks for that. A shell reports such an end of its
// own child as 128 plus the signal.
func WasAskedToStop(exit *exec.ExitError) bool {
	by := syscall.Signal(exit.ExitCode() - 128)
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		by = status.Signal()
	}
	return by == syscall.SIGINT || by == syscall.SIGTERM || by == syscall.SIGHUP
}

// HasNoReader reports whether a stream is a pipe, socket or terminal whose other end is closed.
func HasNoReader(stream io.Writer) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	fds := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLOUT}}
	_, err := unix.Poll(fds, 0)
	return err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}
