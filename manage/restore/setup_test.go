package restore

import (
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/wire"
)

// Every key of the configuration stands in one of these three, which docs/reference/backups.md describes.
var (
	// A restore carries these over. No value is a default, or one that init writes.
	carriedKeys = map[string]string{
		"client.post_quantum": "true", "operator.post_quantum": "true", "journal.segment": "8MiB",
		"journal.grace": "1m30s", "journal.max": "7%", "raft.timeout": "3s", "limits.body": "1000B",
		"limits.connections": "77", "limits.memory": "1GiB", "limits.mailboxes": "99", "limits.share": "40%",
		"log.level": "warn", "log.format": "text", "log.names": "true",
	}
	// A summary only lists these if they have such a value. The values of siteKeys and hostKeys are kept apart.
	listedKeys = map[string]string{
		"zone": "west", "root_key": "exec:vault.sh", "client.advertise": "mq.example:1",
		"peer.advertise": "mq.example:2", "operator.listen": "127.0.0.1:3", "journal.max": "4GiB",
		"raft.timeout": "300ms", "client.allow": "10.1.0.0/16", "client.proxies": "10.2.0.1",
		"peer.allow": "10.3.0.0/16", "peer.proxies": "10.4.0.1", "operator.allow": "::1",
		"operator.proxies": "10.5.0.1", "metrics.mailboxes": "jobs.>", "metrics.max_mailboxes": "4321",
	}
	// It chooses these for the new nodes.
	newKeys = strings.Fields(`node data old_root_key cluster.id cluster.incarnation cluster.members cluster.groups
		client.listen client.cert client.key client.ca peer.listen peer.cert peer.key peer.ca
		operator.cert operator.key operator.ca`)
)

func TestEverySettingIsCarriedListedOrNew(t *testing.T) {
	for _, k := range nodeconfig.Keys {
		value, carried := carriedKeys[k.Name]
		if _, listed := listedKeys[k.Name]; !carried && !listed && !slices.Contains(newKeys, k.Name) {
			t.Errorf("say what a restore does with %s: here, in broker/setup.go and in docs/reference/backups.md",
				k.Name)
		}
		if broker.Carries(k.Name, value) != carried {
			t.Errorf("the allow-list disagrees on %s", k.Name)
		}
		if carried && slices.Contains([]nodeconfig.Kind{nodeconfig.KindText, nodeconfig.KindPath, nodeconfig.KindSecret,
			nodeconfig.KindAddress, nodeconfig.KindOptional, nodeconfig.KindMembers},
			k.Kind) {
			t.Errorf("%s may be a path, a program, an address or a secret", k.Name)
		}
	}
	if backup.MaxUnfinished > wire.ToDoTexts || len(listedKeys) >= backup.MaxUnfinished {
		t.Error("the list of a restored cluster has too little room")
	}
}

// setupWith returns the setup of a node that has these flags, and a file as version 0.1.0 wrote it.
func setupWith(t *testing.T, flags map[string]string, root string) backup.NodeSetup {
	tree, err := local.Provision(local.Options{Dir: filepath.Join(t.TempDir(), "old"), Nodes: 1, Unformatted: true})
	if err != nil {
		t.Fatal(err)
	}
	c, err := nodeconfig.Read(tree.Nodes[0].ConfigFile(), nil, flags)
	if err != nil {
		t.Fatal(err)
	}
	o, level := c.Options(), new(slog.LevelVar)
	level.Set(nodeconfig.LogLevel(c.Text("log.level")))
	o.Logger = slog.New(slog.NewJSONHandler(io.Discard, &slog.HandlerOptions{Level: level}))
	return o.Setup(root)
}

// restoredConfigs returns the configurations that a restore writes for two nodes.
func restoredConfigs(t *testing.T, setup *backup.Setup) (all []*nodeconfig.Config) {
	tree, err := local.Provision(local.Options{
		Dir: filepath.Join(t.TempDir(), "new"), Nodes: 2, Shared: true, Unformatted: true,
	})
	if err == nil {
		err = applySetup(setup, tree)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range tree.Nodes {
		c, err := nodeconfig.Load(n.ConfigFile(), nil, nil)
		if err == nil {
			err = c.Check()
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	return all
}

func TestRestoreWritesTheFormerSettings(t *testing.T) {
	upgraded := map[string]string{"client.post_quantum": "false", "limits.share": "auto", "limits.connections": "1000"}
	for _, test := range []struct{ flags, want map[string]string }{{carriedKeys, carriedKeys}, {nil, upgraded}} {
		s := setupWith(t, test.flags, "file:0a")
		if s.Omitted != nil {
			t.Errorf("%v are listed", s.Omitted)
		}
		for _, c := range restoredConfigs(t, &backup.Setup{Nodes: []backup.NodeSetup{s}}) {
			for key, want := range test.want {
				if c.Text(key) != want {
					t.Errorf("%s of %s is %s, not %s", key, c.Text("node"), c.Text(key), want)
				}
			}
		}
	}
}

func TestSummaryHasOnlyTheNamesOfListedSettings(t *testing.T) {
	for _, root := range []string{"exec", "passphrase"} {
		s := setupWith(t, listedKeys, root)
		if slices.Sort(s.Omitted); !slices.Equal(s.Omitted, slices.Sorted(maps.Keys(listedKeys))) {
			t.Errorf("%v are listed", s.Omitted)
		}
		for key, value := range listedKeys {
			if strings.Contains(string(s.Append(nil)), value) {
				t.Errorf("a summary has the value of %s", key)
			}
		}
	}
}

func TestRestoreAppliesTheAllowListAgain(t *testing.T) {
	refused := map[string]string{"data": "/etc", "limits.later": "1", "limits.memory": "1B", "log.names": "yes"}
	maps.Copy(refused, listedKeys)
	n := backup.NodeSetup{Settings: []backup.Setting{{Key: "limits.connections", Value: "+007"}}}
	for key, value := range refused {
		n.Settings = append(n.Settings, backup.Setting{Key: key, Value: value})
	}
	d := SetupOf(&backup.Setup{Nodes: []backup.NodeSetup{n}})
	if len(d.Settings) != 1 || len(d.Refused) != len(refused) {
		t.Errorf("%+v", d)
	}
	c := restoredConfigs(t, &backup.Setup{Nodes: []backup.NodeSetup{n}})[0]
	text, err := os.ReadFile(c.File)
	if err != nil || c.Text("limits.connections") != "7" || strings.Contains(string(text), "vault") {
		t.Errorf("%s, %v", text, err)
	}
}

// differingSetup is that of nodes in the middle of a change of their settings.
func differingSetup() *backup.Setup {
	node := func(name, share, memory string) backup.NodeSetup {
		return backup.NodeSetup{Node: name, Settings: []backup.Setting{
			{Key: "limits.share", Value: share}, {Key: "limits.memory", Value: memory},
		}}
	}
	s := &backup.Setup{
		Nodes:  []backup.NodeSetup{node("n1", "auto", "1GiB"), node("n2", "25%", "2GiB"), node("n3", "25%", "3GiB")},
		Silent: []string{"n4"}, EveryMillis: 300_000, RateBytes: 1e6, Recipients: []string{"a", "b"},
	}
	s.Nodes[2].Omitted = []string{"operator.listen", "root_key"}
	s.Nodes[2].Settings = append(s.Nodes[2].Settings, backup.Setting{Key: "limits.later", Value: "1"})
	return s
}

func TestMostNodesDecideASetting(t *testing.T) {
	s := SetupOf(differingSetup()).Settings
	if len(s) != 2 || s[0].Value != "1GiB" || len(s[0].Others) != 2 || s[1].Value != "25%" ||
		!maps.Equal(s[1].Others, map[string]string{"n1": "auto"}) {
		t.Errorf("%+v", s)
	}
}
