package repo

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
	GoFiles    []string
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
	args := []string{"list", "-json=ImportPath,Imports,GoFiles,Standard"}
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
		"cmd/internal/command/console", "cmd/internal/command/kubernetes"},
	"cmd/internal/command/console": {"cmd/internal/cli", "web/console"},
	"web/console": {"web/page", "manage/report",
		"internal/sys/ingress"},
	"cmd/internal/command/access":  {"cmd/internal/cli", "manage/service", "manage/access"},
	"cmd/internal/command/backup":  {"cmd/internal/cli", "manage/undo", "web/account"},
	"cmd/internal/command/bench":   {"cmd/internal/command/node", "cmd/internal/command/sidecar"},
	"cmd/internal/command/cluster": {"cmd/internal/cli", "manage/report"},
	"cmd/internal/command/dev":     {"cmd/internal/command/node", "sidecar"},
	"cmd/internal/command/mailbox": {"cmd/internal/cli"},
	"cmd/internal/command/message": {"cmd/internal/cli", "cmd/internal/program"},
	"cmd/internal/command/node":    {"cmd/internal/cli"},
	"cmd/internal/command/sidecar": {"cmd/internal/cli", "cmd/internal/program", "sidecar"},
	"cmd/internal/program":         {"manage/fail"},
	"cmd/internal/clitest":         {}, // only tests import it
	"cmd/internal/install":         {"cmd/internal/nodeconfig", "manage/provision"},
	"cmd/internal/cliops":          {"manage/ops", "cmd/internal/nodeconfig", "manage/provision"},
	"cmd/internal/clidoc":          {"manage/api", "bench"},
	"manage/provision":             {"manage/api", "internal/login", "manage/renewal"},
	"manage/report":                {"manage/ops"},
	"manage/ops":                   {"manage/api", "manage/parse", "internal/sys/sink"},
	"cmd/internal/nodeconfig":      {"manage/api", "manage/parse", "broker"},
	"manage/api": {"manage/fail", "manage/doctor", "internal/metadata",
		"internal/backup/position"},
	"manage/parse": {"manage/fail"},
	"manage/fail":  {"client", "internal/nodeerr", "internal/caerr"},

	"sidecar": {"sidecar/rest", "sidecar/sqs", "sidecar/push",
		"sidecar/backend", "sidecar/token", "sidecar/route", "internal/sys/throttle",
		"internal/sys/ingress"},

	"sidecar/sqs": {"sidecar/backend", "sidecar/token",
		"sidecar/sqs/sigv4", "internal/sys/throttle"},
	"sidecar/sqs/sigv4": {},

	"sidecar/backend": {"client"},
	"sidecar/push": {"sidecar/backend", "manage/api", "manage/parse",
		"internal/atrest", "internal/sys/throttle"},
	"sidecar/token": {"internal/sys/durable"},

	"sidecar/rest": {"sidecar/route", "sidecar/backend", "sidecar/token",
		"manage/ops"},
	"sidecar/sidecartest": {"sidecar", "client/clienttest", // only tests import it
		"sidecar/route/routetest"},

	"internal/sys/sink": {"internal/sys/durable"},

	"cmd/internal/cli": {"cmd/internal/cliops", "cmd/internal/clidoc", "cmd/internal/install", "cmd/internal/kubectl"},

	"cmd/internal/command/kubernetes": {"cmd/internal/cli", "manage/kube"},
	"cmd/internal/kubectl":            {"manage/fail", "manage/local"},
	"test/testkit/clockbuild":         {}, // only tests import it

	"web/firewall": {"internal/sys/ingress", "internal/sys/throttle"},

	"cmd/sealmq-web": {"web"},
	"web":            {"web/signin"},
	"web/signin": {"web/console", "web/page", "web/firewall",
		"web/issuer", "web/passkey", "web/password", "web/provider",
		"web/session", "web/ticket"},
	"web/session":    {"web/account", "internal/login"},
	"web/passkey":    {"web/account"},
	"web/provider":   {"web/account"},
	"web/account":    {"client", "internal/pki"},
	"web/issuer":     {"client", "internal/pki", "internal/login"},
	"internal/login": {},
	"web/password":   {},
	"web/ticket":     {},

	"manage/renewal": {"client", "manage/local"},
	"manage/rekey":   {"client"},
	"manage/service": {"manage/provision", "manage/ops", "manage/rekey", "manage/kube"},
	"manage/access":  {"manage/ops", "manage/renewal"},
	"manage/kube":    {},

	"internal/credentials": {"internal/codec", "internal/sys/durable"},

	"bench": {"client", "manage/local", "internal/sys/process"},
	"manage/local": {"broker", "internal/pki", "envelope", "internal/credentials",
		"internal/caerr"},
	"broker": {"broker/server", "broker/node", "internal/sys/network", "internal/sys/ingress",
		"broker/internal/history"},
	"broker/server": {"broker/node", "internal/org", "internal/metadata", "internal/pki", "internal/sys/ingress",
		"internal/advice"},
	"broker/layout": {"storage", "internal/human"},
	"broker/node": {"broker/machine", "broker/layout", "raftlog", "internal/backup", "internal/sys/throttle",
		"internal/sys/filelock", "internal/rig", "broker/internal/backups"},
	"broker/machine": {"storage", "internal/audit", "internal/lineage", "internal/sys/idmap", "internal/schema"},
	"raftlog": {"raftlog/journal", "internal/codec", "internal/sys/throttle", "internal/sys/share", "internal/sys/beat",
		"internal/nodeerr"},
	"raftlog/journal":  {"internal/atrest", "internal/codec"},
	"storage":          {"storage/sealedfs", "storage/diskfs", "internal/codec", "internal/backup/exactness"},
	"storage/diskfs":   {"internal/sys/files"},
	"storage/sealedfs": {"internal/atrest"},

	"storage/sealedfs/metamorphictest": {"storage/sealedfs"}, // tests only: Pebble's own test runner on our files
	"client": {"client/admin", "client/internal/mailboxkeys", "client/internal/pinstore", "internal/sys/idmap",
		"internal/release", "internal/export", "internal/tracecontext", "client/internal/names",
		"internal/sys/throttle"},
	"client/internal/mailboxkeys": {"client/internal/keystore", "client/internal/pinstore", "client/internal/transport",
		"client/internal/settinglist"},
	"client/internal/settinglist": {"client/internal/errs"},
	"client/admin":                {"client/internal/transport", "internal/audit", "internal/backup/exactness"},
	"client/internal/transport": {"client/internal/store", "internal/sys/network", "internal/rig", "internal/org",
		"internal/bom"},
	"client/internal/names": {"client/internal/pinstore"},
	"client/internal/pinstore": {"client/internal/store", "client/internal/minitoml", "envelope", "internal/org",
		"internal/credentials"},
	"client/internal/keystore": {"client/internal/store", "envelope"},
	"client/internal/store": {"client/internal/errs", "client/internal/pace", "internal/sys/durable",
		"internal/sys/filelock"},
	"client/internal/errs":     {"internal/advice"},
	"client/internal/pace":     {},
	"client/internal/minitoml": {},
	"client/internal/fixture":  {"client/internal/store"}, // only tests import it

	"client/otelsealmq":     {"client"},
	"internal/tracecontext": {"envelope"},

	"client/handlertest":    {"client"},
	"client/clienttest":     {"test/harness", "client/handlertest"},
	"test/harness":          {"manage/renewal"},
	"envelope":              {"internal/lineage", "internal/schema"},
	"internal/org":          {"wire"},
	"internal/lineage":      {"internal/codec"},
	"wire":                  {"internal/codec", "internal/schema"},
	"internal/atrest":       {"internal/codec", "internal/sys/durable"},
	"internal/pki":          {"internal/sys/durable", "internal/bom"},
	"internal/bom":          {},
	"internal/advice":       {"wire"},
	"internal/audit":        {"internal/codec"},
	"internal/nodeerr":      {},
	"internal/caerr":        {"wire", "internal/pki"},
	"internal/codec":        {},
	"internal/sys/durable":  {"internal/sys/files"},
	"internal/sys/filelock": {"internal/sys/files"},
	"internal/sys/files":    {},
	"internal/sys/process":  {},
	"internal/sys/throttle": {},
	"internal/sys/idmap":    {"internal/sys/prefetch"},
	"internal/sys/prefetch": {},
	"internal/sys/beat":     {},
	"internal/rig":          {},
	"internal/metadata":     {},
	"internal/sys/share":    {},
	"internal/sys/ingress":  {"internal/sys/share"},
	"internal/sys/network":  {},
	"test/testkit":          {"raftlog/journal", "storage/diskfs", "test/sim/simdisk"},

	"test/testkit/released": {},

	"test/repo":  {}, // tests only
	"test/prove": {}, // tests only: they take a real cluster apart

	"internal/backup": {"internal/backup/destination", "internal/atrest", "internal/sys/process",
		"internal/backup/position", "internal/backup/exactness"},
	"internal/backup/exactness":   {},
	"internal/backup/position":    {},
	"internal/backup/destination": {"internal/sys/network", "internal/sys/durable"},

	"broker/internal/background": {"internal/sys/beat"},
	"broker/internal/peerrpc":    {"broker/machine", "broker/layout", "raftlog", "internal/backup"},
	"broker/internal/snapshot":   {"broker/internal/peerrpc", "broker/internal/background"},
	"broker/internal/membership": {"broker/internal/snapshot"},
	"broker/internal/history":    {"broker/internal/background", "broker/machine", "wire"},
	"broker/internal/backups":    {"broker/internal/membership"},

	"test/fixture": {"test/harness", "manage/rekey", "manage/ops", "test/sim/simdisk", "test/sim/simnet"},

	"test/sim/exact":   {"test/sim/overlay"},
	"test/sim/planted": {"test/sim/overlay"},
	"test/sim/overlay": {},

	"test/sim/bubble": {"envelope"},
	"test/sim/simnet": {"test/sim/bubble", "internal/sys/network"},

	"wire/internal/codecgen": {},

	"test/sim/simdisk": {"internal/sys/files"},

	"test/sim": {"test/sim/workload", "test/sim/months"},
	"test/sim/world": {
		"test/harness", "manage/rekey", "test/sim/simdisk", "test/sim/simnet",
	},

	"test/sim/lifetimes":    {}, // like the model
	"test/testkit/doctable": {},

	"test/sim/checkup": {"manage/ops"},
	"test/sim/months": {"test/sim/lifetimes", "test/sim/checkup", "test/sim/world", "manage/renewal",
		"manage/service"},

	"test/sim/model": {}, // it must not share a mistake with the product
	"test/sim/workload": {"test/sim/model", "test/sim/world", "manage/rekey", "manage/renewal",
		"manage/undo"},

	"internal/export": {"wire", "envelope"},
	"manage/undo":     {"broker/server", "internal/export"},

	"manage/doctor":   {"client", "internal/pki", "internal/sys/process", "internal/human", "internal/sys/ingress"},
	"internal/human":  {},
	"internal/schema": {},

	"internal/release": {},

	"client/conformance": {"client/conformance/internal/godriver", "client/conformance/internal/httpdriver",
		"client/conformance/internal/liar", "client/conformance/internal/witness", "test/harness"},

	"client/conformance/internal/godriver":   {"client/conformance/internal/protocol", "client"},
	"client/conformance/internal/httpdriver": {"client/conformance/internal/protocol"},
	"client/conformance/internal/protocol":   {},
	"client/conformance/internal/fields":     {"wire"},
	"client/conformance/internal/liar":       {"client/conformance/internal/fields", "internal/pki"},
	"client/conformance/internal/witness":    {"client/internal/keystore"},
	"test/sim/plantedlies":                   {"test/sim/overlay"},

	"client/examples/exchange": {"client"},
	"client/examples/inbox":    {"client"},
	"client/examples/jobqueue": {"client"},
	"client/examples/orders":   {"client"},
	"client/examples/webhook":  {"client"},

	"internal/backup/destination/s3test": {}, // only tests import it

	"web/page":                {},
	"sidecar/route":           {},
	"sidecar/route/routetest": {}, // only tests import it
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
	{"github.com/cockroachdb/pebble", []string{"storage", "storage/sealedfs", "storage/diskfs", "test/testkit",
		"cmd/internal/command/node"}},
	{"github.com/hashicorp/raft", []string{"raftlog"}},
	// What clients see is built on package node, which has the log. The others know the files of the journal.
	{module + "/raftlog", []string{"raftlog", "broker/node", "broker", "bench", "cmd/internal/clidoc",
		"cmd/internal/command/node", "test/testkit",
		"broker/internal/peerrpc", "broker/internal/snapshot", "broker/internal/membership"}},
	{"github.com/hashicorp/go-hclog", []string{"raftlog"}},
	{"crypto/cipher", []string{"envelope", "internal/atrest", "bench", // bench measures what encryption costs
		"web/account", "web/ticket"}},
	{"crypto/hpke", []string{"envelope"}},
	{"crypto/mlkem", []string{"envelope"}},
	{"golang.org/x/crypto/chacha20poly1305", []string{"envelope", "internal/atrest"}},
	{"crypto/tls", []string{"internal/pki", "client", "client/internal/transport", "client/internal/fixture", "broker",
		"broker/server", "manage/local", "manage/renewal", "test/sim/workload",
		"bench", "internal/backup/destination", "sidecar", "sidecar/push",
		"web", "web/issuer", "client/conformance/internal/godriver",
		"client/conformance/internal/liar", "test/fixture"}},
	{"crypto/x509", []string{"internal/pki", "client", "client/admin", "client/internal/transport",
		"client/internal/fixture", "broker", "cmd/internal/command/backup", "cmd/internal/command/mailbox",
		"internal/backup/destination", "test/sim/workload", "sidecar/push", "bench",
		"web/issuer", "internal/login", "internal/org", "client/conformance/internal/godriver", "test/fixture"}},
	{"github.com/corazawaf", []string{"web/firewall"}},
	{"github.com/go-webauthn", []string{"web/passkey"}},
	{"github.com/coreos/go-oidc", []string{"web/provider"}},
	{"golang.org/x/oauth2", []string{"web/provider"}},
	{"github.com/minio/minio-go", []string{"internal/backup/destination"}},
	// Cobra and pflag: documents, operations and the node configuration do not depend on a command line.
	{"github.com/spf13", append([]string{"cmd/sealmq", "cmd/internal/cli"}, arrows["cmd/sealmq"]...)},
	{"filippo.io/age", []string{"internal/backup"}},
	{"github.com/getkin/kin-openapi", []string{"sidecar/route/routetest"}},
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
	{"sidecar", "web", "bench"}, {"cmd"}, {"test"},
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

func TestOnlyItsAdapterLinksOpenTelemetry(t *testing.T) {
	all := goList(t, true, module+"/...")
	isOpenTelemetry := func(dep string) bool { return within(dep, "go.opentelemetry.io") }
	var linking []string
	for path := range all {
		if within(path, module) && slices.ContainsFunc(reached(all, path), isOpenTelemetry) {
			linking = append(linking, path)
		}
	}
	const adapter = module + "/client/otelsealmq"
	if !slices.Equal(linking, []string{adapter}) {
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
