package interop

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// process is a program that runs beside the test.
type process struct {
	cmd            *exec.Cmd
	stdout, stderr transcript
	exited         chan struct{}
	err            error // the result of the program, once exited is closed
}

// transcript collects output, and can be read while the program writes to it.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *transcript) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *transcript) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// command describes a program that gets some more environment variables.
func command(env []string, args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	return cmd
}

// launch starts a program in a process group of its own.
func launch(cmd *exec.Cmd) (*process, error) {
	p := &process{cmd: cmd, exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &p.stdout, &p.stderr
	cmd.SysProcAttr = ownGroup()
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		p.err = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// start is launch for a program that ends with the test. If the test fails, it shows the program's last output.
func start(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p, err := launch(cmd)
	check(t, err)
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("%.200s\n%s%s", cmd, tail(p.stdout.String()), tail(p.stderr.String()))
		}
	})
	return p
}

func tail(text string) string { return text[max(0, len(text)-5000):] }

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// signal sends a signal to the program and its children.
func (p *process) signal(s syscall.Signal) {
	if p.running() {
		_ = syscall.Kill(-p.cmd.Process.Pid, s) // It fails only if the program has just ended.
	}
}

func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	<-p.exited
}

// context returns a patient context that also ends when the program has failed.
func (p *process) context(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(patient(t))
	t.Cleanup(cancel)
	go func() {
		if <-p.exited; p.err != nil {
			cancel()
		}
	}()
	return ctx
}

// wait requires that the program ends with success, and returns its standard output.
func (p *process) wait(t *testing.T) string {
	t.Helper()
	eventually(t, "the program has ended", func() bool { return !p.running() })
	if p.err != nil {
		t.Fatalf("%.200s: %v", p.cmd, p.err)
	}
	return p.stdout.String()
}

// await waits until the program has printed a match of the pattern, and returns the last group of the match.
func (p *process) await(t *testing.T, pattern string) string {
	t.Helper()
	expression := regexp.MustCompile(pattern)
	var match []string
	eventually(t, "the program has printed "+pattern, func() bool {
		running := p.running()
		match = expression.FindStringSubmatch(p.stdout.String() + p.stderr.String())
		return match != nil || !running
	})
	if match == nil {
		t.Fatalf("%.200s ended without printing %s: %v", p.cmd, pattern, p.err)
	}
	return match[len(match)-1]
}

// output runs a short program, and returns its standard output.
func output(ctx context.Context, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%.200s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}
