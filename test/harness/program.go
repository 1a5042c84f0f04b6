package harness

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

// A Program operates a cluster through a built sealmq program, for suites that test that program from outside. Its
// methods are safe for concurrent use.
type Program struct {
	Binary string // the absolute path of the program
	Tree   string // the absolute path that "sealmq init --out" is given; commands run in its parent

	nodes sync.Map // the *local.Child of each running node, by name
}

// ContextFile returns the path of the operator's context.
func (p *Program) ContextFile() string { return filepath.Join(p.Tree, "context.toml") }

// Run runs a command as the operator. The error includes the command's output.
func (p *Program) Run(ctx context.Context, arguments ...string) error {
	_, err := p.ReadOutput(ctx, arguments...)
	return err
}

// ReadOutput is like [Program.Run], and returns the command's standard output.
func (p *Program) ReadOutput(ctx context.Context, arguments ...string) ([]byte, error) {
	command := exec.CommandContext(ctx, p.Binary, arguments...)
	command.Dir = filepath.Dir(p.Tree)
	command.Env = []string{"HOME=" + command.Dir, "SEALMQ_CONTEXT=" + p.ContextFile()}
	var said strings.Builder
	command.Stderr = &said
	output, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("sealmq %s: %w: %s%s", strings.Join(arguments, " "), err, output, &said)
	}
	return output, nil
}

// StartNodes starts nodes together, since none is ready without a majority, and waits until all are ready.
func (p *Program) StartNodes(ctx context.Context, names ...string) error {
	failures := make([]error, len(names))
	var starting sync.WaitGroup
	for i, name := range names {
		starting.Go(func() { failures[i] = p.startNode(ctx, name) })
	}
	starting.Wait()
	return errors.Join(failures...)
}

func (p *Program) startNode(ctx context.Context, name string) error {
	node := local.Node{Dir: tree.NodeDir(p.Tree, name)}
	arguments := []string{"server", "--config", node.ConfigFile()}
	child, _, err := local.StartChild(ctx, p.Binary, arguments, node.LogFile(), "ready ")
	if err != nil {
		return fmt.Errorf("node %s has not started: %w", name, err)
	}
	p.nodes.Store(name, child)
	return nil
}

// NodePID returns the process ID of a node. It panics if the node was not started, or was killed.
func (p *Program) NodePID(name string) int {
	child, _ := p.nodes.Load(name)
	return child.(*local.Child).PID()
}

// KillNode ends a node at once, if it is running.
func (p *Program) KillNode(name string) {
	if child, running := p.nodes.LoadAndDelete(name); running {
		child.(*local.Child).Kill()
	}
}

// KillNodes ends all nodes at once.
func (p *Program) KillNodes() {
	for name := range p.nodes.Range {
		p.KillNode(name.(string))
	}
}

// ReadLogs returns the end of each node's log.
func (p *Program) ReadLogs() string {
	const maxBytes = 4096
	paths, _ := files.Glob(p.Tree, "nodes/*/log")
	var logs strings.Builder
	for _, path := range paths {
		if text, err := files.ReadFile(path); err == nil {
			fmt.Fprintf(&logs, "%s:\n%s", path, text[max(0, len(text)-maxBytes):])
		}
	}
	return logs.String()
}
