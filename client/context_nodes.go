package client

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client/internal/minitoml"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/durable"
)

// nodesFile is in the identity's directory. It lists the nodes that the cluster last named, if the context lacks any of
// them. A client thus finds its cluster after a restart, even if all nodes of its context have been replaced.
const nodesFile = "nodes.toml"

// knownNodes are the nodes in a client's files. Without a context file, there are none.
type knownNodes struct {
	context, learned string // paths
	cluster          string
	log              *slog.Logger

	mu      sync.Mutex
	seen    os.FileInfo // of the context, when it was last read
	written map[string]string
}

// more returns the nodes in the context if that file has changed. That is how a client finds a cluster that was
// restored at other addresses. The first call also returns the learned nodes. It ignores files that it cannot read.
func (k *knownNodes) more() (nodes []map[string]string) {
	if k.context == "" {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.written == nil {
		k.written = k.readLearned()
		nodes = append(nodes, k.written)
	}
	info, err := store.Stat(k.context)
	if err != nil || store.Same(info, k.seen) {
		return nodes
	}
	file, err := LoadContext(k.context)
	if err != nil || file.Cluster != k.cluster {
		return nodes
	}
	k.seen = info
	return append(nodes, file.Nodes)
}

func (k *knownNodes) readLearned() map[string]string {
	nodes := map[string]string{}
	text, err := readLimited(k.learned)
	if err != nil {
		return nodes
	}
	tables, err := minitoml.Parse(k.learned, text)
	if err != nil || len(tables) != 2 || tables[0].CheckRoot(contextVersion, "cluster") != nil {
		return nodes
	}
	if cluster, _ := tables[0].Text("cluster"); cluster != k.cluster {
		return nodes
	}
	for _, node := range tables[1].Keys() {
		if address, err := tables[1].Text(node); err == nil && checkNode(node, address) == nil {
			nodes[node] = address
		}
	}
	return nodes
}

// learn saves the nodes that the cluster has named. A directory that is read-only is no error.
func (k *knownNodes) learn(nodes map[string]string) {
	if k.context == "" {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if maps.Equal(nodes, k.written) {
		return
	}
	if file, err := LoadContext(k.context); err == nil && len(k.written) == 0 && hasAll(file.Nodes, nodes) {
		return
	}
	var b strings.Builder
	b.WriteString("# The nodes that the cluster last named. The client rewrites this file, and you can delete it.\n")
	fmt.Fprintf(&b, "version = %d\ncluster = %s\n\n[nodes]\n", contextVersion, minitoml.Quote(k.cluster))
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		fmt.Fprintf(&b, "%s = %s\n", minitoml.Quote(node), minitoml.Quote(nodes[node]))
	}
	if err := durable.Replace(k.learned, []byte(b.String())); err != nil {
		k.log.Debug("cannot save the cluster's nodes", "error", err)
	}
	k.written = nodes
}

// hasAll compares only names, because a context may reach the nodes at other addresses than those that they give.
func hasAll(known, nodes map[string]string) bool {
	for node := range nodes {
		if known[node] == "" {
			return false
		}
	}
	return true
}
