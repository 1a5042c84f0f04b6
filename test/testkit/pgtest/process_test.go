package pgtest

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestSupervisedProcessIsReplacedUntilTheTestEnds(t *testing.T) {
	logFile := filepath.Join(t.TempDir(), "log")
	started := make(chan *process, 2)
	var second *process
	t.Run("supervised", func(t *testing.T) {
		supervise(t, func() (*process, error) {
			command := exec.Command("sleep", "600")
			dropPrivileges(command)
			p, err := startProcess(command, logFile, syscall.SIGKILL)
			started <- p
			return p, err
		})
		(<-started).stop()
		select {
		case second = <-started:
		case <-time.After(time.Minute):
			t.Fatal("the process is not replaced")
		}
	})
	if second != nil && second.command.ProcessState == nil {
		t.Error("the second process outlives its test")
	}
}
