package restore

import (
	"maps"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/backup"
)

func TestRestoredNodesKeepTheirListeners(t *testing.T) {
	n1 := setupWith(t, listedKeys, "file:0a")
	n1.Node = "n1"
	n1.Listeners = append(n1.Listeners, backup.Setting{Key: "root_key", Value: "exec:vault.sh"})
	setup := &backup.Setup{Shape: new(backup.Shape), Silent: []string{"silent"}, Nodes: []backup.NodeSetup{
		n1, {Node: "open"}, {Node: "older", Omitted: []string{"client.allow"}},
	}}
	for _, name := range []string{"n1", "open", "older", "silent"} {
		setup.Shape.Members = append(setup.Shape.Members, backup.Member{Node: name, Client: name + ":7420"})
	}
	own := map[string]string{}
	for _, s := range n1.Listeners {
		own[s.Key] = s.Value
	}
	for address, keys := range map[string][]string{
		"n1:7420": slices.Concat(siteKeys, hostKeys), "open:7420": nil, "older:7420": {"client.allow"},
		"silent:7420": siteKeys, "new:7420": siteKeys,
	} {
		want := map[string]string{}
		for _, key := range keys {
			want[key] = own[key]
		}
		if got := chooseListeners(setup, broker.Member{Client: address}, nil); !maps.Equal(got, want) {
			t.Errorf("the node at %s gets %v", address, got)
		}
	}

	// A cluster at new addresses must be able to form.
	for _, c := range restoredConfigs(t, setup) {
		for key, want := range map[string]string{
			"client.allow": "10.1.0.0/16,127.0.0.1", "peer.allow": "10.3.0.0/16,127.0.0.1", "client.proxies": "",
			"metrics.mailboxes": "jobs.>", "metrics.max_mailboxes": "4321", "operator.listen": "",
		} {
			if c.Text(key) != want {
				t.Errorf("%s of %s is %q, not %q", key, c.Text("node"), c.Text(key), want)
			}
		}
	}
}
