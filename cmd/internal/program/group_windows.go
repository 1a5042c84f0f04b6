package program

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// A guard needs no process on Windows: the system ends the processes of a job object when its last handle is closed.
type guard struct{}

func startGuard() (*guard, error) { return &guard{}, nil }
func (*guard) close()             {}
func RunGuard(io.Reader) error    { return errors.ErrUnsupported }

// A processGroup is a program and the processes that it starts.
type processGroup struct {
	id  uint32
	job windows.Handle
}

// start starts a program in a job object, and in a process group of its own, which Ctrl-C does not reach.
func (*guard) start(cmd *exec.Cmd) (*processGroup, error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, err
	}
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	_, err = windows.SetInformationJobObject(job, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
		err = cmd.Start()
	}
	if err != nil {
		windows.CloseHandle(job)
		return nil, err
	}
	p := &processGroup{uint32(cmd.Process.Pid), job}
	if err := p.join(); err != nil {
		cmd.Process.Kill()
		cmd.Wait()
		p.Close()
		return nil, err
	}
	return p, nil
}

// join puts the program into the job object, unless it has ended already.
func (p *processGroup) join() error {
	const access = windows.PROCESS_SET_QUOTA | windows.PROCESS_TERMINATE | windows.SYNCHRONIZE
	process, err := windows.OpenProcess(access, false, p.id)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(process)
	if err = windows.AssignProcessToJobObject(p.job, process); err != nil {
		if event, _ := windows.WaitForSingleObject(process, 1000); event == windows.WAIT_OBJECT_0 {
			return nil
		}
	}
	return err
}

func (p *processGroup) Terminate() { windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, p.id) }
func (p *processGroup) Kill()      { windows.TerminateJobObject(p.job, 1) }

// IsEmpty reports whether all processes of the group have ended.
func (p *processGroup) IsEmpty() bool {
	var accounting struct { // This is JOBOBJECT_BASIC_ACCOUNTING_INFORMATION, which package windows does not have.
		_      [4]int64
		_      [2]uint32
		active uint32
		_      uint32
	}
	err := windows.QueryInformationJobObject(p.job, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&accounting)), uint32(unsafe.Sizeof(accounting)), nil)
	return err != nil || accounting.active == 0
}

// ListSignals returns the signals that [Run.PassSignal] passes on.
func ListSignals() []os.Signal { return []os.Signal{syscall.SIGINT, syscall.SIGTERM} }

// PassSignal sends Ctrl-Break, which is the only signal that a process group of Windows can get.
func (p *processGroup) PassSignal(os.Signal) { p.Terminate() }

// ExitCode returns the exit code of a program.
func ExitCode(exit *exec.ExitError) int { return exit.ExitCode() }

// Close kills the processes that are left.
func (p *processGroup) Close() { windows.CloseHandle(p.job) }

// WasAskedToStop reports whether a program has ended by an event of its console.
func WasAskedToStop(exit *exec.ExitError) bool {
	return uint32(exit.ExitCode()) == uint32(windows.STATUS_CONTROL_C_EXIT)
}

// HasNoReader reports false: Windows does not tell without a write.
func HasNoReader(io.Writer) bool { return false }

// KillSession is Kill, because no process can leave a job object.
func (p *processGroup) KillSession() { p.Kill() }
