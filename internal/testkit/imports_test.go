package testkit

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/sealmq/sealmq"

// pkg is what `go list -json` prints about a package, without its test files.
type pkg struct {
	ImportPath string
	Imports    []string
	Standard   bool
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
	args := []string{"list", "-json=ImportPath,Imports,Standard"}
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
	"cmd/sealmq": {"cmd/internal/command/access", "cmd/internal/command/backup", "cmd/internal/command/bench",
		"cmd/internal/command/cluster", "cmd/internal/command/dev", "cmd/internal/command/mailbox",
		"cmd/internal/command/message", "cmd/internal/command/node", "cmd/internal/command/sidecar",
		"cmd/internal/command/console"},
	"cmd/internal/command/console": {"cmd/internal/cli", "cmd/internal/console"},
	"cmd/internal/console": {"cmd/internal/page", "cmd/internal/report",
		"internal/ingress"},
	"cmd/internal/command/access":  {"cmd/internal/cli", "internal/rekey"},
	"cmd/internal/command/backup":  {"cmd/internal/cli", "internal/undo"},
	"cmd/internal/command/bench":   {"cmd/internal/command/node", "cmd/internal/command/sidecar"},
	"cmd/internal/command/cluster": {"cmd/internal/cli", "cmd/internal/report"},
	"cmd/internal/command/dev":     {"cmd/internal/command/node", "cmd/internal/sidecar"},
	"cmd/internal/command/mailbox": {"cmd/internal/cli"},
	"cmd/internal/command/message": {"cmd/internal/cli"},
	"cmd/internal/command/node":    {"cmd/internal/cli"},
	"cmd/internal/command/sidecar": {"cmd/internal/cli", "cmd/internal/sidecar"},
	"cmd/internal/clitest":         {}, // only tests import it
	"cmd/internal/cli":             {"cmd/internal/cliops", "cmd/internal/clidoc"},
	"cmd/internal/cliops":          {"cmd/internal/ops", "cmd/internal/nodeconfig", "cmd/internal/provision"},
	"cmd/internal/clidoc":          {"cmd/internal/api", "bench"},
	"cmd/internal/provision":       {"cmd/internal/api", "cmd/internal/web/login", "internal/renewal"},
	"cmd/internal/report":          {"cmd/internal/ops"},
	"cmd/internal/ops":             {"cmd/internal/api", "cmd/internal/parse"},
	"cmd/internal/nodeconfig":      {"cmd/internal/api", "cmd/internal/parse", "broker"},
	"cmd/internal/api": {"cmd/internal/fail", "internal/doctor", "internal/metadata",
		"internal/backup/position"},
	"cmd/internal/parse": {"cmd/internal/fail"},
	"cmd/internal/fail":  {"client", "internal/nodeerr", "internal/caerr"},

	"cmd/internal/sidecar": {"cmd/internal/sidecar/rest", "cmd/internal/sidecar/sqs", "cmd/internal/sidecar/push",
		"cmd/internal/sidecar/backend", "cmd/internal/sidecar/token", "cmd/internal/route", "internal/throttle",
		"internal/ingress"},

	"cmd/internal/sidecar/sqs": {"cmd/internal/sidecar/backend", "cmd/internal/sidecar/token",
		"cmd/internal/sidecar/sqs/sigv4", "internal/throttle"},
	"cmd/internal/sidecar/sqs/sigv4": {},

	"cmd/internal/sidecar/backend": {"internal/rekey"},
	"cmd/internal/sidecar/push": {"cmd/internal/sidecar/backend", "cmd/internal/api", "cmd/internal/parse",
		"internal/atrest", "internal/throttle"},
	"cmd/internal/sidecar/token": {"internal/durable"},

	"cmd/internal/sidecar/rest": {"cmd/internal/route", "cmd/internal/sidecar/backend", "cmd/internal/sidecar/token",
		"cmd/internal/ops"},
	"cmd/internal/sidecar/sidecartest": {"cmd/internal/sidecar", "client/clienttest", // only tests import it
		"cmd/internal/route/routetest"},

	"cmd/internal/firewall": {"internal/ingress", "internal/throttle"},

	"cmd/sealmq-web":   {"cmd/internal/web"},
	"cmd/internal/web": {"cmd/internal/web/signin"},
	"cmd/internal/web/signin": {"cmd/internal/console", "cmd/internal/page", "cmd/internal/firewall",
		"cmd/internal/web/issuer", "cmd/internal/web/passkey", "cmd/internal/web/password", "cmd/internal/web/provider",
		"cmd/internal/web/session", "cmd/internal/web/ticket"},
	"cmd/internal/web/session":  {"cmd/internal/web/account", "cmd/internal/web/login"},
	"cmd/internal/web/passkey":  {"cmd/internal/web/account"},
	"cmd/internal/web/provider": {"cmd/internal/web/account"},
	"cmd/internal/web/account":  {"client", "internal/pki"},
	"cmd/internal/web/issuer":   {"client", "internal/pki", "cmd/internal/web/login"},
	"cmd/internal/web/login":    {},
	"cmd/internal/web/password": {},
	"cmd/internal/web/ticket":   {},

	"internal/renewal": {"client", "internal/local"},
	"internal/rekey":   {"client"},

	"bench": {"client", "internal/local", "internal/process"},
	"internal/local": {"broker", "internal/pki", "envelope",
		"internal/caerr"},
	"broker":        {"broker/server", "broker/node", "internal/network", "internal/ingress"},
	"broker/server": {"broker/node", "internal/org", "internal/metadata", "internal/pki", "internal/ingress"},
	"broker/layout": {"storage", "internal/human"},
	"broker/node": {"broker/machine", "broker/layout", "raftlog", "internal/backup", "internal/throttle",
		"internal/filelock", "internal/rig", "broker/internal/backups"},
	"broker/machine": {"storage", "internal/audit", "internal/lineage", "internal/idmap", "internal/schema"},
	"raftlog": {"raftlog/journal", "internal/codec", "internal/throttle", "internal/share", "internal/beat",
		"internal/nodeerr"},
	"raftlog/journal":  {"internal/atrest", "internal/codec"},
	"storage":          {"storage/sealedfs", "storage/diskfs", "internal/codec"},
	"storage/diskfs":   {"internal/files"},
	"storage/sealedfs": {"internal/atrest"},

	"storage/sealedfs/metamorphictest": {"storage/sealedfs"}, // tests only: Pebble's own test runner on our files
	"client": {"client/admin", "client/internal/keystore", "client/internal/pinstore", "internal/idmap",
		"internal/export"},
	"client/admin": {"client/internal/transport", "internal/audit"},
	"client/internal/transport": {"client/internal/store", "internal/network", "internal/rig", "internal/org",
		"internal/bom"},
	"client/internal/pinstore": {"client/internal/store", "client/internal/minitoml", "envelope", "internal/org"},
	"client/internal/keystore": {"client/internal/store", "envelope"},
	"client/internal/store": {"client/internal/errs", "client/internal/pace", "internal/durable",
		"internal/filelock"},
	"client/internal/errs":     {"wire"},
	"client/internal/pace":     {},
	"client/internal/minitoml": {},
	"client/internal/fixture":  {"client/internal/store"}, // only tests import it

	"client/clienttest": {"test/harness"},
	"test/harness":      {"internal/renewal"},
	"envelope":          {"internal/lineage", "internal/schema"},
	"internal/org":      {"wire"},
	"internal/lineage":  {"internal/codec"},
	"wire":              {"internal/codec", "internal/schema"},
	"internal/atrest":   {"internal/codec", "internal/durable"},
	"internal/pki":      {"internal/durable", "internal/bom"},
	"internal/bom":      {},
	"internal/audit":    {"internal/codec"},
	"internal/nodeerr":  {},
	"internal/caerr":    {"wire", "internal/pki"},
	"internal/codec":    {},
	"internal/durable":  {"internal/files"},
	"internal/filelock": {"internal/files"},
	"internal/files":    {},
	"internal/process":  {},
	"internal/throttle": {},
	"internal/idmap":    {"internal/prefetch"},
	"internal/prefetch": {},
	"internal/beat":     {},
	"internal/rig":      {},
	"internal/metadata": {},
	"internal/share":    {},
	"internal/ingress":  {"internal/share"},
	"internal/network":  {},
	"internal/testkit":  {"raftlog/journal", "storage/diskfs", "internal/sim/simdisk"},

	"internal/testkit/released": {},

	"internal/prove": {}, // tests only: they take a real cluster apart

	"internal/backup": {"internal/backup/destination", "internal/atrest", "internal/process",
		"internal/backup/position"},
	"internal/backup/position":    {},
	"internal/backup/destination": {"internal/network", "internal/durable"},

	"broker/internal/background": {"internal/beat"},
	"broker/internal/peerrpc":    {"broker/machine", "broker/layout", "raftlog", "internal/backup"},
	"broker/internal/snapshot":   {"broker/internal/peerrpc", "broker/internal/background"},
	"broker/internal/membership": {"broker/internal/snapshot"},
	"broker/internal/backups":    {"broker/internal/membership"},

	"broker/clustertest": {}, // tests only: whole clusters in one process

	"internal/sim/exact":   {"internal/sim/overlay"},
	"internal/sim/planted": {"internal/sim/overlay"},
	"internal/sim/overlay": {},

	"internal/sim/bubble": {"envelope"},
	"internal/sim/simnet": {"internal/sim/bubble", "internal/network"},

	"wire/internal/codecgen": {},

	"internal/sim/simdisk": {"internal/files"},

	"internal/sim": {"internal/sim/workload", "internal/sim/months"},
	"internal/sim/world": {
		"test/harness", "internal/rekey", "internal/sim/simdisk", "internal/sim/simnet",
	},

	"internal/sim/lifetimes": {}, // like the model
	"internal/sim/months":    {"internal/sim/lifetimes", "internal/sim/world", "internal/renewal"},

	"internal/sim/model": {}, // it must not share a mistake with the product
	"internal/sim/workload": {"internal/sim/model", "internal/sim/world", "internal/rekey", "internal/renewal",
		"internal/undo"},

	"internal/export": {"wire", "envelope"},
	"internal/undo":   {"broker/server", "internal/export"},

	"internal/doctor": {"client", "internal/pki", "internal/process", "internal/human"},
	"internal/human":  {},
	"internal/schema": {},

	"client/conformance": {"client/conformance/internal/godriver", "client/conformance/internal/httpdriver",
		"client/conformance/internal/liar", "client/conformance/internal/witness"},

	"client/conformance/internal/godriver":   {"client/conformance/internal/protocol", "client"},
	"client/conformance/internal/httpdriver": {"client/conformance/internal/protocol"},
	"client/conformance/internal/protocol":   {},
	"client/conformance/internal/fields":     {"wire"},
	"client/conformance/internal/liar":       {"client/conformance/internal/fields", "internal/pki"},
	"client/conformance/internal/witness":    {"client/internal/keystore"},
	"internal/sim/plantedlies":               {"internal/sim/overlay"},

	"client/examples/exchange": {"client"},
	"client/examples/inbox":    {"client"},
	"client/examples/jobqueue": {"client"},
	"client/examples/orders":   {"client"},
	"client/examples/webhook":  {"client"},

	"internal/backup/destination/s3test": {}, // only tests import it

	"cmd/internal/page":            {},
	"cmd/internal/route":           {},
	"cmd/internal/route/routetest": {}, // only tests import it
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
	{"client", "broker", "a client carries no server"},
	{"client", "raftlog", "a client carries no server"},
	{"client", "storage", "a client carries no server"},
}

// owners name the only packages that may import a library (or a part of the standard library) directly.
var owners = []struct {
	library string
	owners  []string
}{
	{"github.com/cockroachdb/pebble", []string{"storage", "storage/sealedfs", "storage/diskfs", "internal/testkit",
		"cmd/internal/command/node"}},
	{"github.com/hashicorp/raft", []string{"raftlog"}},
	// What clients see is built on package node, which has the log. The others know the files of the journal.
	{module + "/raftlog", []string{"raftlog", "broker/node", "broker", "bench", "cmd/internal/clidoc",
		"cmd/internal/command/node", "internal/testkit",
		"broker/internal/peerrpc", "broker/internal/snapshot", "broker/internal/membership"}},
	{"github.com/hashicorp/go-hclog", []string{"raftlog"}},
	{"crypto/cipher", []string{"envelope", "internal/atrest", "bench", // bench measures what encryption costs
		"cmd/internal/web/account", "cmd/internal/web/ticket"}},
	{"crypto/hpke", []string{"envelope"}},
	{"crypto/mlkem", []string{"envelope"}},
	{"golang.org/x/crypto/chacha20poly1305", []string{"envelope", "internal/atrest"}},
	{"crypto/tls", []string{"internal/pki", "client", "client/internal/transport", "client/internal/fixture", "broker",
		"broker/server", "internal/local", "internal/renewal", "internal/sim/workload",
		"bench", "internal/backup/destination", "cmd/internal/sidecar", "cmd/internal/sidecar/push",
		"cmd/internal/web", "cmd/internal/web/issuer", "client/conformance/internal/godriver",
		"client/conformance/internal/liar"}},
	{"crypto/x509", []string{"internal/pki", "client", "client/admin", "client/internal/transport",
		"client/internal/fixture", "broker", "cmd/internal/command/backup", "cmd/internal/command/mailbox",
		"internal/backup/destination", "internal/sim/workload", "cmd/internal/sidecar/push", "bench",
		"cmd/internal/web/issuer", "cmd/internal/web/login", "internal/org", "client/conformance/internal/godriver"}},
	{"github.com/corazawaf", []string{"cmd/internal/firewall"}},
	{"github.com/go-webauthn", []string{"cmd/internal/web/passkey"}},
	{"github.com/coreos/go-oidc", []string{"cmd/internal/web/provider"}},
	{"golang.org/x/oauth2", []string{"cmd/internal/web/provider"}},
	{"github.com/minio/minio-go", []string{"internal/backup/destination"}},
	// Cobra and pflag: documents, operations and the node configuration do not depend on a command line.
	{"github.com/spf13", append([]string{"cmd/sealmq", "cmd/internal/cli"}, arrows["cmd/sealmq"]...)},
	{"filippo.io/age", []string{"internal/backup"}},
	{"github.com/getkin/kin-openapi", []string{"cmd/internal/route/routetest"}},
}

// impure lists what the machine must not import: otherwise its effects would depend on more than the log.
var impure = []string{"time", "math/rand", "math/rand/v2", "crypto/rand", "net", "os", "log", "log/slog", "runtime"}

// light lists the only modules that a program needs when it imports the client.
var light = []string{"golang.org/x/crypto", "golang.org/x/sys", "github.com/klauspost/compress"}

func TestImportDirection(t *testing.T) {
	all := goList(t, false, module+"/...")
	if len(all) == 0 {
		t.Fatal("go list named no package")
	}
	for path, p := range all {
		name := strings.TrimPrefix(path, module+"/")
		allowed, known := arrows[name]
		if !known && !strings.HasSuffix(name, "/toolstest") { // these have only tests, and may import nothing else
			t.Errorf("%s has no import rule: add one here and to docs/internals/architecture.md", name)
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

// TestImportNever checks everything that a package imports, directly or not, so that no detour crosses a border.
func TestImportNever(t *testing.T) {
	all := goList(t, true, module+"/...")
	for _, rule := range never {
		for path := range all {
			name, inside := strings.CutPrefix(path, module+"/")
			if !inside || !within(name, rule.from) || name == "client/clienttest" {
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
		for _, server := range []string{"cmd/internal/sidecar", "cmd/sealmq-web"} {
			if reaches(server, code) {
				t.Errorf("%s reaches %s", server, code)
			}
		}
	}
}

func TestLightClient(t *testing.T) {
	all := goList(t, true, module+"/...")
	for _, root := range []string{"client", "wire", "envelope"} {
		path := module + "/" + root
		if _, exists := all[path]; !exists {
			continue
		}
		for _, dep := range reached(all, path) {
			if all[dep].Standard || dep == "C" || within(dep, module) || strings.HasPrefix(dep, "vendor/") {
				continue
			}
			if !slices.ContainsFunc(light, func(l string) bool { return within(dep, l) }) {
				t.Errorf("%s reaches %s, which is not light", root, dep)
			}
		}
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
