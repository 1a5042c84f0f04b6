package nodeconfig

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
)

func provisioned(t *testing.T) *local.Cluster {
	t.Helper()
	c, err := local.Provision(local.Options{Dir: filepath.Join(t.TempDir(), "tree"), Nodes: 2, Unformatted: true})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestConfigSaysWhatWasProvisioned: `server` must read the same options from the file as a node gets that runs inside
// another process.
func TestConfigSaysWhatWasProvisioned(t *testing.T) {
	for _, n := range provisioned(t).Nodes {
		c, err := Load(n.ConfigFile(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		got, want := c.Options(), n.Options
		// The file also has defaults, and only the program knows its version.
		want.JournalSegmentBytes, want.JournalPercent, want.JournalGrace = 32<<20, 10, 10*time.Minute
		want.BodyBytes, want.Connections, want.MemoryBytes = 1<<20, 1000, 256<<20
		want.Mailboxes = 4_000_000
		want.MetricsMailboxes, want.MaxMetricsMailboxes = []string{}, 200
		want.Version, got.Version = "", ""
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s says\n%+v, not\n%+v", n.ConfigFile(), got, want)
		}
		for _, k := range Keys {
			if strings.HasSuffix(k.Name, ".post_quantum") || k.Name == "zone" || k.Kind == KindRanges ||
				strings.HasPrefix(k.Name, "metrics.") {
				continue // a node of an older version would refuse the file
			}
			if s := c.settings[k.Name]; s.origin != "file" && k.Name != "old_root_key" &&
				k.Name != "cluster.incarnation" && k.Name != "limits.share" && k.Name != "limits.mailboxes" {
				t.Errorf("%s does not stand in the file", k.Name)
			}
		}
	}
}

func TestConfigPrecedence(t *testing.T) {
	file := provisioned(t).Nodes[0].ConfigFile()
	environment := []string{"SEALMQ_RAFT_TIMEOUT=3s", "SEALMQ_LOG_LEVEL=warn", "SEALMQ_LOG_NAMES=true"}
	c, err := Load(file, environment, map[string]string{"log.level": "debug"})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"raft.timeout": "3s environment", "log.level": "debug flag", "log.names": "true environment",
		"limits.memory": "256MiB file",
	} {
		if s := c.settings[name]; s.text+" "+s.origin != want {
			t.Errorf("%s is %s %s, not %s", name, s.text, s.origin, want)
		}
	}
	if c.settings["limits.memory"].line == 0 {
		t.Error("no line for a value of the file")
	}
	environment = []string{"SEALMQ_RAFT_TIMEOUT=often"}
	_, err = Load(file, environment, map[string]string{"log.level": "loud"})
	for _, want := range []string{"environment: SEALMQ_RAFT_TIMEOUT: ", "flag: --log-level: "} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v", err)
		}
	}
}

// TestConfigProblems changes one thing in a good file and expects one problem, at its line.
func TestConfigProblems(t *testing.T) {
	t.Setenv("CREDENTIALS_DIRECTORY", "")
	n := provisioned(t).Nodes[0]
	data, err := os.ReadFile(n.ConfigFile())
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ old, new, want string }{
		"unknown key": {
			`advertise = ""`, `advertize = ""`,
			"client.advertize: unknown key; did you mean client.advertise?",
		},
		"unknown table": {"[raft]", "[rafts]\nx = 1\n[raft]", "rafts: unknown key"},
		"fsync off": {
			"[journal]", "[journal]\nfsync = false",
			"journal.fsync: there is no such key: every acknowledged message is fsynced",
		},
		"TLS off": {
			"[client]", "[client]\ntls = false",
			"client.tls: there is no such key: every listener uses TLS 1.3",
		},
		"wrong type": {
			"connections = 1000", `connections = "1000"`,
			"limits.connections: must be a number without quotes",
		},
		"no number": {
			"connections = 1000", "connections = 0",
			"limits.connections: \"0\" is not a positive integer",
		},
		"bad size": {
			`memory = "256MiB"`, `memory = "256 parsecs"`,
			"limits.memory: \"256 parsecs\" is not a size",
		},
		"bad duration": {`timeout = "1s"`, `timeout = "soon"`, "raft.timeout: \"soon\" is not a duration"},
		"bad level": {
			`level = "info"`, `level = "loud"`,
			`log.level: "loud" is not one of debug, info, warn, error`,
		},
		"secret in the file": {
			`root_key = "file:root.key"`, `root_key = "hunter2hunter2"`,
			"root_key: must be file:PATH, cred:NAME",
		},
		"key inside the data": {
			`root_key = "file:root.key"`, `root_key = "file:data/root.key"`,
			"root_key: is inside the data directory",
		},
		"no certificate":      {`cert = "tls/client.crt"`, `cert = ""`, "client.cert: must not be empty"},
		"missing certificate": {`cert = "tls/client.crt"`, `cert = "tls/none.crt"`, "client.cert: "},
		"not a member":        {`node = "n1"`, `node = "n7"`, `node: "n7" is not one of cluster.members`},
		"bad address": {
			`{ node = "n2", peer = "`,
			`{ node = "n2", peer = "nowhere", client = "127.0.0.1:1" }, { node = "n3", peer = "`,
			`cluster.members: member n2: peer: "nowhere" is not HOST:PORT`,
		},
		"one address twice": {
			`{ node = "n2", peer = "`,
			`{ node = "n0", peer = "127.0.0.1:1", client = "127.0.0.1:2" }, { node = "n9", peer = "127.0.0.1:2", ` +
				`client = "127.0.0.1:3" }, { node = "n2", peer = "`,
			`cluster.members: members n0 and n9 have the same address, 127.0.0.1:2`,
		},
		"too little memory": {
			`memory = "256MiB"`, `memory = "1MiB"`,
			"limits.memory: must be at least 32MiB, not 1MiB",
		},
		"too large a body": {`body = "1MiB"`, `body = "2MiB"`, "limits.body: must be from 1B to 1MiB, not 2MiB"},
		"too small a segment": {
			`segment = "32MiB"`, `segment = "1B"`,
			"journal.segment: must be from 64KiB to 1GiB, not 1B",
		},
		"too short a timeout": {`timeout = "1s"`, `timeout = "1ms"`, "raft.timeout: must be at least 20ms, not 1ms"},
		"too many groups":     {"groups = 1", "groups = 64", "cluster.groups: must be from 1 to 63, not 64"},
		"credential with a path": {
			`root_key = "file:root.key"`, `root_key = "cred:../root.key"`,
			`root_key: "cred:../root.key": cred: takes the name of a credential`,
		},
		"credential without systemd": {
			`root_key = "file:root.key"`, `root_key = "cred:root"`,
			`root_key: "cred:root" needs $CREDENTIALS_DIRECTORY, which systemd sets for a unit with ` +
				`LoadCredential=root:PATH`,
		},
		"unknown member key": {`{ node = "n2", peer`, `{ node = "n2", pear`, "cluster.members: member 2: pear: "},
		"cluster id":         {`id = "`, `id = "zz`, "cluster.id: must be 32 hexadecimal digits"},
		"syntax":             {"[raft]", "[raft", "expected"},
		"twice":              {"[raft]", "[client]", "client"},
	} {
		t.Run(name, func(t *testing.T) {
			changed := strings.Replace(string(data), c.old, c.new, 1)
			if changed == string(data) {
				t.Fatalf("%q is not in the file", c.old)
			}
			if err := os.WriteFile(n.ConfigFile(), []byte(changed), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := Load(n.ConfigFile(), nil, nil)
			var wrong fail.ConfigErrors
			if !errors.As(err, &wrong) || len(wrong) != 1 {
				t.Fatalf("%v", err)
			}
			if !strings.Contains(wrong[0].Error(), c.want) || strings.Contains(wrong[0].Error(), "hunter2") {
				t.Errorf("%v", wrong[0])
			}
			if wrong[0].Line == 0 {
				t.Errorf("no line: %v", wrong[0])
			}
		})
	}
}

func TestConfigRefusesReadableKeys(t *testing.T) {
	n := provisioned(t).Nodes[0]
	for name, path := range map[string]string{"root_key": n.Options.RootKey, "peer.key": n.Options.Peer.TLS.Key} {
		if err := os.Chmod(path, 0o640); err != nil {
			t.Fatal(err)
		}
		_, err := Load(n.ConfigFile(), nil, nil)
		if err == nil || !strings.Contains(err.Error(), name+": ") || !strings.Contains(err.Error(), "chmod 600") {
			t.Errorf("%s: %v", name, err)
		}
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestConfigMembers(t *testing.T) {
	got, err := parseMembers("n1=a:1/a:2,n2=b:1/b:2")
	want := []broker.Member{{Node: "n1", Peer: "a:1", Client: "a:2"}, {Node: "n2", Peer: "b:1", Client: "b:2"}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	for _, text := range []string{
		"", "n1", "n1=a:1", "n1=a:1/a", "=a:1/a:2", "n1=a:1/a:2,n1=b:1/b:2", "n1=a:1/a:2,n2=a:1/b:2",
	} {
		if _, err := parseMembers(text); err == nil {
			t.Errorf("%q passes", text)
		}
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	b, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestConfigCheck: if a node would refuse one of the files that the configuration names, config check must find that,
// too, and give the line of the key.
func TestConfigCheck(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(n, other broker.Options) error
		want  []string
		exit  int
	}{
		"nothing": {func(n, other broker.Options) error { return nil }, nil, fail.ExitOK},
		"another node's certificate": {
			func(n, other broker.Options) error {
				return errors.Join(
					os.Rename(other.Peer.TLS.Cert, n.Peer.TLS.Cert), os.Rename(other.Peer.TLS.Key, n.Peer.TLS.Key))
			}, []string{"peer.cert: the certificate is for spiffe://"}, fail.ExitUsage,
		},
		"a key of another certificate": {
			func(n, other broker.Options) error { return os.Rename(other.Client.TLS.Key, n.Client.TLS.Key) },
			[]string{"client.cert: ", "does not match the key in"}, fail.ExitUsage,
		},
		"no certificate in the file": {
			func(n, other broker.Options) error { return os.Truncate(n.Client.TLS.CA, 0) },
			[]string{"client.ca: "}, fail.ExitUsage,
		},
		"two of them": {
			func(n, other broker.Options) error {
				return errors.Join(os.Rename(other.Client.TLS.Key, n.Client.TLS.Key), os.Truncate(n.Peer.TLS.Key, 0))
			}, []string{"client.cert: ", "peer.key: "}, fail.ExitUsage,
		},
		"another authority": {
			func(n, other broker.Options) error { return os.Rename(n.Peer.TLS.CA, n.Client.TLS.CA) },
			[]string{"peer.ca: "}, fail.ExitUsage,
		},
		"a short root key": {
			func(n, other broker.Options) error { return os.Truncate(n.RootKey, 31) },
			[]string{"root_key: ", "is not exactly 32 bytes long"}, fail.ExitLocked,
		},
		"no root key": {
			func(n, other broker.Options) error { return os.Remove(n.RootKey) },
			[]string{"root_key: ", "no such file"}, fail.ExitLocked,
		},
		"a readable root key": {
			func(n, other broker.Options) error { return os.Chmod(n.RootKey, 0o640) },
			[]string{"root_key: ", "is readable by others"}, fail.ExitUsage,
		},
		"no root key and no certificate": {
			func(n, other broker.Options) error {
				return errors.Join(os.Remove(n.RootKey), os.Remove(n.Peer.TLS.Cert))
			},
			[]string{"root_key: ", "peer.cert: "}, fail.ExitUsage,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tree := provisioned(t)
			n := tree.Nodes[0]
			if err := c.spoil(n.Options, tree.Nodes[1].Options); err != nil {
				t.Fatal(err)
			}
			config, err := Load(n.ConfigFile(), nil, nil)
			if err == nil {
				err = config.Check()
			}
			if c.want == nil {
				if err != nil {
					t.Error(err)
				}
				return
			}
			var wrong fail.ConfigErrors
			if !errors.As(err, &wrong) || fail.Explain(err).Exit != c.exit {
				t.Fatalf("exit %d, not %d: %v", fail.Explain(err).Exit, c.exit, err)
			}
			for _, want := range c.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%v, not %q", err, want)
				}
			}
			for _, p := range wrong {
				if p.Line == 0 {
					t.Errorf("no line: %v", p)
				}
			}
		})
	}
}

// TestConfigRanges: a node must refuse the same values as the table of ranges.
func TestConfigRanges(t *testing.T) {
	file := provisioned(t).Nodes[0].ConfigFile()
	for name, r := range ranges {
		k, known := Lookup(name)
		if !known {
			t.Fatalf("there is no key %s", name)
		}
		for _, text := range []string{r.least, r.most} {
			if text == "" {
				continue
			}
			c, err := Load(file, nil, map[string]string{name: text})
			if err == nil {
				err = c.Check()
			}
			if err != nil {
				t.Errorf("%s %s: %v", name, text, err)
			}
		}
		c, err := Load(file, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		outside := map[string]string{r.most: beside(k, r.most, 1)}
		if k.Number(r.least) > 1 {
			outside[r.least] = beside(k, r.least, -1)
		}
		for bound, text := range outside {
			if bound == "" {
				continue
			}
			// This skips the table, so that the node has to refuse the value.
			c.settings[name] = setting{key: k, text: text, origin: "file", line: 7}
			if err := c.Check(); err == nil || !strings.Contains(err.Error(), ":7: "+name+": ") {
				t.Errorf("the table bounds %s by %s, and a node takes %s: %v", name, bound, text, err)
			}
		}
	}
}

// beside returns the value that is by above text.
func beside(k Key, text string, by int64) string {
	n := k.Number(text) + by
	if k.Kind == KindDuration {
		return time.Duration(n).String()
	}
	return strconv.FormatInt(n, 10)
}

// TestConfigVariables: a variable that looks like a setting and is not one must be refused by name. Other variables are
// ignored.
func TestConfigVariables(t *testing.T) {
	file := provisioned(t).Nodes[0].ConfigFile()
	for variable, want := range map[string]string{
		"SEALMQ_CLIENT_LISTN":             "there is no such setting; did you mean SEALMQ_CLIENT_LISTEN?",
		"SEALMQ_CLIENT_COLOUR_OF_HAIR":    "there is no such setting; unset it",
		"SEALMQ_DATTA":                    "there is no such setting; did you mean SEALMQ_DATA?",
		"SEALMQ_CONTEXT":                  "",
		"SEALMQ_HOME":                     "",
		"SEALMQ_PASSPHRASE_FILE":          "",
		"SEALMQ_CLIENT_PORT":              "",
		"SEALMQ_CLIENT_SERVICE_HOST":      "",
		"SEALMQ_CLIENT_SERVICE_PORT_GRPC": "",
		"SEALMQ_PEER_PORT_7421_TCP_ADDR":  "",
		"OTHER_CLIENT_LISTN":              "",
	} {
		_, err := Load(file, []string{variable + "=x"}, nil)
		switch {
		case want == "" && err != nil:
			t.Errorf("%s: %v", variable, err)
		case want != "" && (err == nil || !strings.Contains(err.Error(), "environment: "+variable+": "+want)):
			t.Errorf("%s: %v, not %q", variable, err, want)
		}
	}
}

// TestConfigCredential: a credential must be read like any other file, from the directory that systemd names.
func TestConfigCredential(t *testing.T) {
	n := provisioned(t).Nodes[0]
	dir := t.TempDir()
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	copyFile(t, n.Options.RootKey, filepath.Join(dir, "root"))
	c, err := Load(n.ConfigFile(), nil, map[string]string{"root_key": "cred:root"})
	if err != nil || c.Path("root_key") != filepath.Join(dir, "root") {
		t.Fatal(c, err)
	}
	if err := c.Check(); err != nil {
		t.Error(err)
	}
}

// TestKeyHelp: the help of a setting must have no backquotes, because its flag would take them for the name of a value.
func TestKeyHelp(t *testing.T) {
	for _, k := range Keys {
		if strings.Contains(k.Help, "`") {
			t.Errorf("%s: %s", k.Name, k.Help)
		}
	}
}

func TestConfigThatIsNestedOrHuge(t *testing.T) {
	var many strings.Builder
	for i := range 100_000 {
		fmt.Fprintf(&many, "k%d=1\n", i)
	}
	deep := func(n int) string { return strings.Repeat("a.", n) + "a" }
	for name, text := range map[string]string{
		"dots":            deep(20_000) + " = 1",
		"brackets":        "a = " + strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000),
		"tables":          "a = " + strings.Repeat("{a=", 10_000) + "1" + strings.Repeat("}", 10_000),
		"behind a string": "a = ['''\n# ''', " + strings.Repeat("[", 20_000),
		"a long name": "[" + strings.Repeat("a", 500_000) + "]\n" +
			strings.Join(strings.SplitAfter(many.String(), "\n")[:1000], ""),
		"keys":         many.String(),
		"just allowed": deep(tomlfile.MaxSettings-1) + " = 1",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, wrong, err := readConfigFile("config.toml", text)
		runtime.ReadMemStats(&after)
		took := after.TotalAlloc - before.TotalAlloc
		if took > 32<<20 || len(wrong) > 1 || len(wrong) == 0 && err == nil {
			t.Errorf("%s: %d MiB, %d problems, %v", name, took>>20, len(wrong), err)
		}
	}
	if _, _, err := readConfigFile("config.toml", strings.Repeat("# A. B. [C] = D.\n", 10_000)); err != nil {
		t.Errorf("comments: %v", err)
	}
}

func TestLogLevelInCapitals(t *testing.T) {
	k, _ := Lookup("log.level")
	if err := k.Check("WARN"); err != nil || LogLevel("WARN") != slog.LevelWarn {
		t.Errorf("WARN is %v: %v", LogLevel("WARN"), err)
	}
}
