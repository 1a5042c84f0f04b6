package prove

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/test/harness"
)

// Each release has a directory in testdata/released, which is named after its commit. It holds clusters that the
// release has left, and what the release's commands answered about each of them.
const (
	releasedData = "testdata/released"
	clusterFile  = "cluster.tar.gz"
	answersFile  = "answers.txt"
	// treeName stands for the directory of the cluster in commands and answers.
	treeName = "$TREE"
	// passphraseFile is in that directory if an identity has a passphrase.
	passphraseFile = "pass"
	// signerFile is the signing program in that directory, if the cluster has external keys.
	signerFile = "hsm/sign"
	// restoredBundle is in that directory if the node has yet to be installed from a bundle with restored data.
	restoredBundle = "restored.bundle"
)

var allData = flag.Bool("all-data", false,
	`open every stored cluster, before and after "upgrade finish", and not only those of answerFiles`)

// finishedInSample is the cluster with the limits and the retry orders of level 7, to which level 8 matters.
const finishedInSample = "external-" + answersFile

// The present build opens what a release has left on disk, with the clock at the same day, and commands give the same
// answers: every message comes with its body, number and sender, and grants, keys, leases and ids of sends are known.
// That holds at the level at which the cluster starts, and also after "upgrade finish" if that raises it.
// Before the commands, a cluster that did not enforce signed names is migrated, and all mail is opened without pins.
func TestReleasedData(t *testing.T) {
	binary := buildWithClock(t, "../..", webProgram)
	for _, answers := range answerFiles(t) {
		t.Run(strings.TrimPrefix(filepath.ToSlash(answers), releasedData+"/"), func(t *testing.T) {
			day, released := parseAnswers(t, string(read(answers)))
			var commands []string
			for _, a := range released {
				commands = append(commands, a.command)
				leaveOutChance(a.documents)
			}
			for _, finished := range []bool{false, true} {
				c := openPast(t, binary, strings.TrimSuffix(answers, answersFile)+clusterFile, day)
				if finished {
					c.command("upgrade finish --yes")
				}
				c.migrateWithStoredMail()
				for i, is := range c.ask(commands) {
					if finished && strings.Contains(is.command, "recv billing.dead") {
						// These have had different numbers of attempts, so they take turns from level 8.
						bySeq := func(a, b any) int { return strings.Compare(field(a, "seq"), field(b, "seq")) }
						slices.SortFunc(is.documents, bySeq)
						slices.SortFunc(released[i].documents, bySeq)
					}
					if !includes(is.documents, released[i].documents) {
						t.Errorf("upgrade finished: %v\nsealmq %s\nanswers  %s\nreleased %s", finished, is.command, is,
							released[i])
					}
				}
				level := c.level()
				c.Close()
				shown("answers about released data", len(released))
				if level == machine.Level {
					break
				} else if finished || level < release.FloorLevel {
					t.Fatalf("upgrade finished: %v, and the cluster has level %d", finished, level)
				}
				if !*allData && filepath.Base(answers) != finishedInSample {
					break
				}
			}
		})
	}
}

// answerFiles returns the files of answers about the stored clusters. Without -all-data, those are the clusters of the
// previous release, and the oldest of each kind, whose release has introduced its formats.
func answerFiles(t *testing.T) (all []string) {
	t.Helper()
	kinds := map[string]bool{}
	for _, commit := range allReleases {
		files, err := filepath.Glob(filepath.Join(releasedData, commit, "*"+answersFile))
		must(t, err)
		if len(files) == 0 {
			t.Fatalf("%s has no data of %s", releasedData, commit)
		}
		for _, file := range files {
			if kind := filepath.Base(file); *allData || commit == previousRelease || !kinds[kind] {
				kinds[kind] = true
				all = append(all, file)
			}
		}
	}
	return all
}

// answer is what a command printed.
type answer struct {
	command   string
	documents []any
}

func (a answer) String() string {
	var b strings.Builder
	lines := json.NewEncoder(&b)
	lines.SetEscapeHTML(false)
	for _, d := range a.documents {
		lines.Encode(d)
	}
	return b.String()
}

// The file with the answers has each command behind a prompt, and then its answer, line by line.
const prompt = "$ sealmq "

func parseAnswers(t *testing.T, text string) (day time.Time, all []answer) {
	t.Helper()
	first, rest, _ := strings.Cut(text, "\n")
	day, err := time.Parse(time.RFC3339, first)
	must(t, err)
	for line := range strings.Lines(rest) {
		line = strings.TrimSpace(line)
		if command, ok := strings.CutPrefix(line, prompt); ok {
			all = append(all, answer{command: command})
		} else if line != "" {
			last := &all[len(all)-1]
			last.documents = append(last.documents, document(t, line))
		}
	}
	return day, all
}

// unpackCluster returns the cluster in an archive. Its nodes do not run yet.
func unpackCluster(t *testing.T, binary, archive string) *cluster {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", archive, "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpacking %s: %v %s", archive, err, out)
	}
	if !usesCredentials(dir) {
		moveToFreePorts(t, dir)
	}
	c := openCluster(t, binary, dir)
	c.awaitFreePorts()
	return c
}

// openPast starts a cluster from its archive, with the clock at the day that it is from.
func openPast(t *testing.T, binary, archive string, day time.Time) *cluster {
	t.Helper()
	c := unpackCluster(t, binary, archive)
	setClock(t, day)
	restored := len(read(filepath.Join(c.Dir, restoredBundle))) > 0
	if restored {
		c.command("node install $TREE/" + restoredBundle + " --dir $TREE/nodes/n1")
	}
	c.start()
	if restored {
		c.command("backup open --yes")
	}
	if len(c.Nodes) > 1 {
		c.awaitNewPorts()
	}
	return c
}

// usesCredentials reports whether the services of a cluster have credentials files. Such a cluster keeps its ports,
// because the files name them, and must stay as the release wrote them.
func usesCredentials(dir string) bool { return len(read(filepath.Join(dir, "shop.creds"))) > 0 }

// awaitFreePorts waits for another run of this test that has the cluster's ports.
func (c *cluster) awaitFreePorts() {
	c.t.Helper()
	address := c.Nodes[0].Options.Client.Address
	harness.Eventually(c.t, address+" is free", func() bool {
		l, err := net.Listen("tcp", address)
		return err == nil && l.Close() == nil
	})
}

// awaitNewPorts waits until the cluster tells its clients the ports from moveToFreePorts.
func (c *cluster) awaitNewPorts() {
	c.t.Helper()
	for until := time.Now().Add(readyWithin); ; time.Sleep(100 * time.Millisecond) {
		listed := fmt.Sprint(c.command("node ls"))
		missing := func(n *local.Node) bool { return !strings.Contains(listed, n.Options.Client.Address) }
		if !slices.ContainsFunc(c.Nodes, missing) {
			return
		}
		if time.Now().After(until) {
			c.t.Fatalf("the cluster still lists former ports: %s", listed)
		}
	}
}

// ask runs commands, and returns those parts of their answers that are the same in every run.
func (c *cluster) ask(commands []string) (all []answer) {
	c.t.Helper()
	for _, command := range commands {
		a := answer{command, c.command(command)}
		leaveOutChance(a.documents)
		all = append(all, a)
	}
	return all
}

// level returns the feature level that all groups of the cluster have.
func (c *cluster) level() int {
	c.t.Helper()
	return int(c.command("upgrade status")[0].(map[string]any)["level"].(float64))
}

// checkFloor checks that the cluster of a release has its own level, or has risen to the lowest level that serves mail,
// and no further.
func (c *cluster) checkFloor(commit string) {
	c.t.Helper()
	_, levels := readReleases()
	if level, want := c.level(), max(levels[commit], release.FloorLevel); level != want {
		c.t.Errorf("the cluster has level %d, want %d", level, want)
	}
}

// version returns the version that the cluster's program reports.
func (c *cluster) version() string {
	c.t.Helper()
	return field(c.command("version")[0], "version")
}

// A body longer than longText is replaced by its hash.
const longText = 100

// byChance names the fields that differ from run to run: durations, paths, estimates, the lease that a command has
// taken, the end of the audit log, to which an upgrade adds, and connections that are still closing.
var byChance = []string{
	"stored_ms", "took_ms", "age_s", "file", "destination", "disk_bytes", "handle", "ReceiptHandle", "head",
	"connections",
}

// leaveOutChance removes those fields from a document.
func leaveOutChance(document any) {
	switch d := document.(type) {
	case []any:
		for _, item := range d {
			leaveOutChance(item)
		}
	case map[string]any:
		for _, name := range byChance {
			delete(d, name)
		}
		if d["kind"] == "NodeList" {
			keepLayout(d)
		}
		if d["kind"] == "BackupStatus" {
			keepFields(d, "kind", "signer", "drill", "newer_backups") // The rest describes the running nodes.
		}
		if d["name"] == "billing.long" {
			delete(d, "keys_until") // Its owner renews the keys when the test first reads the stored mail.
		}
		if d["kind"] == "Unpacked" && d["trust"] == "former" {
			d["trust"] = "pinned" // Releases up to 0.7.0 unpacked offline, and did not learn of a rekey.
		}
		if d["kind"] == "BackupLedger" {
			// These are those of the backup, which earlier commands may have created.
			delete(d, "time")
			delete(d, "number")
		}
		if d["name"] != nil {
			// These sentences explain the name, and may be reworded.
			delete(d, "why")
			delete(d, "next")
		}
		delete(d, "differences") // The list describes the program's restores, and not the backup.
		if history, ok := d["history"].(map[string]any); ok {
			clear(d)
			d["sent_in_history"] = countSent(history)
		}
		if body, ok := d["body"].(string); ok && len(body) > longText {
			d["body"] = fmt.Sprintf("sha256 %x", sha256.Sum256([]byte(body)))
		}
		for _, value := range d {
			leaveOutChance(value)
		}
	}
}

// countSent adds up the sends in a history, whose steps depend on the moment of the request.
func countSent(history map[string]any) (sent float64) {
	for _, point := range history["points"].([]any) {
		if values, ok := point.(map[string]any)["values"].(map[string]any); ok {
			sent += values["sent"].(float64)
		}
	}
	return sent
}

// keepLayout reduces a list of nodes to their states and votes. Ports and leaders differ from run to run.
func keepLayout(list map[string]any) {
	keepFields(list, "kind", "copies", "leader_zone", "items")
	for _, node := range list["items"].([]any) {
		keepFields(node.(map[string]any), "node", "state", "groups")
	}
}

func keepFields(document map[string]any, names ...string) {
	maps.DeleteFunc(document, func(name string, _ any) bool { return !slices.Contains(names, name) })
}

// command runs a command of the program on the cluster and returns what it prints. "sqs ACTION INPUT" and "http PATH"
// stand for requests to the program's sidecar, and "sign-in NAME" for a sign-in at sealmq-web. After "exit-code", a
// command may fail, and its exit code is the only answer.
func (c *cluster) command(line string) (documents []any) {
	c.t.Helper()
	if request, ok := strings.CutPrefix(line, "sqs "); ok {
		action, input, _ := strings.Cut(request, " ")
		return []any{c.callSQS(action, input)}
	}
	if path, ok := strings.CutPrefix(line, "http "); ok {
		return []any{c.getFromSidecar(path)}
	}
	if name, ok := strings.CutPrefix(line, "sign-in "); ok {
		c.signIn(name)
		return nil
	}
	line, mayFail := strings.CutPrefix(line, "exit-code ")
	out, exit, said := c.capture(line)
	if mayFail {
		return []any{float64(exit)}
	}
	if exit != 0 {
		c.t.Fatalf("sealmq %s: exit code %d %s", line, exit, said)
	}
	return parseDocuments(c.t, out)
}

// capture runs a command of the program, which may fail, and returns its output, its exit code and its notes.
func (c *cluster) capture(line string) (out string, exit int, said string) {
	ctx, cancel := context.WithTimeout(c.t.Context(), readyWithin)
	defer cancel()
	command := c.prepareCommand(ctx, line)
	stdout, err := os.CreateTemp("", "stdout") // Into a pipe, the recorded recv commands would need --ack.
	if err != nil {
		return "", -1, err.Error()
	}
	defer os.Remove(stdout.Name())
	defer stdout.Close()
	var stderr strings.Builder
	command.Stdout, command.Stderr = stdout, &stderr
	if err := command.Run(); err != nil {
		fmt.Fprintf(&stderr, "(%v)", err)
	}
	return string(read(stdout.Name())), command.ProcessState.ExitCode(), stderr.String()
}

func parseDocuments(t *testing.T, out string) (documents []any) {
	t.Helper()
	for line := range strings.Lines(out) {
		documents = append(documents, document(t, line))
	}
	return documents
}

// prepareCommand returns the process for a line, which may begin with one of the program's environment variables.
func (c *cluster) prepareCommand(ctx context.Context, line string) *exec.Cmd {
	words := strings.Fields(strings.ReplaceAll(line, treeName, c.Dir))
	environment := append(os.Environ(), "SEALMQ_CONTEXT="+c.context)
	if strings.HasPrefix(words[0], "SEALMQ_") {
		environment = append(environment, words[0])
		words = words[1:]
	}
	command := exec.CommandContext(ctx, c.Binary, append(words, "--output", "json")...)
	command.Env = environment
	if file := filepath.Join(c.Dir, signerFile); len(read(file)) > 0 {
		command.Env = append(command.Env, "SEALMQ_SIGNER="+file)
	}
	if file := filepath.Join(c.Dir, passphraseFile); len(read(file)) > 0 {
		command.Env = append(command.Env, "SEALMQ_PASSPHRASE_FILE="+file)
	}
	return command
}

// background starts a command that runs until the end of the test.
func (c *cluster) background(args ...string) (stdin io.Writer, stdout io.Reader) {
	c.t.Helper()
	command := exec.CommandContext(c.t.Context(), c.Binary, args...)
	command.Env = append(os.Environ(), "SEALMQ_CONTEXT="+c.context)
	var said strings.Builder
	command.Stderr = &said
	stdin, err := command.StdinPipe()
	must(c.t, err)
	stdout, err = command.StdoutPipe()
	must(c.t, err)
	must(c.t, command.Start())
	c.t.Cleanup(func() {
		if command.Wait(); c.t.Failed() {
			c.t.Logf("sealmq %s:\n%s", args, said.String()[max(said.Len()-2000, 0):])
		}
	})
	return stdin, stdout
}

// addresses matches the addresses in configurations and contexts.
var addresses = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// moveToFreePorts gives a cluster that does not run new ports, because other programs may have taken the old ones.
func moveToFreePorts(t *testing.T, dir string) {
	t.Helper()
	nodes, err := filepath.Glob(filepath.Join(dir, "nodes", "*", "config.toml"))
	must(t, err)
	free := map[string]string{}
	for _, file := range nodes {
		old := readOptions(t, file)
		m, err := local.FreeMember(old.Node)
		must(t, err)
		free[old.Client.Address], free[old.Peer.Address] = m.Client, m.Peer
		free[old.Operator.Address] = operatorAddressBeside(m.Client)
	}
	issuers, err := filepath.Glob(filepath.Join(dir, "*", "context.toml"))
	must(t, err)
	for _, file := range slices.Concat(nodes, issuers, []string{filepath.Join(dir, "context.toml")}) {
		text := addresses.ReplaceAllStringFunc(string(read(file)), func(old string) string {
			if free[old] == "" {
				t.Fatalf("%s has the address %s, which is no node's", file, old)
			}
			return free[old]
		})
		must(t, os.WriteFile(file, []byte(text), 0o600))
	}
}

// readOptions returns the options in the configuration file of a node.
func readOptions(t *testing.T, file string) broker.Options {
	t.Helper()
	config, err := nodeconfig.Read(file, nil, nil)
	must(t, err)
	return config.Options()
}

func document(t *testing.T, line string) (d any) {
	t.Helper()
	if err := json.Unmarshal([]byte(line), &d); err != nil {
		t.Fatalf("%v in %q", err, line)
	}
	return d
}

// includes reports whether a document has everything that the released one has. It may have more.
func includes(is, released any) bool {
	switch released := released.(type) {
	case map[string]any:
		is, _ := is.(map[string]any)
		for key, value := range released {
			// Releases up to 0.7.0 saved no pins beside a credentials file, so each command met the sender anew.
			isRemembered := key == "trust" && value == "new" && is[key] == "pinned"
			if !isRemembered && !includes(is[key], value) {
				return false
			}
		}
		return true
	case []any:
		is, _ := is.([]any)
		if len(is) != len(released) {
			return false
		}
		for i := range released {
			if !includes(is[i], released[i]) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(is, released)
}
