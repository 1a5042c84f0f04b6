//go:build linux

package prove

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/harness"
)

var restartRounds = flag.Int("restarts", 2, "times that all nodes are restarted under load")

// plainClients send, subscribe and pull with default settings. Any error or second delivery fails the test.
type plainClients struct {
	t                  *testing.T
	sending, receiving sync.WaitGroup
	over               atomic.Bool
	leave              func()
	sent, handled      atomic.Int64
	bodies             sync.Map
}

func newPlainClients(c *cluster) *plainClients {
	ctx, leave := context.WithCancel(context.Background())
	p := &plainClients{t: c.t, leave: leave}
	c.t.Cleanup(p.stop)
	watched := client.FromContext(c.context).As("prove")
	watched.OnEvent = func(e client.Event) {
		if e.Kind == client.EventError || e.Kind == client.EventDead || e.Kind == client.EventOutage {
			p.check(e.Err)
		}
	}
	sender, subscriber, puller := c.connect("prove"), harness.Connect(c.t, watched), c.connect("prove")
	for i := range 6 {
		box := fmt.Sprint("prove.box", i)
		_, err := sender.CreateMailbox(ctx, box)
		must(c.t, err)
		for range 4 {
			p.sending.Go(func() {
				for !p.over.Load() && !c.t.Failed() {
					_, err := sender.Send(ctx, box, fmt.Append(nil, p.sent.Add(1)))
					p.check(err)
				}
			})
		}
		p.receiving.Go(func() { p.check(subscriber.Subscribe(ctx, box, p.handle)) })
		p.receiving.Go(func() {
			for ctx.Err() == nil && !c.t.Failed() {
				messages, err := puller.Receive(ctx, box, client.Wait(time.Second))
				if ctx.Err() == nil {
					p.check(err)
				}
				for _, m := range messages {
					p.handle(ctx, m)
					p.check(m.Ack(context.Background()))
				}
			}
		})
	}
	return p
}

func (p *plainClients) check(err error) {
	if err != nil {
		p.t.Errorf("a client sees: %v", err)
	}
}

func (p *plainClients) handle(_ context.Context, m *client.Message) error {
	if _, again := p.bodies.LoadOrStore(string(m.Body), true); again || m.Attempt != 1 {
		p.t.Errorf("message %s comes in attempt %d; handled before: %v", m.Body, m.Attempt, again)
	}
	p.handled.Add(1)
	return nil
}

func (p *plainClients) stop() {
	p.over.Store(true)
	p.sending.Wait()
	for until := time.Now().Add(patience); p.handled.Load() < p.sent.Load() && !p.t.Failed(); {
		if time.Sleep(10 * time.Millisecond); time.Now().After(until) {
			p.t.Errorf("%d of %d messages have come", p.handled.Load(), p.sent.Load())
		}
	}
	p.leave()
	p.receiving.Wait()
}

// installation is a link to a program, which is replaced as a package manager does it.
type installation struct {
	t        *testing.T
	link     string
	installs int
}

func (i *installation) install(program []byte) (path string) {
	i.installs++
	path = fmt.Sprint(i.link, i.installs)
	must(i.t, os.WriteFile(path, program, 0o700))
	must(i.t, os.Symlink(path, i.link+".new"))
	must(i.t, os.Rename(i.link+".new", i.link))
	return path
}

// checkRunning checks which file the processes of some nodes run.
func (c *cluster) checkRunning(program string, nodes ...string) {
	c.t.Helper()
	for _, node := range nodes {
		if runs, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", c.PIDs()[node])); runs != program {
			c.t.Fatalf("%s runs %q, not %s: %v", node, runs, program, err)
		}
	}
}

// Clients notice nothing of "node restart-all". Nodes keep their processes, and run the program that was installed
// meanwhile. One that would not start is not stopped, and after one that does not come back, no other is.
func TestRestartAll(t *testing.T) {
	good, dir := build(t, "../.."), t.TempDir()
	installed := installation{t: t, link: filepath.Join(dir, "sealmq")}
	link, install := installed.link, installed.install
	running := install(read(good))
	initialize(t, good, filepath.Join(dir, "cluster"), 3)
	c := openCluster(t, link, filepath.Join(dir, "cluster"))
	c.start()
	c.commands("id new prove", "grant add prove manage prove.>")
	restartAll := func(exit int, says, args string, stay ...string) {
		t.Helper()
		command := exec.Command(good, append(strings.Fields("node restart-all "+args), "--context", c.context)...)
		out, _ := command.CombinedOutput()
		if command.ProcessState.ExitCode() != exit || !strings.Contains(string(out), says) {
			t.Fatalf("%v, want %d and %q:\n%s", command.ProcessState, exit, says, out)
		}
		c.checkRunning(running, stay...)
	}
	all := []string{"n1", "n2", "n3"}
	clients := newPlainClients(c)
	for range *restartRounds {
		before := clients.handled.Load()
		running = install(read(good))
		restartAll(0, "n3    restarted", "--pause 500ms", all...)
		if n := clients.handled.Load() - before; n < 100 {
			t.Errorf("only %d messages came meanwhile: this proves little", n)
		}
	}
	clients.stop()
	shown("nodes restarted unnoticed", len(all)**restartRounds)
	t.Logf("%d messages", clients.handled.Load())

	install(read(good)[:4096])
	restartAll(6, "node n1: it would not start again", "", all...)
	install(read(good))
	restartAll(0, "n3    untouched", "--dry-run", all...)
	file := c.Nodes[2].ConfigFile()
	settings := read(file)
	must(t, os.WriteFile(file, append([]byte("colour = 1\n"), settings...), 0o600))
	restartAll(6, "colour", "", all...)
	must(t, os.WriteFile(file, settings, 0o600))

	install([]byte("#!/bin/sh\ncase \"$*\" in *rehearse*) exec " + good + " \"$@\";; esac\nexit 1\n"))
	restartAll(9, "continue with: sealmq node restart-all n2 n3", "--wait 4s", "n2", "n3")
	restartAll(5, "no node was restarted", "--wait 1s n2 n3", "n2", "n3")
}
