package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// servers are the processes of one peer. They listen on 127.0.0.1 only, keep their files in one temporary directory,
// and are ended by their process ids.
type servers struct {
	dir     string
	version string // of their software, with its name
	delays  *bench.Delays
	all     []*server
	dirs    []string // with their data

	postgres *pgtest.Server // nil until a workload needs it

	// Only SealMQ uses these.
	sealmq   string   // path of the binary
	profiles string   // directory for profiles; empty if none are wanted
	sockets  []string // through which the nodes are profiled
}

type server struct {
	name    string
	command *exec.Cmd
	log     string
	done    chan struct{}
}

// start starts a program and writes its output to a file. env is added to the environment of this process.
func (s *servers) start(name string, env []string, program string, args ...string) error {
	return s.startCommand(name, env, exec.Command(program, args...))
}

// startCommand is [servers.start] for a command that may have its own standard input and output.
func (s *servers) startCommand(name string, env []string, c *exec.Cmd) error {
	log := filepath.Join(s.dir, name+".log")
	f, err := os.Create(log)
	if err != nil {
		return err
	}
	defer f.Close()
	c.Dir, c.Stderr, c.Env = s.dir, f, append(os.Environ(), env...)
	if c.Stdout == nil {
		c.Stdout = f
	}
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p := &server{name: name, command: c, log: log, done: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the child dies with the thread that started it
		err := c.Start()
		started <- err
		if err == nil {
			c.Wait()
			close(p.done)
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("starting %s: %w", name, err)
	}
	s.all = append(s.all, p)
	return nil
}

// await returns when ready succeeds. If a server ends or that takes too long, the error has the end of a server's log.
func (s *servers) await(ctx context.Context, ready func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		err := ready(ctx)
		if err == nil {
			return nil
		}
		for _, p := range s.all {
			select {
			case <-p.done:
				return fmt.Errorf("%s exited: %s", p.name, p.tail())
			default:
			}
		}
		select {
		case <-ctx.Done():
			last := s.all[len(s.all)-1]
			return fmt.Errorf("%s is not ready: %w; %s", last.name, err, last.tail())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (p *server) tail() string {
	b, _ := os.ReadFile(p.log)
	return string(bytes.TrimSpace(b[max(0, len(b)-2000):]))
}

// stop ends the servers.
func (s *servers) stop() {
	for _, p := range s.all {
		p.command.Process.Kill()
	}
	for _, p := range s.all {
		<-p.done
	}
	if s.postgres != nil {
		s.postgres.Remove()
	}
}

// stopOne ends the server with a name, which then no longer counts.
func (s *servers) stopOne(name string) {
	i := slices.IndexFunc(s.all, func(p *server) bool { return p.name == name })
	s.all[i].command.Process.Kill()
	<-s.all[i].done
	s.all = slices.Delete(s.all, i, i+1)
}

// usage returns what the servers have used.
func (s *servers) usage() (bench.Usage, error) {
	var pids []int
	for _, p := range s.all {
		pids = append(pids, p.command.Process.Pid)
	}
	return bench.UsageOf(pids, s.dirs)
}

// freePorts returns ports of 127.0.0.1 that nobody listens on.
func freePorts(n int) ([]int, error) {
	var ports []int
	var open []net.Listener
	defer func() {
		for _, l := range open {
			l.Close()
		}
	}()
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		open = append(open, l)
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}

// certificate has the paths of PEM files: a certificate for all servers of a peer, which listen on 127.0.0.1, its key,
// and the authority that signed it.
type certificate struct{ cert, key, authority string }

func certificateIn(dir string) certificate {
	return certificate{filepath.Join(dir, "server.crt"), filepath.Join(dir, "server.key"), filepath.Join(dir, "ca.crt")}
}

func makeCertificate(dir string) (certificate, error) {
	c := certificateIn(dir)
	authority, err := pki.CreateAuthority(pki.Client, [16]byte{1})
	if err != nil {
		return c, err
	}
	if err := authority.Save(dir); err != nil {
		return c, err
	}
	if err := os.Rename(pki.CertFile(dir, pki.Client), c.authority); err != nil {
		return c, err
	}
	leaf, err := authority.IssueNode("server", []string{"127.0.0.1"}, time.Hour)
	if err != nil {
		return c, err
	}
	return c, leaf.Save(c.cert, c.key)
}

// find returns the path of a program, in any of the places where distributions put it.
func find(install string, places ...string) (string, error) {
	for _, place := range places {
		if path, err := exec.LookPath(place); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not installed; install it with: %s", filepath.Base(places[0]), install)
}

// receiverConnections is how many connections the receivers of a target share: as many as SealMQ's.
const receiverConnections = 4

// gather waits for a message and then takes those that are already there, up to most in all.
func gather[M any](
	ctx context.Context, from <-chan M, most int, as func(M) bench.Received,
) (got []bench.Received, err error) {
	select {
	case m, ok := <-from:
		if !ok {
			return nil, errors.New("the broker closed a subscription")
		}
		got = append(got, as(m))
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for len(got) < most {
		select {
		case m, ok := <-from:
			if !ok {
				return got, nil
			}
			got = append(got, as(m))
		default:
			return got, nil
		}
	}
	return got, nil
}
