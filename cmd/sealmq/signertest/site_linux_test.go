package signertest

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
)

// site is a directory with a CA machine's files, the credentials of services, and a node that runs from there.
type site struct {
	t      *testing.T // of the case that is running
	dir    string
	ports  [2]string // of the node, and of nodes that never start
	signer *signer
	node   *exec.Cmd // nil while it is stopped
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSite(t *testing.T) *site {
	s := &site{t: t, dir: filepath.Join(t.TempDir(), "site"), signer: startSigner(t)}
	s.ports = [2]string{clitest.ReservePort(t), clitest.ReservePort(t)}
	check(t, os.Mkdir(s.dir, 0o700))
	t.Cleanup(s.stopNode)
	return s
}

// runSubtest runs a part of the test under a name.
func (s *site) runSubtest(name string, part func()) {
	parent := s.t
	defer func() { s.t = parent }()
	parent.Run(name, func(t *testing.T) {
		s.t = t
		part()
	})
}

// result is the outcome of a command line.
type result struct {
	exit           int
	stdout, stderr string
}

func (s *site) newCommand(line string) *exec.Cmd {
	c := exec.Command("sh", "-ec", line)
	c.Dir, c.SysProcAttr = s.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	c.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "PORT=" + s.ports[0], "PORT2=" + s.ports[1],
		"SEALMQ_CONTEXT=" + filepath.Join(s.dir, "cluster/context.toml"), "SEALMQ_SIGNER=" + s.signer.path,
	}
	return c
}

// run runs a line of the shell.
func (s *site) run(line string) result {
	s.t.Helper()
	var stdout, stderr bytes.Buffer
	c := s.newCommand(line)
	c.Stdout, c.Stderr = &stdout, &stderr
	err := c.Run()
	if c.ProcessState == nil {
		s.t.Fatal(err)
	}
	s.t.Logf("$ %s [%d]\n%s", line, c.ProcessState.ExitCode(), &stderr)
	return result{c.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// runDuring runs a line during an outage, and counts its calls of the signing program.
func (s *site) runDuring(o outage, line string) (_ result, calls int) {
	s.t.Helper()
	s.signer.setOutage(o)
	r := s.run(line)
	return r, s.signer.setOutage(outage{})
}

// mustRun runs lines that have to succeed, and returns their output.
func (s *site) mustRun(lines ...string) (stdout string) {
	s.t.Helper()
	for _, line := range lines {
		r := s.run(line)
		if r.exit != 0 {
			s.t.Fatalf("%s exits with %d:\n%s", line, r.exit, r.stdout)
		}
		stdout += r.stdout
	}
	return stdout
}

func (s *site) startNode() {
	s.node = s.newCommand("exec sealmq server --config cluster/nodes/n1/config.toml")
	check(s.t, s.node.Start())
	s.mustRun("sealmq --timeout 5m mailbox ls")
}

func (s *site) stopNode() {
	if s.node != nil {
		s.node.Process.Signal(syscall.SIGTERM)
		s.node.Wait()
		s.node = nil
	}
}

// takeSnapshot copies the site, and returns the path of the copy. It leaves the node stopped.
func (s *site) takeSnapshot() string {
	s.stopNode()
	snapshot := filepath.Join(s.t.TempDir(), "site")
	check(s.t, exec.Command("cp", "-a", s.dir, snapshot).Run())
	return snapshot
}

// returnTo replaces the site with a snapshot, and starts the node.
func (s *site) returnTo(snapshot string) {
	s.stopNode()
	check(s.t, os.RemoveAll(s.dir))
	check(s.t, exec.Command("cp", "-a", snapshot, s.dir).Run())
	s.startNode()
}

// isIncidental matches the files that change without an operator's command, and locks.
var isIncidental = regexp.MustCompile(`/data/|^offsite/|\.lock$|\.state/|/pins\.|/keyring/`)

// listState returns a line for each file, grant, block and node.
func (s *site) listState() (lines []string) {
	check(s.t, fs.WalkDir(os.DirFS(s.dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if isIncidental.MatchString(name) || err != nil || entry.IsDir() {
			return nil
		}
		content, err := os.ReadFile(filepath.Join(s.dir, name))
		lines = append(lines, fmt.Sprintf("%s %x", name, sha256.Sum256(content)))
		return err
	}))
	cluster := s.mustRun("sealmq grant ls; sealmq block ls; sealmq node ls | cut -d' ' -f1")
	return append(lines, strings.Split(cluster, "\n")...)
}

// varying matches what differs between two runs of a command: keys, hashes, numbers and times.
var varying = regexp.MustCompile(`kit\.\S+|[0-9a-f]{8,}|(\w{4}-){7}\w{4}|[0-9-]{10}T[0-9:.]+Z|\b\d+\b| +`)

func removeVarying(lines []string) (stable []string) {
	for _, line := range lines {
		stable = append(stable, varying.ReplaceAllString(line, ""))
	}
	slices.Sort(stable)
	return stable
}

// listOutcome returns the state without what varies. It adds what the organisation has signed, and the number of
// certificates that are renewed.
func (s *site) listOutcome() []string {
	signed := strings.Split(s.mustRun("sealmq org ls; sealmq org status"), "\n")
	issued, _ := filepath.Glob(filepath.Join(s.dir, "cluster/ca/issued/*.crt"))
	return append(removeVarying(append(s.listState(), signed...)), fmt.Sprint(len(issued), " certificates"))
}

// checkSignedKeys checks that the organisation has signed no other key than a local identity's own.
func (s *site) checkSignedKeys() {
	organisation, err := ca.OpenOrganisation(filepath.Join(s.dir, "cluster/ca"))
	check(s.t, err)
	paths, _ := filepath.Glob(filepath.Join(s.dir, "cluster/id/*/identity.key"))
	for _, path := range paths {
		name, key, _, err := client.PublicIdentity(path)
		check(s.t, err)
		signed, err := organisation.Name(name)
		check(s.t, err)
		if signed != nil && signed.Key != key {
			s.t.Errorf("the organisation has signed another key for %s", name)
		}
	}
}

// listFindings returns the warnings and problems that doctor has beyond the known ones.
func (s *site) listFindings(known []api.Finding) []api.Finding {
	var report api.Diagnosis
	check(s.t, json.Unmarshal([]byte(s.run("sealmq doctor --security -o json").stdout), &report))
	return slices.DeleteFunc(report.Items, func(f api.Finding) bool {
		// A node that starts from an old snapshot sees a jump of its clock.
		return f.Severity == "note" || f.ID == "time_held" || hasFinding(known, f)
	})
}

// hasFinding reports whether a list has a finding of the same kind, with the same advice.
func hasFinding(list []api.Finding, f api.Finding) bool {
	return slices.ContainsFunc(list, func(other api.Finding) bool {
		return other.ID == f.ID && varying.ReplaceAllString(other.Next, "") == varying.ReplaceAllString(f.Next, "")
	})
}

// subtract returns the lines that are not among the others.
func subtract(lines, others []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
}
