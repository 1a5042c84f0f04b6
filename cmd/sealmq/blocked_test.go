//go:build unix

package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/fail"
)

func TestInterruptEndsABlockedOutput(t *testing.T) {
	j := startJobs(t)
	j.send(largeBody()[:500_000])
	var commands []running
	for _, line := range []string{"peek jobs -o json", "export jobs --to -"} {
		r, w, err := os.Pipe()
		j.must(err)
		defer w.Close()
		defer r.Close()
		j.must(r.SetReadDeadline(time.Now().Add(clitest.Patience)))
		command := j.start(w, strings.Fields(line)...)
		for read := 0; read < 10_000; { // The command is then within the body, which the pipe cannot hold.
			n, err := r.Read(make([]byte, 4096))
			j.must(err)
			read += n
		}
		command.interrupt()
		commands = append(commands, command)
	}
	for _, command := range commands {
		if stderr := j.exits(command, fail.ExitFailure); !strings.Contains(stderr, "interrupted") {
			t.Error(stderr)
		}
	}
}
