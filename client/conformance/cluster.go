package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/sealmq/sealmq/test/harness"
)

// exitPartial is the exit code of a command that did a part of its job.
const exitPartial = 9

// cluster is a cluster on loopback whose nodes are processes. It plays the operator.
type cluster struct {
	harness.Program
	dir   string
	log   io.Writer
	asked []string
	port  int // the client port of the first node
}

func newCluster(program string, log io.Writer) *cluster {
	return &cluster{Program: harness.Program{Binary: program}, log: log}
}

func (c *cluster) identityDir(name string) string { return filepath.Join(c.Tree, "id", name) }

// startForLies starts a cluster in which each identity has a title for NAME.>.
func (c *cluster) startForLies(ctx context.Context, names []string) error {
	commands := []string{"grant add * stat >"}
	for _, name := range names {
		commands = append(commands, "id new "+name, "org title "+name+" "+name+".>")
	}
	return c.start(ctx, commands...)
}

// credentialsFile returns the place of the credentials file of an identity.
func (c *cluster) credentialsFile(name string) string { return filepath.Join(c.dir, name+".creds") }

// startForCases starts a cluster with the identities of the sender and the receiver. Unless they are untitled, each
// has a credentials file and a title for all mailboxes.
func (c *cluster) startForCases(ctx context.Context, untitled bool) error {
	commands := []string{"id new " + sender, "id new " + receiver}
	if untitled {
		return c.start(ctx, commands...)
	}
	for _, name := range []string{sender, receiver} {
		commands = append(commands, "org title "+name+" > --yes", "id pack "+name+" --out "+name+".creds")
	}
	return c.start(ctx, commands...)
}

// start creates one node with two mail groups, starts it, and runs commands. Every service may create mailboxes
// and send to them.
func (c *cluster) start(ctx context.Context, commands ...string) (err error) {
	if c.dir, err = os.MkdirTemp("", "sealmq-conformance-"); err != nil {
		return err
	}
	if c.port, err = freePort(); err != nil {
		return err
	}
	c.Tree = filepath.Join(c.dir, "c")
	return c.doAll(ctx, append([]string{
		"init --out c --nodes 1 --groups 2 --classical-clients --operator-listener=false --port " +
			strconv.Itoa(c.port),
		"start n1", "grant add * manage,send >", "org withdraw * >",
	}, commands...)...)
}

func (c *cluster) doAll(ctx context.Context, commands ...string) error {
	for _, words := range commands {
		if err := c.do(ctx, strings.Fields(words)); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) close() {
	c.KillNodes()
	os.RemoveAll(c.dir)
}

// freePort returns a client port that is free, like the peer port above it. No two clusters of a run get the same one,
// so none takes the port of a node that is down. The ports are below those that the sealmq program picks by itself.
func freePort() (int, error) {
	const lowest, span = 10000, 2000
	isFree := func(port int) bool {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		return err == nil && l.Close() == nil
	}
	for range span / 2 {
		if port := lowest + (os.Getpid()*50+int(portsTried.Add(1)))*2%span; isFree(port) && isFree(port+1) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("no port from %d to %d is free", lowest, lowest+span)
}

var portsTried atomic.Int32

func (c *cluster) ask(words string, _ map[string]any) error {
	c.asked = strings.Fields(words)
	return nil
}

func (c *cluster) answer(ctx context.Context) (answer, error) { return answer{}, c.do(ctx, c.asked) }

// do starts or stops a node, moves a file, backs up or restores the cluster, or runs a command of the sealmq
// program. After the word "partly", the command may leave a step open.
func (c *cluster) do(ctx context.Context, words []string) error {
	switch {
	case len(words) == 2 && words[0] == "start":
		return c.StartNodes(ctx, words[1])
	case len(words) == 2 && words[0] == "stop":
		c.KillNode(words[1])
		return nil
	case len(words) == 1 && words[0] == "back-up":
		return c.backUp(ctx)
	case len(words) == 1 && words[0] == "restore":
		return c.restore(ctx)
	case len(words) > 1 && words[0] == "partly":
		err := c.Run(ctx, words[1:]...)
		if exit, is := errors.AsType[*exec.ExitError](err); is && exit.ExitCode() == exitPartial {
			return nil
		}
		return err
	case len(words) == 3 && words[0] == "move":
		return os.Rename(filepath.Join(c.dir, words[1]), filepath.Join(c.dir, words[2]))
	}
	return c.Run(ctx, words...)
}
