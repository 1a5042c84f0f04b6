package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"
)

const (
	// killAfter is how long a program has between the request to terminate and being killed. Client.Work gives back
	// the message a second after that.
	killAfter = 2 * time.Second
	// outputWithin is how long after a program's exit the processes that it started may add to its answer.
	outputWithin = 5 * time.Second
)

// guardCommand is the hidden command that "sealmq work" starts beside itself; see guard.
const guardCommand = "work-guard"

func newWorkGuard(a *app) *cobra.Command {
	return &cobra.Command{
		Use: guardCommand, Short: "End the programs of a worker that was killed", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return runGuard(a.stdin) },
	}
}

// A program is one run of the program of "sealmq work", with all processes that it starts.
type program struct {
	group  *processGroup
	stdin  *os.File
	exited chan error
}

func startProgram(g *guard, cmd *exec.Cmd) (*program, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	cmd.Stdin, cmd.WaitDelay = r, outputWithin
	group, err := g.start(cmd)
	if err != nil {
		w.Close()
		return nil, err
	}
	p := &program{group: group, stdin: w, exited: make(chan error, 1)}
	go func() { p.exited <- cmd.Wait() }()
	return p, nil
}

// finish gives the program its input, and returns when none of its processes is left. exit is the result of
// exec.Cmd.Wait. err says that exit means nothing: the body could not be read to its end, or ctx has ended.
func (p *program) finish(ctx context.Context, body io.ReadCloser) (exit, err error) {
	defer body.Close()
	input := &watchedReader{from: body}
	fed, broken := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(fed)
		io.Copy(p.stdin, input) // a program need not read its input
		if input.err != nil {
			close(broken) // stdin stays open: the program must not take a part of the body for all of it
		} else {
			p.stdin.Close()
		}
	}()
	select {
	case exit = <-p.exited:
	case <-broken:
		err = input.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		p.end(ctx.Err() != nil)
	}
	p.group.close()
	p.stdin.Close()
	if err == nil && exit == nil { // only a body that opens to its end may be acknowledged
		<-fed
		io.Copy(io.Discard, input)
		err = input.err
	}
	return exit, err
}

// end ends a program that is still running. If gently is set, the program has a moment to clean up.
func (p *program) end(gently bool) {
	if gently {
		p.group.terminate()
		select {
		case <-p.exited:
			return
		case <-time.After(killAfter):
		}
	}
	p.group.kill()
	<-p.exited
}
