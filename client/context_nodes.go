package client

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
)

// nodesFile is in the identity's directory. It lists the nodes that the cluster last named, if the context lacks any of
// them or has another address for it. A client thus finds its cluster after a restart, even if all nodes of its context
// have been replaced.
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

// addressesOf returns the addresses of nodes, together with the cluster's own address unless that is empty.
func addressesOf(nodes map[string]string, cluster string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, nodes)
	if cluster != "" {
		all[transport.AnyName] = cluster
	}
	return all
}

// reloadAddresses returns the addresses in the context if that file has changed. That is how a client finds a cluster
// that was restored at other addresses. It ignores a file that it cannot read.
func (k *knownNodes) reloadAddresses() map[string]string {
	if k.context == "" {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	info, err := store.Stat(k.context)
	if err != nil || store.Same(info, k.seen) {
		return nil
	}
	file, err := LoadContext(k.context)
	if err != nil || file.Cluster != k.cluster {
		return nil
	}
	k.seen = info
	return addressesOf(file.Nodes, file.Address)
}

// loadSaved returns the nodes that an earlier run has learned. Call it once, before the other methods.
func (k *knownNodes) loadSaved() map[string]string {
	if k.learned != "" {
		k.written = k.readLearned()
	}
	return k.written
}

// readLearned returns the nodes in nodesFile, or none if that file is unusable or belongs to another cluster.
func (k *knownNodes) readLearned() map[string]string {
	nodes := map[string]string{}
	text, err := textfile.ReadFile(k.learned, textfile.MaxBytes)
	if err != nil {
		return nodes
	}
	root, err := tomlfile.Parse(k.learned, text, tomlfile.MaxSettings)
	if err != nil || root.CheckRoot(contextVersion, "cluster", "nodes") != nil {
		return nodes
	}
	if cluster, _ := root.TextOf("cluster"); cluster != k.cluster {
		return nodes
	}
	named, _ := root.ItemsOf("nodes")
	for _, node := range named {
		if address, err := node.AsText(); err == nil && checkNode(node.Key, address) == nil {
			nodes[node.Key] = address
		}
	}
	return nodes
}

// saveNodes saves the nodes that the cluster has named. A directory that is read-only is no error.
func (k *knownNodes) saveNodes(nodes map[string]string) {
	if k.learned == "" {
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
	fmt.Fprintf(&b, "version = %d\ncluster = %s\n", contextVersion, tomlfile.Quote(k.cluster))
	writeNodes(&b, nodes)
	if err := durable.Replace(k.learned, []byte(b.String())); err != nil {
		k.log.Debug("cannot save the cluster's nodes", "error", err)
	}
	k.written = nodes
}

// hasAll reports whether known has every one of the nodes, with the same address.
func hasAll(known, nodes map[string]string) bool {
	for node, address := range nodes {
		if known[node] != address {
			return false
		}
	}
	return true
}
