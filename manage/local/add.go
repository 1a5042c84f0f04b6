package local

import (
	"encoding/hex"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

// NewNode describes a node that joins a running cluster.
type NewNode struct {
	broker.Member
	Dir    string          // the node's directory; must not exist
	CA     string          // the directory of the cluster's CAs
	Zone   string          // may be empty
	Others []broker.Member // the nodes that it contacts first
	// Settings are values for its configuration, by key. They must include cluster.id and cluster.groups.
	Settings map[string]string
}

// CheckCA returns an error unless n.CA has all CAs of the cluster.
func (n *NewNode) CheckCA() error {
	_, _, err := n.loadAuthorities()
	return err
}

// loadAuthorities loads the CAs from n.CA, and returns them with the cluster ID from the settings. It fails if a CA is
// missing or belongs to another cluster.
func (n *NewNode) loadAuthorities() (all ca.Authorities, cluster [16]byte, err error) {
	id, err := hex.DecodeString(n.Settings["cluster.id"])
	if err != nil || len(id) != len(cluster) {
		return nil, cluster, fmt.Errorf("the cluster has named the invalid id %q", n.Settings["cluster.id"])
	}
	all, cluster = ca.Authorities{}, [16]byte(id)
	for _, kind := range ca.Kinds {
		if all[kind], err = pki.LoadAuthority(n.CA, kind); err != nil {
			return nil, cluster, &OptionError{"ca", n.CA, fmt.Sprintf("cannot load the %s CA: %v", kind, err)}
		}
		if all[kind].Cluster() != cluster {
			return nil, cluster, &OptionError{"ca", n.CA, "has the CAs of another cluster"}
		}
	}
	return all, cluster, nil
}

// Create writes the node's configuration, root key, certificates and data directory, all or nothing. The node copies
// the cluster's data when it starts.
func (n *NewNode) Create() (o broker.Options, err error) {
	all, cluster, err := n.loadAuthorities()
	if err != nil {
		return o, err
	}
	options := Options{Members: append(n.Others[:len(n.Others):len(n.Others)], n.Member), RaftTimeout: TimeoutAcross}
	options.Groups, _ = strconv.Atoi(n.Settings["cluster.groups"]) // Reseed refuses 0
	options.Incarnation, _ = strconv.ParseUint(n.Settings["cluster.incarnation"], 10, 64)
	parent := filepath.Dir(filepath.Clean(n.Dir))
	if err := durable.MkdirAll(parent, 0o700); err != nil {
		return o, NewCannotCreateError(n.Dir, err)
	}
	making, err := files.MkdirTemp(parent, makingPrefix+"*")
	if err != nil {
		return o, NewCannotCreateError(n.Dir, err)
	}
	defer files.RemoveAll(making) // does nothing after the rename
	o = nodeOptions(options, making, n.Member, cluster)
	o.Operator.Address, o.Zone = n.operatorListenAddress(), n.Zone
	text := configText(o, making)
	values, err := n.settingsAsTOML()
	if err == nil {
		text, err = withValues(text, values)
	}
	if err == nil {
		err = writeNodeFiles(all, n.CA, making, o, n.Member, text)
	}
	if kind := n.RootKeyKind(); err == nil && kind != "" {
		err = durable.Replace(filepath.Join(making, tree.RootKeyKindFile), []byte(kind))
	}
	if err == nil {
		_, err = broker.Reseed(o)
	}
	if err == nil {
		err = durable.Rename(making, n.Dir)
	}
	o = nodeOptions(options, n.Dir, n.Member, cluster)
	o.Operator.Address, o.Zone = n.operatorListenAddress(), n.Zone
	return o, err
}

// RootKeyKind returns "passphrase" or "exec" if the other nodes get their root keys in that way, and otherwise "".
func (n *NewNode) RootKeyKind() string {
	if kind := n.Settings["root_key.kind"]; tree.IsOperatorProvidedKind(kind) {
		return kind
	}
	return ""
}

// operatorListenAddress returns the address of an operator listener like that of the node that has given the settings.
// It is empty if that node has none, or has it on a separate network in which the new node's address is unknown.
func (n *NewNode) operatorListenAddress() string {
	theirs, _, _ := net.SplitHostPort(n.Settings["client.listen"])
	host, _, err := net.SplitHostPort(n.Settings["operator.listen"])
	ip := net.ParseIP(host)
	switch {
	case err != nil:
		return ""
	case host == theirs:
		host, _, _ = net.SplitHostPort(listenAddress(n.Client))
	case host != "" && host != "localhost" && !ip.IsUnspecified() && !ip.IsLoopback():
		return ""
	}
	return net.JoinHostPort(host, operatorPort(n.Client, n.Settings))
}

// settingsAsTOML returns the settings that the new node copies, as TOML literals by key. It takes only known keys,
// because one node must not choose, say, the source of another node's root key.
func (n *NewNode) settingsAsTOML() (map[string]string, error) {
	values := map[string]string{}
	for _, key := range []string{
		"raft.timeout", "journal.grace", "journal.max", "journal.segment", "limits.body", "limits.share",
		"limits.memory", "log.format",
	} {
		if value, ok := n.Settings[key]; ok {
			values[key] = strconv.Quote(value)
		}
	}
	for _, key := range []string{"limits.mailboxes", "limits.connections"} {
		if number, err := strconv.Atoi(n.Settings[key]); err == nil {
			values[key] = strconv.Itoa(number)
		}
	}
	for _, key := range []string{"log.names", "operator.post_quantum"} {
		if n.Settings[key] == "true" {
			values[key] = "true"
		}
	}
	// The defaults are left out, because earlier versions refuse a file with these keys.
	if patterns := n.Settings["metrics.mailboxes"]; patterns != "" && patterns != "-" {
		values["metrics.mailboxes"] = strconv.Quote(patterns)
	}
	limit, err := strconv.Atoi(n.Settings["metrics.max_mailboxes"])
	if err == nil && limit != broker.DefaultMetricsMailboxes {
		values["metrics.max_mailboxes"] = strconv.Itoa(limit)
	}
	values["client.post_quantum"] = strconv.FormatBool(n.Settings["client.post_quantum"] != "false")
	for _, key := range []string{
		"client.allow", "client.proxies", "peer.allow", "peer.proxies", "operator.allow", "operator.proxies",
	} {
		ranges, err := ingress.ParseRanges(n.Settings[key])
		if err != nil {
			return nil, fmt.Errorf("cannot copy the setting %s: %w", key, err)
		} else if ranges != nil {
			values[key] = `["` + strings.ReplaceAll(ranges.String(), ",", `", "`) + `"]`
		}
	}
	return values, nil
}
