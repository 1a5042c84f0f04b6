package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// TargetsFile returns the path of a tree's list of nodes for the file_sd_configs of Prometheus.
func TargetsFile(dir string) string { return filepath.Join(dir, "prometheus-targets.json") }

// These labels record for which node and client address an entry was written. Prometheus drops labels that begin with
// two underscores.
const (
	nodeLabel    = "__meta_sealmq_node"
	addressLabel = "__meta_sealmq_address"
)

type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels,omitempty"`
}

// WriteTargets makes a [TargetsFile] list the operator listeners of some nodes, given their client addresses by name
// and the settings of a [NewNode], which may be nil. It reports whether the file has changed.
//
// It keeps what an operator has edited: other entries, labels, and the target of a node that has not moved. A new node
// gets the labels of the first one.
func WriteTargets(path string, nodes, settings map[string]string) (changed bool, err error) {
	var groups, others []targetGroup
	old, err := files.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(old, &groups)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("%s: %w", path, err)
	}
	known := map[string]targetGroup{}
	var first targetGroup
	for _, g := range groups {
		if node := g.Labels[nodeLabel]; node == "" {
			others = append(others, g)
		} else {
			known[node] = g
			if len(known) == 1 {
				first = g
			}
		}
	}
	groups = nil
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		g, ok := known[node]
		if !ok {
			g.Labels = map[string]string{}
			maps.Copy(g.Labels, first.Labels)
		}
		if !ok || g.Labels[addressLabel] != nodes[node] {
			g.Targets = []string{operatorAddress(nodes[node], settings)}
			g.Labels[nodeLabel], g.Labels[addressLabel] = node, nodes[node]
		}
		groups = append(groups, g)
	}
	text, _ := json.MarshalIndent(append(groups, others...), "", "  ") // strings cannot fail
	text = append(text, '\n')
	if slices.Equal(text, old) {
		return false, nil
	}
	if real, err := files.EvalSymlinks(path); err == nil {
		path = real
	}
	if err := durable.Replace(path, text); err != nil {
		return false, err
	}
	return true, files.Chmod(path, 0o644)
}

// operatorAddress returns a client address with the [operatorPort].
func operatorAddress(client string, settings map[string]string) string {
	host, _, _ := net.SplitHostPort(client)
	return net.JoinHostPort(host, operatorPort(client, settings))
}

// operatorPort returns the operator port of a node with a client address. It lies as far from the client port as in the
// settings, or else two above it.
func operatorPort(client string, settings map[string]string) string {
	port := func(address string) int {
		_, text, _ := net.SplitHostPort(address)
		n, _ := strconv.Atoi(text) // 0 means that there is none
		return n
	}
	offset := operatorOffset
	if from, to := port(settings["client.listen"]), port(settings["operator.listen"]); from > 0 && to > 0 {
		offset = to - from
	}
	return strconv.Itoa(port(client) + offset)
}
