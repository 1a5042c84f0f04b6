//go:build unix

package program

// This file passes on the sockets of systemd's socket activation; see sd_listen_fds(3).

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/sealmq/sealmq/manage/fail"
)

const (
	listenPIDVariable = "LISTEN_PID"
	listenFDsVariable = "LISTEN_FDS"
	// listenPIDFDVariable identifies the process a second time. It is optional.
	listenPIDFDVariable = "LISTEN_PIDFDID"

	firstSocket = 3
)

// Sockets are those that a service manager has opened for this process.
type Sockets []*os.File

// TakeSockets returns the sockets of a socket activation, if there was one, and keeps other processes from inheriting
// them. Call it before [NewSet].
func TakeSockets() (Sockets, error) {
	if os.Getenv(listenPIDVariable) != strconv.Itoa(os.Getpid()) {
		return nil, nil
	}
	count, _ := strconv.Atoi(os.Getenv(listenFDsVariable))
	var sockets Sockets
	for fd := firstSocket; fd-firstSocket < count; fd++ {
		// A descriptor that closes on exec was not inherited, but opened by this process.
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err != nil || flags&unix.FD_CLOEXEC != 0 {
			return nil, fail.Usage("$%s is %d, but the file descriptor %d was not passed", listenFDsVariable, count, fd)
		}
		syscall.CloseOnExec(fd)
		sockets = append(sockets, os.NewFile(uintptr(fd), "socket"))
	}
	return sockets, nil
}

// GiveTo makes a command pass the sockets to its program. A program accepts them only if a variable has its own process
// ID, which is not known before it starts. So the command runs [ExecWithSockets] first, in the same process.
func (s Sockets) GiveTo(cmd *exec.Cmd) error {
	if len(s) == 0 {
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd.Path, cmd.Args = self, append([]string{"sealmq", ExecCommand, cmd.Path}, cmd.Args...)
	cmd.ExtraFiles = s
	return nil
}

// Close closes this process's copies of the sockets.
func (s Sockets) Close() {
	for _, socket := range s {
		socket.Close()
	}
}

// ExecWithSockets replaces this process by a program, and tells it that the inherited sockets are its own.
func ExecWithSockets(path string, args []string) error {
	environment := append(RemoveVariables(os.Environ(), listenPIDVariable, listenPIDFDVariable),
		listenPIDVariable+"="+strconv.Itoa(os.Getpid()))
	return CannotStart(args[0], syscall.Exec(path, args, environment))
}
