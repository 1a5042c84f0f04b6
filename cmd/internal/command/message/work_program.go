package message

import (
	"context"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/program"
)

const (
	// killAfter is how long a program has between the request to terminate and being killed. Client.Work gives back
	// the message a second after that.
	killAfter = 2 * time.Second
	// outputWithin is how long after a program's exit the processes that it started may add to its answer.
	outputWithin = 5 * time.Second
	// These limit the wait for the rest of the output once the process group is dead. Only a process that has left the
	// group uses them up. The output of a failure gets more time, because it becomes the last error.
	drainAfterSuccess = 100 * time.Millisecond
	drainAfterFailure = 2 * time.Second
)

// A job is one run of the program of "sealmq work", with its input and output.
type job struct {
	*program.Run
	stdin          *os.File
	stdout, stderr *relay
	overdue        bool // the program has exceeded its time limit
}

func startJob(programs *program.Set, cmd *exec.Cmd) (*job, error) {
	stdout, err := startRelay(cmd.Stdout)
	if err != nil {
		return nil, err
	}
	defer stdout.closePipe()
	stderr, err := startRelay(cmd.Stderr)
	if err != nil {
		return nil, err
	}
	defer stderr.closePipe()
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = r, stdout.stream(), stderr.stream()
	run, err := programs.Start(cmd)
	if err != nil {
		w.Close()
		return nil, err
	}
	return &job{Run: run, stdin: w, stdout: stdout, stderr: stderr}, nil
}

// finish gives the program its input, and returns when none of its processes is left. exit is the result of
// exec.Cmd.Wait. err says that exit means nothing: the body could not be read to its end, the reply has no end,
// the success came after the time limit, or ctx has ended. reply says that standard output is a reply, which may
// still be on its way through a filter.
func (p *job) finish(ctx context.Context, body io.ReadCloser, reply bool, limit runLimit) (exit, err error) {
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
	var expired <-chan time.Time
	if limit.time > 0 {
		expired = time.After(limit.time)
	}
	for {
		select {
		case exit = <-p.Exited:
		case <-broken:
			err = input.err
		case <-ctx.Done():
			err = ctx.Err()
		case <-expired:
			expired = p.enforceLimit(limit)
			continue
		}
		break
	}
	switch {
	case err != nil:
		p.end(ctx.Err() != nil)
	case exit == nil && p.overdue:
		err = errLateSuccess
	case exit == nil && reply:
		err = p.stdout.awaitEnd(ctx, outputWithin)
	}
	if p.overdue {
		p.KillSession()
	}
	p.Close()
	p.stdin.Close()
	drain := drainAfterSuccess
	if exit != nil || p.overdue {
		drain = drainAfterFailure
	}
	p.stdout.awaitEnd(ctx, drain)
	p.stderr.awaitEnd(ctx, drain)
	if err == nil && exit == nil { // only a body that opens to its end may be acknowledged
		<-fed
		io.Copy(io.Discard, input)
		err = input.err
	}
	return exit, err
}

// enforceLimit terminates the program the first time, and kills it the second. It returns when to call it again.
func (p *job) enforceLimit(limit runLimit) <-chan time.Time {
	if p.overdue {
		p.Kill()
		return nil
	}
	p.overdue = true
	p.Terminate()
	return time.After(limit.grace)
}

// end ends a program that is still running. If gently is set, the program has a moment to clean up.
func (p *job) end(gently bool) {
	if gently {
		p.Terminate()
		select {
		case <-p.Exited:
			return
		case <-time.After(killAfter):
		}
	}
	p.Kill()
	<-p.Exited
}
