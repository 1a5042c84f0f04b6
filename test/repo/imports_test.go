package repo

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/sealmq/sealmq"

// pkg is what `go list -json` prints about a package.
type pkg struct {
	ImportPath, Name                   string
	Imports, TestImports, XTestImports []string
	GoFiles                            []string
}

// goOutputs has the results of goOutput by their arguments.
var goOutputs sync.Map

// goOutput runs the go command, unless another test has run it with the same arguments.
func goOutput(args []string) ([]byte, error) {
	output, _ := goOutputs.LoadOrStore(strings.Join(args, " "), sync.OnceValues(exec.Command("go", args...).Output))
	return output.(func() ([]byte, error))()
}

// goList returns the packages that match patterns. With deps it adds all packages that they need.
func goList(t *testing.T, deps bool, patterns ...string) map[string]pkg {
	t.Helper()
	args := []string{"list", "-json=ImportPath,Name,Imports,TestImports,XTestImports,GoFiles"}
	if deps {
		args = append(args, "-deps")
	}
	out, err := goOutput(append(args, patterns...))
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("go list: %s", exit.Stderr)
		}
		t.Fatal(err)
	}
	all := map[string]pkg{}
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all[p.ImportPath] = p
	}
}

// arrows are the imports that the design allows: a package may import the packages listed here, and what those may
// import. Any other import inside the module is refused. docs/internals/architecture.md explains the arrows.
var arrows = map[string][]string{
	"test/fixture": {
		"manage/ops", "manage/rekey", "manage/restore/rebuild", "test/harness", "test/sim/simdisk",
		"test/sim/simnet",
	},
	"test/harness":       {"manage/renewal"},
	"test/prove":         {}, // tests only: they take a real cluster apart
	"test/repo":          {}, // tests only
	"test/sim":           {"test/sim/months", "test/sim/stalls", "test/sim/topics", "test/sim/workload"},
	"test/sim/bubble":    {"envelope"},
	"test/sim/checkup":   {"manage/ops"},
	"test/sim/exact":     {"test/sim/overlay"},
	"test/sim/lifetimes": {}, // like the model
	"test/sim/model":     {}, // it must not share a mistake with the product
	"test/sim/months": {
		"manage/renewal", "manage/service", "test/sim/checkup", "test/sim/lifetimes", "test/sim/world",
	},
	"test/sim/overlay":     {},
	"test/sim/planted":     {"test/sim/overlay"},
	"test/sim/plantedlies": {"test/sim/overlay"},
	"test/sim/simdisk":     {"internal/sys/files"},
	"test/sim/simnet":      {"internal/sys/network", "test/sim/bubble"},
	"test/sim/stalls":      {"test/sim/world"},
	"test/sim/topics":      {"test/sim/world"},
	"test/sim/workload": {
		"manage/rekey", "manage/renewal", "manage/undo", "test/sim/model", "test/sim/world",
	},
	"test/sim/world": {
		"manage/rekey", "manage/restore/rebuild", "test/harness", "test/sim/simdisk", "test/sim/simnet",
	},
	"test/testkit":            {"test/sim/simdisk"},
	"test/testkit/clockbuild": {}, // only tests import it
	"test/testkit/crashfs":    {"raftlog/journal", "storage/diskfs", "test/testkit"},
	"test/testkit/doctable":   {},
	"test/testkit/pgtest":     {"test/testkit"},
	"test/testkit/released":   {},

	"test/pipeline/goservice": {"client/postgres"},

	"cmd/internal/cli": {
		"cmd/internal/clidoc", "cmd/internal/install", "cmd/internal/kubectl", "manage/nodes",
	},
	"cmd/internal/clidoc":  {"bench", "manage/api"},
	"cmd/internal/clitest": {}, // only tests import it
	"cmd/internal/command/access": {
		"cmd/internal/cli", "manage/access", "manage/organisation", "manage/service",
	},
	"cmd/internal/command/backup":     {"cmd/internal/cli", "manage/restore", "manage/undo", "web/account"},
	"cmd/internal/command/bench":      {"cmd/internal/command/node", "cmd/internal/command/sidecar"},
	"cmd/internal/command/cluster":    {"cmd/internal/cli", "manage/report", "manage/restore", "web/webconfig"},
	"cmd/internal/command/console":    {"cmd/internal/cli", "web/console"},
	"cmd/internal/command/dev":        {"cmd/internal/command/node", "manage/organisation", "sidecar"},
	"cmd/internal/command/kubernetes": {"cmd/internal/cli", "manage/kube"},
	"cmd/internal/command/mailbox":    {"cmd/internal/cli"},
	"cmd/internal/command/message":    {"cmd/internal/cli", "cmd/internal/program", "sidecar/sqs"},
	"cmd/internal/command/node":       {"cmd/internal/cli"},
	"cmd/internal/command/outbox":     {"cmd/internal/cli", "outbox"},
	"cmd/internal/command/sidecar":    {"cmd/internal/cli", "cmd/internal/program", "sidecar"},
	"cmd/internal/command/finish": {
		"cmd/internal/command/access", "cmd/internal/command/backup", "cmd/internal/command/cluster",
		"manage/finish",
	},
	"cmd/internal/install": {"manage/nodeconfig", "manage/provision"},
	"cmd/internal/kubectl": {"manage/fail", "manage/local"},
	"cmd/internal/program": {"manage/fail"},
	"cmd/sealmq": {
		"cmd/internal/command/access", "cmd/internal/command/backup", "cmd/internal/command/bench",
		"cmd/internal/command/cluster", "cmd/internal/command/console", "cmd/internal/command/dev",
		"cmd/internal/command/kubernetes", "cmd/internal/command/mailbox", "cmd/internal/command/message",
		"cmd/internal/command/node", "cmd/internal/command/outbox", "cmd/internal/command/sidecar",
		"cmd/internal/command/finish",
	},
	"cmd/sealmq-web": {"web"},

	"outbox/callstest": {},
	"outbox":           {"internal/sqsgroup", "manage/fail"},

	"sidecar": {
		"internal/sys/ingress", "internal/sys/throttle", "sidecar/backend", "sidecar/push", "sidecar/rest",
		"sidecar/route", "sidecar/sqs", "sidecar/token",
	},
	"sidecar/backend": {"client"},
	"sidecar/push": {
		"internal/atrest", "internal/sys/throttle", "manage/api", "manage/parse", "sidecar/backend",
	},
	"sidecar/rest":            {"manage/ops", "sidecar/backend", "sidecar/route", "sidecar/token"},
	"sidecar/route":           {"internal/sys/textfile"},
	"sidecar/route/routetest": {}, // only tests import it
	"sidecar/sidecartest": { // only tests import it
		"client/clienttest", "sidecar", "sidecar/route/routetest",
	},
	"sidecar/sqs": {
		"internal/sqsgroup", "internal/sys/throttle", "sidecar/backend", "sidecar/sqs/sigv4", "sidecar/token",
	},
	"sidecar/sqs/sigv4": {},
	"sidecar/token":     {"internal/credentials"},

	"web":          {"web/signin"},
	"web/account":  {"client", "internal/pki"},
	"web/console":  {"internal/sys/ingress", "manage/report", "web/page"},
	"web/firewall": {"internal/sys/throttle", "web/webconfig"},
	"web/issuer":   {"client", "internal/login", "internal/pki", "manage/parse"},
	"web/page":     {},
	"web/passkey":  {"web/account"},
	"web/password": {},
	"web/provider": {"web/webconfig"},
	"web/session":  {"internal/login", "web/account"},
	"web/signin": {
		"web/console", "web/firewall", "web/issuer", "web/page", "web/passkey", "web/password", "web/provider",
		"web/session", "web/ticket",
	},
	"web/ticket":    {},
	"web/webconfig": {"internal/sys/ingress", "web/account", "web/issuer"},

	"bench": {
		"client", "internal/sys/process", "manage/local", "manage/restore/rebuild",
	},

	"manage/access": {"manage/ops", "manage/renewal"},
	"manage/api": {
		"internal/backup/position", "internal/metadata", "manage/doctor", "manage/fail",
	},
	"manage/bundle": {"manage/ca"},
	"manage/ca":     {"envelope", "internal/credentials", "internal/org", "manage/tree"},
	"manage/doctor": {
		"client", "internal/human", "internal/pki", "internal/sys/ingress", "internal/sys/process",
	},
	"manage/fail":     {"client", "internal/nodeerr", "manage/ca"},
	"manage/finish":   {"manage/organisation", "manage/restore"},
	"manage/identity": {"manage/provision", "manage/rekey"},
	"manage/kube":     {},
	"manage/local": {
		"broker", "envelope", "internal/credentials", "internal/pki", "manage/ca",
	},
	"manage/nodeconfig":      {"broker", "manage/api", "manage/parse"},
	"manage/nodes":           {"manage/nodeconfig", "manage/ops", "manage/provision"},
	"manage/ops":             {"internal/sqsgroup", "internal/sys/sink", "manage/api", "manage/parse"},
	"manage/organisation":    {"manage/provision"},
	"manage/parse":           {"manage/fail"},
	"manage/provision":       {"internal/login", "manage/api", "manage/bundle", "manage/renewal"},
	"manage/rekey":           {"client"},
	"manage/renewal":         {"client", "internal/metadata", "manage/local"},
	"manage/report":          {"manage/ops"},
	"manage/restore":         {"manage/nodes", "manage/restore/rebuild"},
	"manage/restore/rebuild": {"manage/local"},
	"manage/service":         {"manage/identity", "manage/kube", "manage/ops"},
	"manage/tree":            {"internal/pki"},
	"manage/undo":            {"broker/server", "internal/export"},

	"client": {
		"client/admin", "client/internal/identity", "client/internal/mailboxkeys", "client/internal/names",
		"client/internal/pinstore", "internal/export", "internal/release", "internal/sys/prefetch",
		"internal/sys/throttle", "internal/tracecontext",
	},
	"client/admin": {
		"client/internal/transport", "internal/audit", "internal/backup/exactness", "internal/release",
	},
	"client/clienttest": {"client/handlertest", "test/harness"},
	"client/conformance": {
		"client/conformance/internal/godriver", "client/conformance/internal/httpdriver",
		"client/conformance/internal/liar", "client/conformance/internal/witness", "test/harness",
	},
	"client/conformance/internal/fields":     {"wire"},
	"client/conformance/internal/godriver":   {"client", "client/conformance/internal/protocol"},
	"client/conformance/internal/httpdriver": {"client/conformance/internal/protocol"},
	"client/conformance/internal/liar":       {"client/conformance/internal/fields", "internal/pki"},
	"client/conformance/internal/protocol":   {},
	"client/conformance/internal/witness":    {"client/internal/keystore"},
	"client/examples/exchange":               {"client"},
	"client/examples/inbox":                  {"client"},
	"client/examples/jobqueue":               {"client"},
	"client/examples/orders":                 {"client"},
	"client/examples/webhook":                {"client"},
	"client/handlertest":                     {"client"},
	"client/internal/errs":                   {"internal/advice"},
	"client/internal/fixture":                {"client/internal/store"}, // only tests import it
	"client/internal/identity": {
		"client/internal/keystore", "client/internal/names", "client/internal/transport",
	},
	"client/internal/keystore": {"client/internal/store", "envelope"},
	"client/internal/mailboxkeys": {
		"client/internal/keystore", "client/internal/pinstore", "client/internal/settinglist",
		"client/internal/transport",
	},
	"client/internal/names": {"client/internal/pinstore"},
	"client/internal/pace":  {},
	"client/internal/pinstore": {
		"client/internal/store", "envelope", "internal/credentials", "internal/org", "internal/sys/tomlfile",
	},
	"client/internal/settinglist": {"client/internal/errs"},
	"client/internal/store": {
		"client/internal/errs", "client/internal/pace", "internal/sys/beat", "internal/sys/durable",
		"internal/sys/filelock", "internal/sys/textfile",
	},
	"client/internal/transport": {
		"client/internal/store", "internal/org", "internal/rig", "internal/roundtrip",
		"internal/sys/network",
	},
	"client/otelsealmq": {"client"},
	"client/postgres":   {"client"},

	"broker": {
		"broker/internal/history", "broker/node", "broker/server", "internal/sys/ingress", "internal/sys/network",
	},
	"broker/internal/background": {"internal/sys/beat"},
	"broker/internal/backups":    {"broker/internal/membership"},
	"broker/internal/bodies":     {"broker/internal/membership"},
	"broker/internal/census": {
		"broker/machine", "internal/sys/beat", "internal/sys/throttle", "wire",
	},
	"broker/internal/datadir":     {"broker/internal/membership", "internal/sys/filelock"},
	"broker/internal/disks":       {"broker/internal/membership"},
	"broker/internal/erasure":     {"broker/internal/datadir", "broker/internal/headers"},
	"broker/internal/headers":     {"storage"},
	"broker/internal/history":     {"broker/internal/background", "broker/machine", "wire"},
	"broker/internal/machinetest": {"broker/machine"}, // only tests import it
	"broker/internal/membership":  {"broker/internal/snapshot"},
	"broker/internal/names": {
		"broker/internal/background", "broker/internal/question", "internal/org", "internal/pki",
	},
	"broker/internal/peerrpc":               {"broker/layout", "broker/machine", "internal/backup", "raftlog"},
	"broker/internal/question":              {"broker/internal/peerrpc"},
	"broker/internal/question/questiontest": {"broker/internal/question"}, // only tests import it
	"broker/internal/quotas": {
		"broker/internal/background", "broker/internal/disks", "broker/internal/question", "wire",
	},
	"broker/internal/receipts": {"broker/internal/background", "broker/internal/question", "wire"},
	"broker/internal/snapshot": {"broker/internal/background", "broker/internal/peerrpc"},
	"broker/layout":            {"internal/human", "storage"},
	"broker/machine": {
		"internal/audit", "internal/lineage", "internal/schema", "internal/sys/prefetch", "storage",
	},
	"broker/node": {
		"broker/internal/backups", "broker/internal/erasure", "broker/layout", "broker/machine", "broker/restore",
		"internal/backup", "internal/rig", "internal/sys/filelock", "internal/sys/throttle", "raftlog",
	},
	"broker/restore": {
		"broker/internal/backups", "broker/internal/bodies", "broker/internal/datadir", "broker/internal/disks",
		"broker/internal/headers", "internal/release",
	},
	"broker/server": {
		"broker/internal/census", "broker/internal/names", "broker/internal/quotas", "broker/internal/receipts",
		"broker/node", "internal/advice", "internal/metadata", "internal/org", "internal/pki",
		"internal/sys/ingress",
	},

	"raftlog": {
		"internal/codec", "internal/nodeerr", "internal/sys/beat", "internal/sys/share", "internal/sys/throttle",
		"raftlog/journal",
	},
	"raftlog/journal": {"internal/atrest", "internal/codec"},

	"storage": {
		"internal/backup/exactness", "internal/codec", "storage/diskfs", "storage/sealedfs",
	},
	"storage/diskfs":   {"internal/sys/files"},
	"storage/sealedfs": {"internal/atrest"},
	"storage/sealedfs/metamorphictest": { // tests only: Pebble's own test runner on our files
		"storage/sealedfs",
	},

	"wire":                   {"internal/codec", "internal/schema"},
	"wire/internal/codecgen": {},

	"envelope": {"internal/lineage", "internal/schema", "internal/sys/passphrase"},

	"internal/advice": {"internal/sys/shell", "wire"},
	"internal/atrest": {"internal/codec", "internal/sys/external", "internal/sys/passphrase"},
	"internal/audit":  {"internal/codec"},
	"internal/backup": {
		"internal/atrest", "internal/backup/destination", "internal/backup/exactness", "internal/backup/position",
		"internal/schema", "internal/sys/process",
	},
	"internal/backup/destination":        {"internal/sys/durable", "internal/sys/network", "internal/sys/textfile"},
	"internal/backup/destination/s3test": {}, // only tests import it
	"internal/backup/exactness":          {},
	"internal/backup/position":           {},
	"internal/codec":                     {},
	"internal/credentials":               {"internal/codec", "internal/sys/durable", "internal/sys/textfile"},
	"internal/export":                    {"envelope", "wire"},
	"internal/human":                     {},
	"internal/lineage":                   {"internal/codec"},
	"internal/login":                     {},
	"internal/metadata":                  {},
	"internal/nodeerr":                   {},
	"internal/org":                       {"wire"},
	"internal/pki":                       {"internal/signing", "internal/sys/durable", "internal/sys/textfile"},
	"internal/signing":                   {"internal/codec", "internal/sys/external"},
	"internal/release":                   {},
	"internal/rig":                       {},
	"internal/roundtrip":                 {"wire"},
	"internal/schema":                    {},
	"internal/sqsgroup":                  {},
	"internal/sys/beat":                  {},
	"internal/sys/durable":               {"internal/sys/files", "internal/sys/shell"},
	"internal/sys/external":              {},
	"internal/sys/filelock":              {"internal/sys/files"},
	"internal/sys/files":                 {},
	"internal/sys/ingress":               {"internal/sys/share"},
	"internal/sys/network":               {},
	"internal/sys/passphrase":            {"internal/sys/durable", "internal/sys/textfile"},
	"internal/sys/prefetch":              {},
	"internal/sys/process":               {},
	"internal/sys/share":                 {},
	"internal/sys/shell":                 {},
	"internal/sys/sink":                  {"internal/sys/durable"},
	"internal/sys/textfile":              {"internal/sys/files"},
	"internal/sys/throttle":              {},
	"internal/sys/tomlfile":              {"internal/sys/textfile"},
	"internal/tracecontext":              {"envelope"},
}

// never has the borders that the product's promises rest on, and the reason for each.
var never = []struct {
	from, to, because string
}{
	{"broker", "envelope", "the server must be unable to read messages, and the build proves it"},
	{"storage", "envelope", "the server must be unable to read messages, and the build proves it"},
	{"raftlog", "envelope", "the server must be unable to read messages, and the build proves it"},
	{"cmd/sealmq", "github.com/corazawaf", "processes that hold root keys and identities need no rule engine"},
	{"cmd/sealmq", "github.com/go-webauthn", "processes that hold root keys and identities parse no passkeys"},
	{"cmd/sealmq", "github.com/coreos/go-oidc", "processes that hold root keys and identities parse no tokens"},
	{"storage", "raftlog", "only broker joins storage and the log"},
	{"raftlog", "storage", "only broker joins storage and the log"},
	{"broker/node", "broker/server", "what a node holds does not depend on who asks for it"},
	{"broker/node", "wire", "what a node holds does not depend on who asks for it"},
	{"broker/internal", "broker/node", "a service sees its node through an interface, so its tests need no cluster"},
	{"broker/restore", "broker/node", "a restore writes a data directory, and needs no running node"},
	{"manage/ca", "broker", "the machine with the CA keys runs no node"},
	{"client", "github.com/jackc", "a client carries no database driver"},
	{"client", "broker", "a client carries no server"},
	{"client", "raftlog", "a client carries no server"},
	{"client", "storage", "a client carries no server"},
}

// startsClusters reports whether a package is test equipment that runs whole clusters. It stays beside the client,
// because applications import it from there, or the authors of clients run it from there.
func startsClusters(path string) bool {
	return path == module+"/client/clienttest" || path == module+"/client/conformance"
}

// owners name the only packages that may import a library (or a part of the standard library) directly.
var owners = []struct {
	library string
	owners  []string
}{
	{"github.com/cockroachdb/pebble", []string{"storage", "storage/sealedfs", "storage/diskfs", "test/testkit/crashfs",
		"cmd/internal/command/node", "broker/internal/machinetest"}},
	{"github.com/hashicorp/raft", []string{"raftlog"}},
	// What clients see is built on package node, which has the log. The others know the files of the journal.
	{module + "/raftlog", []string{"raftlog", "broker/node", "broker", "bench", "cmd/internal/clidoc",
		"cmd/internal/command/node", "test/testkit/crashfs",
		"broker/internal/peerrpc", "broker/internal/snapshot", "broker/internal/membership",
		"broker/internal/bodies", "broker/internal/datadir", "broker/internal/disks", "broker/internal/erasure",
		"broker/restore"}},
	{"github.com/hashicorp/go-hclog", []string{"raftlog"}},
	{"crypto/cipher", []string{"envelope", "internal/atrest", "bench", // bench measures what encryption costs
		"web/account", "web/ticket"}},
	{"crypto/hpke", []string{"envelope"}},
	{"crypto/mlkem", []string{"envelope"}},
	{"golang.org/x/crypto/chacha20poly1305", []string{"envelope", "internal/atrest"}},
	{"crypto/tls", []string{"internal/pki", "client", "client/internal/transport", "client/internal/fixture", "broker",
		"client/internal/identity", "broker/server", "manage/ca", "manage/nodes", "manage/renewal", "test/sim/workload",
		"bench", "internal/backup/destination", "sidecar", "sidecar/push",
		"web", "web/issuer", "web/webconfig", "client/conformance/internal/godriver",
		"client/conformance/internal/liar", "test/fixture"}},
	{"crypto/x509", []string{"internal/pki", "internal/signing",
		"client", "client/admin", "client/internal/transport",
		"client/internal/fixture", "client/internal/identity", "broker", "manage/restore",
		"cmd/internal/command/mailbox",
		"internal/backup/destination", "test/sim/workload", "sidecar/push", "bench",
		"web/issuer", "internal/login", "internal/org", "client/conformance/internal/godriver", "test/fixture"}},
	{"github.com/corazawaf", []string{"web/firewall"}},
	{"github.com/go-webauthn", []string{"web/passkey"}},
	{"github.com/coreos/go-oidc", []string{"web/provider"}},
	{"golang.org/x/oauth2", []string{"web/provider"}},
	{"github.com/minio/minio-go", []string{"internal/backup/destination"}},
	// Cobra and pflag: documents, operations and the node configuration do not depend on a command line.
	{"github.com/spf13", append([]string{"cmd/sealmq", "cmd/internal/cli"}, arrows["cmd/sealmq"]...)},
	{"golang.org/x/text/encoding", []string{"internal/sys/textfile"}},
	{"github.com/pelletier/go-toml", []string{"internal/sys/tomlfile", "web/webconfig"}},
	{"filippo.io/age", []string{"internal/backup"}},
	{"github.com/getkin/kin-openapi", []string{"sidecar/route/routetest"}},
}

// impure lists what the machine must not import: otherwise its effects would depend on more than the log.
var impure = []string{"time", "math/rand", "math/rand/v2", "crypto/rand", "net", "os", "log", "log/slog", "runtime"}

// light lists the only modules that a program needs when it imports the client.
var light = []string{
	"golang.org/x/crypto", "golang.org/x/sys", "golang.org/x/text", "github.com/klauspost/compress",
	"github.com/pelletier/go-toml/v2",
}

func TestImportDirection(t *testing.T) {
	all := goList(t, false, module+"/...")
	if len(all) == 0 {
		t.Fatal("go list named no package")
	}
	for path, p := range all {
		name := strings.TrimPrefix(path, module+"/")
		allowed, known := arrows[name]
		hasOnlyTests := len(p.GoFiles) == 0 || strings.HasSuffix(name, "/toolstest")
		if !known && !hasOnlyTests {
			t.Errorf("%s has no import rule: add one here", name)
			continue
		}
		reach := closure(allowed)
		for _, imp := range p.Imports {
			to, inside := strings.CutPrefix(imp, module+"/")
			if inside && !slices.Contains(reach, to) {
				t.Errorf("%s imports %s, which the design's import direction does not allow", name, to)
			}
			for _, o := range owners {
				if within(imp, o.library) && !slices.Contains(o.owners, name) {
					t.Errorf("%s imports %s, which belongs to %s", name, imp, strings.Join(o.owners, ", "))
				}
			}
			if name == "broker/machine" && slices.Contains(impure, imp) {
				t.Errorf("%s imports %s: the machine reads the log and its store only", name, imp)
			}
		}
	}
}

// layers lists the folders from the bottom up, as CONTRIBUTING.md shows them.
var layers = [][]string{
	{"internal/sys"}, {"internal", "wire", "envelope"}, {"storage", "raftlog"}, {"broker"}, {"client"}, {"manage"},
	{"sidecar", "outbox", "web", "bench"}, {"cmd"}, {"test"},
}

func TestImportsPointDown(t *testing.T) {
	layerOf := func(path string) int {
		return slices.IndexFunc(layers, func(folders []string) bool {
			return slices.ContainsFunc(folders, func(folder string) bool { return within(path, module+"/"+folder) })
		})
	}
	for path, p := range goList(t, false, module+"/...") {
		if layerOf(path) < 0 {
			t.Errorf("%s is in no layer", path)
			continue
		}
		for _, imported := range p.Imports {
			if layerOf(imported) > layerOf(path) && !startsClusters(path) {
				t.Errorf("%s imports %s, which is in a higher layer", path, imported)
			}
		}
	}
}

// TestImportNever checks everything that a package imports, directly or not, so that no detour crosses a border.
func TestImportNever(t *testing.T) {
	all := goList(t, true, module+"/...")
	for _, rule := range never {
		for path := range all {
			name, inside := strings.CutPrefix(path, module+"/")
			if !inside || !within(name, rule.from) || startsClusters(path) {
				continue
			}
			for _, to := range reached(all, path) {
				if within(strings.TrimPrefix(to, module+"/"), rule.to) {
					t.Errorf("%s reaches %s: %s", name, strings.TrimPrefix(to, module+"/"), rule.because)
				}
			}
		}
	}
}

// The sidecar and the web server are clients of a cluster. They parse requests from the network and hold identities, so
// they carry no code that they do not need.
func TestServersCarryNoNode(t *testing.T) {
	all := goList(t, true, module+"/...")
	nodeCode := []string{module + "/broker", module + "/storage", module + "/raftlog", "github.com/cockroachdb/pebble",
		"github.com/hashicorp/raft", "github.com/minio/minio-go"}
	reaches := func(name, code string) bool {
		if _, exists := all[module+"/"+name]; !exists {
			t.Fatalf("there is no package %s", name)
		}
		return slices.ContainsFunc(reached(all, module+"/"+name), func(dep string) bool { return within(dep, code) })
	}
	for _, code := range nodeCode {
		if !reaches("cmd/sealmq", code) {
			t.Errorf("a node does not use %s: correct this test's list", code)
		}
		for _, server := range []string{"sidecar", "cmd/sealmq-web"} {
			if reaches(server, code) {
				t.Errorf("%s reaches %s", server, code)
			}
		}
	}
}

// listApplicationPackages returns the packages that applications import in production.
func listApplicationPackages(t *testing.T) (paths []string) {
	for path, p := range goList(t, false, module+"/client/...", module+"/envelope/...", module+"/wire/...") {
		if len(p.GoFiles) > 0 && p.Name != "main" && !strings.Contains(path, "/internal/") && !startsClusters(path) {
			paths = append(paths, path)
		}
	}
	if !slices.Contains(paths, module+"/client") {
		t.Fatalf("the client is not among %q", paths)
	}
	return paths
}

// isLight reports whether a package of the application may bring the package dep with it. What OpenTelemetry needs is
// its own matter, so only the direct imports of this module's packages are judged.
func isLight(root, dep string) bool {
	host, _, _ := strings.Cut(dep, "/")
	if isStandard := !strings.Contains(host, "."); isStandard || within(dep, module) {
		return true
	}
	return slices.ContainsFunc(light, func(l string) bool { return within(dep, l) }) ||
		root == module+"/client/otelsealmq" && within(dep, "go.opentelemetry.io") ||
		root == module+"/client/postgres" && dep == "go.opentelemetry.io/otel/trace"
}

// listOwnPackages returns the packages of this module among roots and all that they import.
func listOwnPackages(all map[string]pkg, roots ...string) (own []string) {
	for _, root := range roots {
		own = append(append(own, root), reached(all, root)...)
	}
	slices.Sort(own)
	return slices.DeleteFunc(slices.Compact(own), func(path string) bool { return !within(path, module) })
}

func TestLightClient(t *testing.T) {
	all := goList(t, true, module+"/...")
	for _, root := range listApplicationPackages(t) {
		for _, path := range listOwnPackages(all, root) {
			for _, dep := range all[path].Imports {
				if !isLight(root, dep) {
					t.Errorf("%s reaches %s through %s, which is not light", root, dep, path)
				}
			}
		}
	}
}

// An application's go mod tidy also downloads what the tests of its imports need.
func TestUsersOfTheClientDownloadNoServer(t *testing.T) {
	all := goList(t, true, module+"/...")
	for _, root := range listApplicationPackages(t) {
		for _, tested := range listOwnPackages(all, root) {
			needed := slices.Concat(all[tested].TestImports, all[tested].XTestImports)
			for _, helper := range listOwnPackages(all, needed...) {
				needed = append(needed, all[helper].Imports...)
			}
			isHeavy := func(dep string) bool { return !isLight(root, dep) && dep != "go.uber.org/goleak" }
			if i := slices.IndexFunc(needed, isHeavy); i >= 0 {
				t.Errorf("the tests of %s need %s, so a user of %s downloads it", tested, needed[i], root)
			}
		}
	}
}

// A directory with a go.mod is left out of the module's zip file.
func TestDataOfReleasesIsNotDownloaded(t *testing.T) {
	for _, dir := range []string{"broker/machine", "test/prove"} {
		if _, err := os.Stat("../../" + dir + "/testdata/released/go.mod"); err != nil {
			t.Error(err)
		}
	}
}

func TestOnlyTracingPackagesLinkOpenTelemetry(t *testing.T) {
	all := goList(t, true, module+"/...")
	isOpenTelemetry := func(dep string) bool { return within(dep, "go.opentelemetry.io") }
	var linking []string
	for path := range all {
		if within(path, module) && slices.ContainsFunc(reached(all, path), isOpenTelemetry) {
			linking = append(linking, path)
		}
	}
	const adapter = module + "/client/otelsealmq"
	want := []string{adapter, module + "/client/postgres", module + "/test/pipeline/goservice"}
	if slices.Sort(linking); !slices.Equal(linking, want) {
		t.Errorf("these packages link OpenTelemetry: %q", linking)
	}
	if slices.Contains(reached(all, adapter), "go.opentelemetry.io/otel/sdk/trace") {
		t.Error("the adapter links the SDK, which is for the program to choose")
	}
}

// within reports whether path is the package or module root, or is below it.
func within(path, root string) bool {
	return path == root || strings.HasPrefix(path, root+"/")
}

// closure returns names and everything that their own arrows allow.
func closure(names []string) []string {
	var out []string
	for todo := slices.Clone(names); len(todo) > 0; todo = todo[1:] {
		if !slices.Contains(out, todo[0]) {
			out = append(out, todo[0])
			todo = append(todo, arrows[todo[0]]...)
		}
	}
	return out
}

// reached returns every package that path imports, directly or not.
func reached(all map[string]pkg, path string) []string {
	seen := map[string]bool{}
	for todo := slices.Clone(all[path].Imports); len(todo) > 0; todo = todo[1:] {
		if !seen[todo[0]] {
			seen[todo[0]] = true
			todo = append(todo, all[todo[0]].Imports...)
		}
	}
	out := make([]string, 0, len(seen))
	for p := range seen {
		out = append(out, p)
	}
	slices.Sort(out)
	return out
}

// A newer library in one module of the workspace would make CI compile SealMQ again, and the benchmarks measure it with
// other libraries than the program has.
func TestWorkspaceKeepsTheVersionsOfLibraries(t *testing.T) {
	workspace, err := filepath.Abs("../../tools/modules.work")
	if err != nil {
		t.Fatal(err)
	}
	listModules := func(workspace string) []string {
		list := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}@{{.Version}}{{end}}", "./cmd/...")
		list.Dir, list.Env, list.Stderr = "../..", append(os.Environ(), "GOWORK="+workspace), os.Stderr
		out, err := list.Output()
		if err != nil {
			t.Fatal(err)
		}
		return slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	}
	own := listModules("off")
	for _, library := range listModules(workspace) {
		if !slices.Contains(own, library) {
			t.Errorf("the workspace selects %s, and go.mod another version", library)
		}
	}
}
