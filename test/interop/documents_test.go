package interop

import (
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// documentedAddress is the sidecar's default address. The tests replace it with that of a sidecar of their own.
const documentedAddress = "127.0.0.1:7480"

// foreignAddress matches other ways in which a document might name a server that the tests have not started.
var foreignAddress = regexp.MustCompile(`:(7480|8000)\b|localhost|amazonaws|https://`)

func readDocument(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, name))
	check(t, err)
	return string(text)
}

// blocks returns the code blocks of a page that are in a language and contain a text.
func blocks(t *testing.T, page, language, text string) (found []string) {
	t.Helper()
	fenced := regexp.MustCompile("(?ms)^```" + language + "\n(.*?)^```")
	for _, m := range fenced.FindAllStringSubmatch(readDocument(t, page), -1) {
		if strings.Contains(m[1], text) {
			found = append(found, m[1])
		}
	}
	return found
}

// block returns the first of the blocks, and requires that there is one.
func block(t *testing.T, page, language, text string) string {
	t.Helper()
	found := blocks(t, page, language, text)
	if len(found) == 0 {
		t.Fatalf("%s has no %s block with %q", page, language, text)
	}
	return found[0]
}

// readSavedFile returns the block that a page tells its reader to save under a name.
func readSavedFile(t *testing.T, page, name string) string {
	t.Helper()
	saved := regexp.MustCompile("(?ms)^Save this as `" + regexp.QuoteMeta(name) + "`.*?^```\\w+\n(.*?)^```")
	match := saved.FindStringSubmatch(readDocument(t, page))
	if match == nil {
		t.Fatalf("%s has no file %s", page, name)
	}
	return match[1]
}

// terminal is where a reader of the documents works: a directory and some variables.
type terminal struct {
	dir string
	env []string
	url string // of the reader's sidecar
}

func newTerminal(t *testing.T) *terminal {
	dir := t.TempDir()
	check(t, os.Symlink(filepath.Join(repository, "client"), filepath.Join(dir, "client")))
	modules := filepath.Join(repository, "test/interop/node/node_modules")
	check(t, os.Symlink(modules, filepath.Join(dir, "node_modules")))
	return &terminal{dir: dir, env: []string{"HOME=" + dir}}
}

var interpreters = map[string][]string{
	"sh": {"sh", "-euc"}, "python": {"python3", "-c"}, "js": {"node", "--input-type=module", "--eval"},
}

// start runs code from a document, with the address of the terminal's sidecar.
func (term *terminal) start(t *testing.T, language, code string) *process {
	t.Helper()
	if foreign := foreignAddress.FindString(strings.ReplaceAll(code, documentedAddress, "")); foreign != "" {
		t.Fatalf("this code is not run, because %q is not a server of the test:\n%s", foreign, code)
	}
	if strings.Contains(code, documentedAddress) && term.url == "" {
		t.Fatalf("this code needs a sidecar:\n%s", code)
	}
	code = strings.ReplaceAll(code, documentedAddress, strings.TrimPrefix(term.url, "http://"))
	cmd := command(term.env, append(interpreters[language], code)...)
	cmd.Dir = term.dir
	return start(t, cmd)
}

// prints runs code, which must succeed and print the texts.
func (term *terminal) prints(t *testing.T, language, code string, texts ...string) {
	t.Helper()
	printed := term.start(t, language, code).wait(t)
	for _, text := range texts {
		if !strings.Contains(printed, text) {
			t.Errorf("this code did not print %q:\n%s\nIt printed:\n%s", text, code, printed)
		}
	}
}

// startSidecar runs a command that starts a sidecar, on a free port instead of the default.
func (term *terminal) startSidecar(t *testing.T, commandLine string) {
	t.Helper()
	commandLine, _, _ = strings.Cut(commandLine, "#")
	term.url = term.start(t, "sh", strings.TrimSpace(commandLine)+" --listen 127.0.0.1:0").await(t, sidecarURL)
}

// TestFirstMessage runs what "sealmq dev --sidecar" prints.
func TestFirstMessage(t *testing.T) {
	t.Parallel()
	term := newTerminal(t)
	dev := term.start(t, "sh", "sealmq dev --sidecar --nodes 1 --port 0 -o json")
	var printed struct {
		Sidecar struct {
			URL         string
			Curl, Boto3 []string
		}
	}
	check(t, json.Unmarshal([]byte(dev.await(t, `(?m)^\{.*\}$`)), &printed))
	s := printed.Sidecar
	term.url = s.URL
	const hello = `"aGVsbG8="`

	term.prints(t, "sh", strings.Join(s.Curl, "\n"), hello)
	term.prints(t, "python", strings.Join(s.Boto3, "\n"), "hello\n")
}

// TestGuides follows the guides in which shop sends to billing.
func TestGuides(t *testing.T) {
	t.Parallel()
	term := newTerminal(t)
	term.env = append(term.env, "SEALMQ_CONTEXT="+shared.ContextFile())

	followMigration(t, *term)

	term.prints(t, "sh", "sealmq service add billing --owns 'billing.>' --out billing.creds")
	const webhooks = "docs/guides/webhooks.md"
	create, push, _ := strings.Cut(block(t, webhooks, "sh", ":8000/"), "\n")
	term.prints(t, "sh", create)
	term.prints(t, "sh", "sealmq grant add shop send billing.orders")
	term.prints(t, "sh", "sealmq --context shop.creds send billing.orders 'order 17'")
	// The webhook starts first, to find a free port. It needs the secret, which the sidecar would otherwise create.
	secret := "whsec_" + (rand.Text() + rand.Text())[:32]
	check(t, os.WriteFile(filepath.Join(term.dir, "hook.secret"), []byte(secret+"\n"), 0o600))
	const listen = `listen(8000, "127.0.0.1")`
	hook := term.start(t, "js", strings.Replace(block(t, webhooks, "js", listen), listen,
		`listen(0, "127.0.0.1", function () { console.log("port", this.address().port) })`, 1))
	port := hook.await(t, `port (\d+)\D`)
	term.startSidecar(t, strings.Replace(push, "8000", port, 1))
	hook.await(t, "shop order 17")
	drained(t, "billing.orders")
}
