// Package local runs a whole cluster on this machine. It creates the cluster's directory tree, chooses ports, starts
// the nodes in this process or as child processes, kills and restarts them, and cleans up afterwards.
//
// The package must not depend on clients or messages. Other code creates the identities and adds them to the tree,
// whose layout package tree describes. Package ca issues the certificates.
//
// The nodes of a production cluster get their files in the same way: [Provision] creates a tree, and [NewNode] adds a
// node to one. Package rebuild creates one from a backup.
//
// The only mutex is that of each [Node], which guards its running instance. No code holds two of them.
//
// The package maintains these invariants:
//
//   - A tree is created atomically, under a temporary name.
//   - data/ contains no secrets and no files of clients.
//   - Nodes that this package starts listen on loopback addresses only.
//   - A node never outlives its Cluster. Where the system supports it, no node outlives this process either.
package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
)

// Cluster is a directory tree and the nodes that run from it. Its methods are safe for concurrent use.
type Cluster struct {
	Dir   string
	Nodes []*Node

	// Binary is the program that each node runs as a process. If it is empty, nodes run inside this process.
	Binary string
	// Arguments returns the arguments for Binary. If it is nil, they are `server --config FILE`.
	Arguments func(n *Node) []string
	// Logger returns the logger of an in-process node. A node that runs as a child process logs to nodes/NAME/log.
	Logger func(node string) *slog.Logger
	// Fatal is called when the disk of a node inside this process fails.
	Fatal func(node string, err error)
}

// Node is one node of a Cluster.
type Node struct {
	Name    string
	Dir     string // DIR/nodes/NAME
	Options broker.Options

	mu      sync.Mutex
	running instance
}

// instance is a node that was started, inside this process or as a child process.
type instance interface {
	waitReady(ctx context.Context) error // returns when the node takes requests; the error says why it never will
	stop(ctx context.Context) error      // lets it finish what it has begun
	kill()                               // ends it at once, without letting it finish anything; returns when it is gone
	ended() <-chan struct{}
	pid() int // 0 inside this process
}

// ErrNotRunning means that a node cannot be stopped, killed or waited for because it is not running.
var ErrNotRunning = errors.New("node is not running")

// Open returns the cluster of an existing tree. nodes contains the options from each node's configuration file.
func Open(dir string, nodes []broker.Options) *Cluster {
	c := &Cluster{Dir: dir}
	for _, o := range nodes {
		c.Nodes = append(c.Nodes, newNode(dir, o))
	}
	return c
}

func newNode(dir string, o broker.Options) *Node {
	return &Node{Name: o.Node, Dir: tree.NodeDir(dir, o.Node), Options: o}
}

// ConfigFile returns the path of the node's configuration.
func (n *Node) ConfigFile() string { return filepath.Join(n.Dir, "config.toml") }

// LogFile returns the path of the node's log.
func (n *Node) LogFile() string { return filepath.Join(n.Dir, "log") }

// Node returns the node with the given name.
func (c *Cluster) Node(name string) (*Node, error) {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("no node %q in this cluster", name)
}

// Start starts every node that is not running, and returns when all are ready. If one fails, it stops all of them.
func (c *Cluster) Start(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := c.launchNode(n); err != nil {
			c.Close()
			return err
		}
	}
	for _, n := range c.Nodes {
		if err := n.waitReady(ctx); err != nil {
			c.Close()
			return err
		}
	}
	return nil
}

// StartNode starts one node and returns when it is ready.
func (c *Cluster) StartNode(ctx context.Context, name string) error {
	n, err := c.Node(name)
	if err != nil {
		return err
	}
	if err := c.launchNode(n); err != nil {
		return err
	}
	return n.waitReady(ctx)
}

// Kill stops one node immediately, without a graceful shutdown.
func (c *Cluster) Kill(name string) error {
	n, err := c.Node(name)
	if err != nil {
		return err
	}
	running := n.detachInstance()
	if running == nil {
		return fmt.Errorf("killing %s: %w", name, ErrNotRunning)
	}
	running.kill()
	return nil
}

// Suspend freezes a node that runs as a child process. Its connections stay open, as if its host had hung.
func (c *Cluster) Suspend(name string) error { return c.setSuspended(name, true) }

// Resume continues a suspended node.
func (c *Cluster) Resume(name string) error { return c.setSuspended(name, false) }

// setSuspended freezes the process of a node if still is true, and otherwise resumes it.
func (c *Cluster) setSuspended(name string, still bool) error {
	pid, ok := c.PIDs()[name]
	if !ok {
		return fmt.Errorf("%s: %w", name, ErrNotRunning)
	}
	return suspend(pid, still)
}

// Stop shuts down all nodes gracefully. Nodes that are still running when ctx is done are killed.
func (c *Cluster) Stop(ctx context.Context) error {
	errs := make([]error, len(c.Nodes))
	var wait sync.WaitGroup
	for i, n := range c.Nodes {
		running := n.detachInstance()
		if running == nil {
			continue
		}
		wait.Go(func() {
			if err := running.stop(ctx); err != nil {
				running.kill()
				errs[i] = fmt.Errorf("stopping %s: %w", n.Name, err)
			}
		})
	}
	wait.Wait()
	return errors.Join(errs...)
}

// Close kills all nodes.
func (c *Cluster) Close() {
	var wait sync.WaitGroup
	for _, n := range c.Nodes {
		if running := n.detachInstance(); running != nil {
			wait.Go(running.kill)
		}
	}
	wait.Wait()
}

// Remove kills all nodes and deletes the tree.
func (c *Cluster) Remove() error {
	c.Close()
	return files.RemoveAll(c.Dir)
}

// PIDs returns the process ids of the running nodes. It is empty if they run inside this process.
func (c *Cluster) PIDs() map[string]int {
	pids := map[string]int{}
	for _, n := range c.Nodes {
		n.mu.Lock()
		if n.running != nil && n.running.pid() != 0 {
			pids[n.Name] = n.running.pid()
		}
		n.mu.Unlock()
	}
	return pids
}

// launchNode starts a node unless it is running. It does not wait until the node is ready.
func (c *Cluster) launchNode(n *Node) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.running != nil {
		select {
		case <-n.running.ended(): // it ended by itself
		default:
			return nil
		}
	}
	if err := checkListeners(n.Options); err != nil {
		return err
	}
	var err error
	if c.Binary == "" {
		n.running, err = c.startInProcess(n)
	} else {
		n.running, err = startProcess(c.Binary, c.arguments(n), n)
	}
	if err != nil {
		n.running = nil
		return fmt.Errorf("starting %s: %w", n.Name, err)
	}
	return nil
}

// arguments returns the command-line arguments for a node's process.
func (c *Cluster) arguments(n *Node) []string {
	if c.Arguments == nil {
		return []string{"server", "--config", n.ConfigFile()}
	}
	return c.Arguments(n)
}

// waitReady blocks until the running node takes requests, it ends, or ctx is done.
func (n *Node) waitReady(ctx context.Context) error {
	n.mu.Lock()
	running := n.running
	n.mu.Unlock()
	if running == nil {
		return fmt.Errorf("waiting for %s: %w", n.Name, ErrNotRunning)
	}
	if err := running.waitReady(ctx); err != nil {
		return fmt.Errorf("waiting for %s: %w", n.Name, err)
	}
	return nil
}

// detachInstance returns the running instance, or nil, and leaves the node without one, so that only the caller ends
// it.
func (n *Node) detachInstance() instance {
	n.mu.Lock()
	defer n.mu.Unlock()
	running := n.running
	n.running = nil
	return running
}

// CheckIdle checks that the nodes could be started, and changes nothing. It returns broker.ErrInUse if a node is
// already running, and a nodeerr.PortError or nodeerr.ErrNotLoopback if a node could not listen.
func (c *Cluster) CheckIdle() error {
	// Check this first: whoever starts a cluster twice should be told that it runs, not that its ports are taken.
	for _, n := range c.Nodes {
		if broker.InUse(n.Options.DataDir) {
			return fmt.Errorf("%s is running: %w", n.Name, broker.ErrInUse)
		}
	}
	for _, n := range c.Nodes {
		if err := checkListeners(n.Options); err != nil {
			return err
		}
	}
	return nil
}

// checkListeners refuses addresses that other machines could reach, and ports that are taken.
func checkListeners(o broker.Options) error {
	for _, l := range []struct{ what, address string }{
		{"client", o.Client.Address}, {"peer", o.Peer.Address}, {"operator", o.Operator.Address},
	} {
		if l.address == "" {
			continue
		}
		if err := checkLoopback(l.address); err != nil {
			return fmt.Errorf("%s listener of %s: %w", l.what, o.Node, err)
		}
		if err := checkFree(l.address, l.what, o.Node); err != nil {
			return err
		}
	}
	return nil
}

// checkLoopback returns an error unless the host of an address is localhost or a loopback address.
func checkLoopback(address string) error {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%s: %w", address, err)
	}
	if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return fmt.Errorf("%s: %w", address, nodeerr.ErrNotLoopback)
	}
	return nil
}
