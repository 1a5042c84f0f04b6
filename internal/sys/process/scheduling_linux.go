package process

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// ScheduleAsBatch applies SCHED_BATCH to this process's current and future threads, so that a thread that wakes up does
// not preempt a running one. Nodes and clients on one machine then process their input in batches while it is in the
// CPU caches. The call needs no privileges and keeps the nice value. It does not override a non-default policy.
// The cost is a higher p99 while a node with thousands of connections collects garbage.
func ScheduleAsBatch() error { return eachThread(os.Getpid(), threadAsBatch) }

func threadAsBatch(thread int) error {
	attr, err := unix.SchedGetAttr(thread, 0)
	if err != nil || attr.Policy != unix.SCHED_NORMAL {
		return err
	}
	attr.Policy, attr.Runtime = unix.SCHED_BATCH, 0 // 0 is the system's default time slice
	return unix.SchedSetAttr(thread, attr, 0)
}

// RelaxTimers lets the kernel end this process's sleeps up to 250 µs late instead of 50 µs. While a Go program runs,
// its monitor thread wakes after every 20 µs plus that slack, and hands the work of a thread in a system call to
// another one. With more slack, it wakes half as often, and most writes return before it intervenes. Twice this
// slack saves more CPU time, but lowers the throughput.
//
// Without privileges, a thread can set only its own slack, and the monitor thread starts before any Go code. So
// RelaxTimers executes the program again, and must be called before the program has done anything. It returns if the
// slack is not the kernel's default, or cannot be changed.
func RelaxTimers() {
	const defaultNanos, relaxedNanos = 50_000, 250_000
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var files syscall.Rlimit
	if timerSlack() != defaultNanos || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return
	}
	if unix.Prctl(unix.PR_SET_TIMERSLACK, relaxedNanos, 0, 0, 0) != nil || timerSlack() != relaxedNanos {
		return
	}
	_ = Replace(Program())                               // If that fails, the program only needs more CPU time.
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &files) // Go has lowered the limit for the new program.
}

// timerSlack returns the timer slack of this thread in nanoseconds, or 0 if it is unknown.
func timerSlack() int {
	nanos, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return nanos
}

// Processors returns the CPUs that this process may use.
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

// StayOn restricts the current and future threads of a process to the given CPUs.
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

// Yield lets other goroutines and processes that are waiting for this CPU run first. Long-running work calls it several
// times per millisecond, so that messages do not wait for the end of a time slice at every step.
func Yield() {
	runtime.Gosched()
	unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
}
