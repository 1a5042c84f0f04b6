package restore

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// The settings that a restore takes from [backup.NodeSetup.Listeners].
var (
	// siteKeys apply at any address. An allow-list that misses the networks of a new site only refuses too much.
	siteKeys = []string{"client.allow", "peer.allow", "operator.allow", "metrics.mailboxes", "metrics.max_mailboxes"}
	// hostKeys apply only at the node's former address. Elsewhere, the range of a proxy may be that of strangers.
	hostKeys = []string{"client.proxies", "peer.proxies", "operator.proxies", "operator.listen"}
)

// listListenerValues returns the valid values of the listeners' settings, by key. A backup is input.
func listListenerValues(setup *backup.Setup) map[string][]nodeValue {
	values := map[string][]nodeValue{}
	for _, n := range setup.Nodes {
		for _, s := range n.Listeners {
			k, _ := nodeconfig.Lookup(s.Key)
			isListed := slices.Contains(siteKeys, s.Key) || slices.Contains(hostKeys, s.Key)
			isPrintable := !strings.ContainsFunc(s.Value, func(c rune) bool { return c <= ' ' || c > '~' })
			if isListed && isPrintable && s.Value != "" && k.Check(s.Value) == nil {
				values[s.Key] = append(values[s.Key], nodeValue{n.Node, s.Value})
			}
		}
	}
	return values
}

// findFormerName returns the name of the former node that had the address of a restored one, or "".
func findFormerName(setup *backup.Setup, m broker.Member) string {
	if setup.Shape != nil {
		for _, former := range setup.Shape.Members {
			if former.Client == m.Client {
				return former.Node
			}
		}
	}
	return ""
}

// chooseListeners returns the settings of the listeners of m, which is one of the restored nodes. A node that keeps its
// address gets its own values. Where those are unknown, it gets the commonest ones, like a node with a new address.
func chooseListeners(setup *backup.Setup, m broker.Member, all []broker.Member) map[string]string {
	name, chosen := findFormerName(setup, m), map[string]string{}
	for key, values := range listListenerValues(setup) {
		own := slices.IndexFunc(values, func(v nodeValue) bool { return v.node == name })
		hadNone := slices.ContainsFunc(setup.Nodes, func(n backup.NodeSetup) bool {
			return n.Node == name && !slices.Contains(n.Omitted, key)
		})
		if own >= 0 {
			chosen[key] = values[own].value
		} else if !hadNone && slices.Contains(siteKeys, key) {
			chosen[key] = findCommonestValue(key, values).Value
		}
	}
	for _, other := range all {
		if findFormerName(setup, other) == "" {
			admitHost(chosen, "peer.allow", other.Peer)
		}
	}
	if address, err := netip.ParseAddrPort(m.Client); err == nil && name == "" && address.Addr().IsLoopback() {
		admitHost(chosen, "client.allow", m.Client) // No other host can reach such a node.
	}
	return chosen
}

// admitHost extends an allow-list among some settings by the host of an address, if that host is an IP address and the
// list has room.
func admitHost(settings map[string]string, key, address string) {
	ranges, _ := ingress.ParseRanges(settings[key])
	host, err := netip.ParseAddrPort(address)
	if err != nil || len(ranges) == 0 || ranges.Contains(host.Addr()) {
		return
	}
	longer := settings[key] + "," + host.Addr().WithZone("").String()
	if _, err := ingress.ParseRanges(longer); err == nil {
		settings[key] = longer
	}
}

// warnOfMovedListeners names the nodes whose allow-lists and proxies may not suit their new addresses.
func (j *Job) warnOfMovedListeners(setup *backup.Setup, members []broker.Member) {
	if setup == nil {
		return
	}
	var moved []string
	for _, m := range members {
		if findFormerName(setup, m) == "" {
			moved = append(moved, m.Node)
		}
	}
	isRestricted := slices.ContainsFunc(slices.Collect(maps.Keys(listListenerValues(setup))), func(key string) bool {
		k, _ := nodeconfig.Lookup(key)
		return k.Kind == nodeconfig.KindRanges
	})
	if isRestricted && moved != nil {
		j.Warn("warning: nodes at new addresses get the former allow-lists, and no proxies. Before you start them, " +
			"make their config.toml admit the clients and nodes of the new site: " + strings.Join(moved, ", "))
	}
}
