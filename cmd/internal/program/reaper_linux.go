package program

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// reapOrphans collects the exits of the processes that programs leave behind. The first process of a container inherits
// them, and their zombies would use up its process IDs.
func reapOrphans(programs *Set) (stop func()) {
	if !inheritsOrphans() {
		return func() {}
	}
	ctx, stop := context.WithCancel(context.Background())
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, unix.SIGCHLD)
	go func() {
		defer signal.Stop(exits)
		for ctx.Err() == nil {
			var again <-chan time.Time
			if !programs.reapOthers() {
				again = time.After(10 * time.Millisecond)
			}
			select {
			case <-exits:
			case <-again:
			case <-ctx.Done():
			}
		}
	}()
	return stop
}

// AdoptOrphans makes this process the parent of the processes that programs leave behind, so that it can tell when they
// have ended. Call it before [NewSet].
func AdoptOrphans() { unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// HasDetached reports whether a program that has ended has left a running process outside its group, such as a daemon.
// It sees only the orphans that this process has adopted.
func (s *Set) HasDetached(r *Run) bool {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		text, _ := os.ReadFile(file)
		var id, parent, group int
		var state string
		fmt.Sscan(string(text), &id)
		fmt.Sscan(string(text[bytes.LastIndexByte(text, ')')+1:]), &state, &parent, &group)
		if parent == os.Getpid() && state != "Z" && group != r.id && id != s.guard.cmd.Process.Pid {
			return true
		}
	}
	return false
}

func inheritsOrphans() bool {
	var subreaper int32
	unix.Syscall(unix.SYS_PRCTL, unix.PR_GET_CHILD_SUBREAPER, uintptr(unsafe.Pointer(&subreaper)), 0)
	return os.Getpid() == 1 || subreaper != 0
}

// reapOthers reaps the zombies that are not programs. It returns false if that of a program hides the rest.
func (s *Set) reapOthers() (done bool) {
	s.starting.Lock()
	defer s.starting.Unlock()
	for pid := findZombie(); pid != 0; pid = findZombie() {
		if _, own := s.running.Load(pid); own {
			return false
		}
		unix.Wait4(pid, nil, unix.WNOHANG, nil)
	}
	return true
}

// findZombie returns the ID of a child process that has exited, or 0.
func findZombie() int {
	var info struct { // This is siginfo_t, whose process ID package unix does not expose.
		_   [3]int32
		_   [0]uintptr
		pid int32
		_   unix.Siginfo
	}
	unix.Waitid(unix.P_ALL, 0, (*unix.Siginfo)(unsafe.Pointer(&info)), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	return int(info.pid)
}
