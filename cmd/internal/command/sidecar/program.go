package sidecar

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/cmd/internal/program"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/sidecar"
)

// runProgram serves for as long as a program runs. Standard input and output belong to the program.
func (s *command) runProgram(ctx context.Context, flags *pflag.FlagSet, args []string) error {
	path, err := exec.LookPath(args[0])
	if err != nil {
		return program.CannotStart(args[0], err)
	}
	if err := checkEndpointIsUsed(); err != nil {
		return err
	}
	sockets, err := program.TakeSockets()
	if err != nil {
		return err
	}
	private := s.configureForProgram(flags)
	if err := s.configure(); err != nil {
		return err
	}
	if err := program.HideProcess(); err != nil {
		s.config.Log.Warn("the program may be able to read the environment of the sidecar", "error", err)
	}
	running, err := sidecar.Start(s.config)
	if err != nil {
		return err
	}
	defer running.Close()
	program.AdoptOrphans()
	programs, err := program.NewSet()
	if err != nil {
		return err
	}
	defer programs.Close()
	signals := catchSignals()
	defer signal.Stop(signals)
	cmd := &exec.Cmd{
		Path: path, Args: args, Env: programEnvironment(os.Environ(), running.URL(), private),
		Stdin: s.Stdin, Stdout: s.Out.Stdout, Stderr: s.Out.Stderr,
	}
	if err := sockets.GiveTo(cmd); err != nil {
		return program.CannotStart(args[0], err)
	}
	run, err := programs.Start(cmd)
	sockets.Close()
	if err != nil {
		return program.CannotStart(args[0], err)
	}
	s.config.Log.Info("started the program", "url", running.URL(), "identity", running.Backend().Name())
	err = followProgram(ctx, run, running, signals)
	s.finishProgram(ctx, run, running)
	if programs.HasDetached(run) {
		s.config.Log.Warn("the program has left a detached process, which has no sidecar from now on: stop that " +
			"process, and run the program in the foreground, without an option such as --detach or --daemon")
	}
	return err
}

// NewExecCommand returns the command "sealmq sidecar-exec".
func NewExecCommand() *cobra.Command {
	return &cobra.Command{
		Use: program.ExecCommand + " PATH NAME [ARG...]", Short: "Run a sidecar's program with activated sockets",
		Hidden: true, DisableFlagParsing: true, Args: cobra.MinimumNArgs(2),
		RunE: func(_ *cobra.Command, args []string) error { return program.ExecWithSockets(args[0], args[1:]) },
	}
}

// configureForProgram applies the defaults of a sidecar that runs a program, and adds the program's tokens.
func (s *command) configureForProgram(flags *pflag.FlagSet) privateTokens {
	cfg := &s.config
	if !flags.Changed("listen") {
		cfg.Listen = "127.0.0.1:0"
	}
	private := privateTokens{full: rand.Text(), url: rand.Text()}
	cfg.Tokens, cfg.SQSURLTokens = append(cfg.Tokens, private.full), append(cfg.SQSURLTokens, private.url)
	return private
}

// catchSignals returns the signals that are meant for the program. It leaves out those that are ignored, as under
// nohup, so that the program ignores them too.
func catchSignals() chan os.Signal {
	passed := program.ListSignals()
	signals := make(chan os.Signal, len(passed))
	for _, s := range passed {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	return signals
}

// followProgram passes signals on until the program exits or the sidecar fails, and returns the command's result. The
// sidecar serves as usual meanwhile, because only the program knows what a signal means to it.
func followProgram(ctx context.Context, run *program.Run, running *sidecar.Sidecar, signals <-chan os.Signal) error {
	for {
		select {
		case got := <-signals:
			run.PassSignal(got)
		case err := <-run.Exited:
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				return &fail.Error{Exit: program.ExitCode(exit), Code: "program", Message: err.Error(), Silent: true}
			}
			return err
		case err := <-running.Failed():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// finishProgram ends the program's remaining processes, and then the sidecar. A shell script can exit while its worker
// still has a job to acknowledge, so the sidecar serves them for the grace period. Ctrl-C ends that period.
func (s *command) finishProgram(ctx context.Context, run *program.Run, running *sidecar.Sidecar) {
	ctx, cancel := context.WithTimeout(ctx, s.config.Grace)
	defer cancel()
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	run.Terminate()
	for !run.IsEmpty() && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	if !run.IsEmpty() {
		s.config.Log.Warn("killing the processes that the program has left behind")
	}
	run.Close()
	s.finishAcks(ctx, running)
}

// finishAcks stops a sidecar whose application has gone.
func (s *command) finishAcks(ctx context.Context, running *sidecar.Sidecar) {
	unconfirmed := running.Finish(ctx)
	if unconfirmed > 0 {
		s.config.Log.Error("the cluster has not confirmed some acks, so their messages may be delivered again",
			"acks", unconfirmed)
	}
}
