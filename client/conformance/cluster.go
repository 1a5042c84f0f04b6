package main

import (
	"bufio"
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
)

// cluster is a cluster on loopback whose nodes are processes. It plays the operator.
type cluster struct {
	program, dir string
	log          io.Writer
	nodes        map[string]*exec.Cmd
	asked        []string
	port         int // the client port of the first node
}

func (c *cluster) context() string { return filepath.Join(c.dir, "c", "context.toml") }

func (c *cluster) identityDir(name string) string { return filepath.Join(c.dir, "c", "id", name) }

// startEnforcing starts a cluster that enforces signed names. Each identity has a title for NAME.>.
func (c *cluster) startEnforcing(ctx context.Context, names []string) error {
	commands := []string{"grant add * stat >"}
	for _, name := range names {
		commands = append(commands, "id new "+name, "org title "+name+" "+name+".>")
	}
	return c.start(ctx, "--enforce-names", commands...)
}

// start creates one node with two mail groups and further flags of sealmq init, starts it, and runs commands. Every
// service may create mailboxes and send to them.
func (c *cluster) start(ctx context.Context, flags string, commands ...string) (err error) {
	if c.dir, err = os.MkdirTemp("", "sealmq-conformance-"); err != nil {
		return err
	}
	if c.port, err = freePort(); err != nil {
		return err
	}
	c.nodes = map[string]*exec.Cmd{}
	for _, words := range append([]string{
		"init --out c --nodes 1 --groups 2 --classical-clients --port " + strconv.Itoa(c.port) + " " + flags,
		"start n1", "grant add * manage,send >", "org withdraw * >",
	}, commands...) {
		if err := c.do(ctx, strings.Fields(words)); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) close() {
	for node := range c.nodes {
		c.stopNode(node)
	}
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

// do starts or stops a node, moves a file, or runs a command of the sealmq program.
func (c *cluster) do(ctx context.Context, words []string) error {
	switch {
	case len(words) == 2 && words[0] == "start":
		return c.startNode(ctx, words[1])
	case len(words) == 2 && words[0] == "stop":
		c.stopNode(words[1])
		return nil
	case len(words) == 3 && words[0] == "move":
		return os.Rename(filepath.Join(c.dir, words[1]), filepath.Join(c.dir, words[2]))
	}
	if output, err := c.command(ctx, words...).CombinedOutput(); err != nil {
		return fmt.Errorf("sealmq %s: %w: %s", strings.Join(words, " "), err, output)
	}
	return nil
}

func (c *cluster) command(ctx context.Context, words ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, c.program, words...)
	command.Dir, command.Env = c.dir, []string{"HOME=" + c.dir, "SEALMQ_CONTEXT=" + c.context()}
	return command
}

// startNode returns when the node has printed that it is ready.
func (c *cluster) startNode(ctx context.Context, name string) error {
	node := c.command(context.Background(), "server", "--config", filepath.Join("c", "nodes", name, "config.toml"))
	node.Stderr = c.log
	output, err := node.StdoutPipe()
	if err = errors.Join(err, node.Start()); err != nil {
		return err
	}
	c.nodes[name] = node
	defer context.AfterFunc(ctx, func() { node.Process.Kill() })()
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		return fmt.Errorf("node %s has not started", name)
	}
	return nil
}

func (c *cluster) stopNode(name string) {
	if node := c.nodes[name]; node != nil {
		node.Process.Kill()
		node.Wait()
		delete(c.nodes, name)
	}
}
