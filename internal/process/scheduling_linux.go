package process

import (
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// ScheduleAsBatch makes the system schedule the threads of this process, and those that they start, as SCHED_BATCH: a
// thread that wakes up does not take the processor from one that is running. Nodes and clients that share a machine
// then work through their input while it is in the caches, instead of passing every piece on at once. It needs no
// privilege and keeps the nice value. If another policy was chosen for the process, that policy stays.
func ScheduleAsBatch() error { return eachThread(os.Getpid(), threadAsBatch) }

func threadAsBatch(thread int) error {
	attr, err := unix.SchedGetAttr(thread, 0)
	if err != nil || attr.Policy != unix.SCHED_NORMAL {
		return err
	}
	attr.Policy, attr.Runtime = unix.SCHED_BATCH, 0 // 0 is the system's default time slice
	return unix.SchedSetAttr(thread, attr, 0)
}

// Processors returns the processors that this process may use.
func Processors() ([]int, error) {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil {
		return nil, err
	}
	var found []int
	for i := 0; len(found) < set.Count(); i++ {
		if set.IsSet(i) {
			found = append(found, i)
		}
	}
	return found, nil
}

// StayOn restricts the threads of a process, and those that they start, to the given processors.
func StayOn(pid int, processors ...int) error {
	var set unix.CPUSet
	for _, processor := range processors {
		set.Set(processor)
	}
	return eachThread(pid, func(thread int) error { return unix.SchedSetaffinity(thread, &set) })
}

// eachThread calls do for every thread of a process. It repeats until there are no new threads. do must set something
// that a thread passes on to the threads that it starts.
func eachThread(pid int, do func(thread int) error) error {
	dir := fmt.Sprintf("/proc/%d/task", pid)
	if pid == os.Getpid() {
		dir = "/proc/self/task" // also correct if /proc belongs to another namespace
	}
	seen := map[int]bool{}
	for {
		tasks, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		before := len(seen)
		for _, task := range tasks {
			thread, err := strconv.Atoi(task.Name())
			if err != nil || seen[thread] {
				continue
			}
			seen[thread] = true
			if err := do(thread); err != nil && err != unix.ESRCH {
				return err
			}
		}
		if len(seen) == before {
			return nil
		}
	}
}

// Yield lets whatever waits for this processor run first, in this process and in others. Long work calls it several
// times a millisecond, or every step of a message would wait for the end of a time slice.
func Yield() {
	runtime.Gosched()
	unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
}
