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
		Env: []string{}, // Programs can read the environment of the guard, so it must not have the credentials.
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

// KillSession also kills the program's processes that have moved to another group, as the command timeout does. It
// finds them only on systems that list their processes in /proc.
func (p *processGroup) KillSession() {
	p.Kill()
	listed, _ := os.ReadDir("/proc")
	for _, entry := range listed {
		id, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		session, _ := unix.Getsid(id)
		group, _ := unix.Getpgid(id)
		if session == p.id && group > 1 {
			syscall.Kill(-group, syscall.SIGKILL)
		}
	}
}

// IsEmpty reports whether all processes of the group have ended.
func (p *processGroup) IsEmpty() bool { return syscall.Kill(-p.id, 0) != nil }

// ListSignals returns the signals that [Run.PassSignal] passes on.
func ListSignals() []os.Signal {
	signals := []os.Signal{
		syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2,
		syscall.SIGWINCH, syscall.SIGTSTP, syscall.SIGCONT, syscall.SIGTTIN,
	}
	// Under "stty tostop", a background process that caught SIGTTOU would try to write its log in an endless loop.
	if modes, err := unix.IoctlGetTermios(unix.Stderr, getTerminalModes); err == nil && modes.Lflag&unix.TOSTOP != 0 {
		return signals
	}
	return append(signals, syscall.SIGTTOU)
}

// PassSignal gives the program a signal that this process has got. The signals of a terminal go to the whole group, as
// they would without this process. The others go to the program alone, which may want to stop its children in order.
func (p *processGroup) PassSignal(got os.Signal) {
	switch number := got.(syscall.Signal); number {
	case syscall.SIGTSTP: // The system discards this signal for a group that has no terminal.
		syscall.Kill(-p.id, syscall.SIGSTOP)
		syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	case syscall.SIGINT, syscall.SIGQUIT, syscall.SIGWINCH, syscall.SIGCONT:
		syscall.Kill(-p.id, number)
	default:
		syscall.Kill(p.id, number)
	}
}

// ExitCode returns the exit code of a program, or 128 plus the signal that has ended it, as a shell does.
func ExitCode(exit *exec.ExitError) int {
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return 128 + int(status.Signal())
	}
	return exit.ExitCode()
}

// Close kills the processes that are left.
func (p *processGroup) Close() {
	p.Kill()
	fmt.Fprintln(p.guard.pipe, -p.id)
}

// WasAskedToStop reports whether a program has ended by a signal that asks for that. A shell reports such an end of its
// own child as 128 plus the signal.
func WasAskedToStop(exit *exec.ExitError) bool {
	by := syscall.Signal(ExitCode(exit) - 128)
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
