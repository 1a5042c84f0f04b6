package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/process"
)

// rehearseFlag makes "server" only try its start. Nodes call later versions with it, so it must stay.
const rehearseFlag = "rehearse-level"

// installedProgram is the file that this node was started from, which may be a newer program by now.
type installedProgram struct {
	path  string
	asked chan struct{} // has room for one signal, that the node is to restart
}

// Rehearse has the program try this process's own arguments, environment and rights.
func (p installedProgram) Rehearse(ctx context.Context, level uint8) (string, error) {
	more := []string{fmt.Sprintf("--%s=%d", rehearseFlag, level), "--output=json"}
	command := exec.CommandContext(ctx, p.path, slices.Concat(os.Args[1:], more)...)
	command.WaitDelay = time.Second // for a key service that it has left behind
	out, err := command.Output()
	var version versionDoc
	if err == nil && json.Unmarshal(out, &version) == nil && version.Version != "" {
		return version.Version, nil
	}
	var said errorDoc
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		for line := range strings.Lines(string(exit.Stderr)) {
			json.Unmarshal([]byte(line), &said) // other lines are notes
		}
	}
	switch {
	case err == nil:
		return "", fmt.Errorf("%s is not SealMQ", p.path)
	case strings.Contains(said.Message, rehearseFlag):
		return "", fmt.Errorf("%s is a version from before restart-all", p.path)
	}
	return "", fmt.Errorf("it would not start again: %s", cmp.Or(said.Message, cmp.Or(ctx.Err(), err).Error()))
}

func (p installedProgram) Restart() {
	select {
	case p.asked <- struct{}{}:
	default:
	}
}

// rehearse is the other side of [installedProgram.Rehearse].
func (s *server) rehearse(level uint8) error {
	if level > machine.Level {
		return machine.ErrLevel
	}
	c, err := s.load()
	if err != nil {
		return err
	}
	switch found, err := broker.Rehearse(c.options()); {
	case err != nil && !errors.Is(err, broker.ErrBusy): // the caller is the node, which may get other addresses
		return c.place(err)
	case len(found.Late) > 0:
		return c.problem(found.Late[0].Option, found.Late[0].Reason)
	case !found.Running:
		return c.problem("data", "is not the directory that the node runs with")
	}
	return s.out.document(buildVersion())
}

// restart stops the node in order, and runs the installed program in this process. A signal to stop wins.
func (s *server) restart(ctx context.Context, stop <-chan os.Signal, failed <-chan error) error {
	s.log.Info("an operator restarts this node", "program", s.program.path)
	if err := cmp.Or(s.shutdown(ctx), failedMeanwhile(failed)); err != nil {
		return err
	}
	if signal.Reset(syscall.SIGTERM, syscall.SIGINT); len(stop) > 0 {
		return nil
	}
	signal.Ignore(syscall.SIGHUP) // or a reload would end the next program before it handles that signal
	return withHint(fmt.Errorf("the node has stopped, and cannot begin anew: %v", process.Replace(s.program.path)),
		"start it again")
}
