package pipeline

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/harness"
)

var nodeNames = []string{"n1", "n2", "n3"}

// A cluster is three nodes as docs/operating/deploy.md creates them. The test operates it with the program sealmq.
type cluster struct {
	t           *testing.T
	dir         string
	nodes       *harness.Program
	incarnation int    // the number of restores so far
	kit         string // the recovery kit of this incarnation, or "" before its first backup
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	c.nodes = &harness.Program{Binary: *sealmqFlag, Tree: filepath.Join(c.dir, "cluster")}
	t.Cleanup(func() {
		c.nodes.KillNodes()
		if t.Failed() {
			t.Logf("the end of the nodes' logs:\n%s", c.nodes.ReadLogs())
		}
	})
	arguments := []string{"init", "--out", c.nodes.Tree}
	for _, name := range nodeNames {
		member, err := local.FreeMember(name)
		check(t, err)
		arguments = append(arguments, "--member", name+"="+member.Client)
	}
	c.run(arguments...)
	c.startNodes(nodeNames...)
	c.run("backup", "key", "new", "ann.key")
	c.run("backup", "key", "new", "bob.key")
	check(t, os.WriteFile(filepath.Join(c.dir, "kit.pass"), []byte(rand.Text()), 0o600))
	return c
}

func (c *cluster) startNodes(names ...string) {
	check(c.t, c.nodes.StartNodes(c.t.Context(), names...))
}

// try runs a command in the cluster's directory, as the operator unless it has --context, and returns its output.
func (c *cluster) try(environment []string, arguments ...string) ([]byte, error) {
	var stderr bytes.Buffer
	command := exec.CommandContext(c.t.Context(), *sealmqFlag, arguments...)
	command.Dir, command.Stderr = c.dir, &stderr
	command.Env = append([]string{"HOME=" + c.dir, "SEALMQ_CONTEXT=" + c.nodes.ContextFile()}, environment...)
	output, err := command.Output()
	if err != nil {
		return output, fmt.Errorf("sealmq %s: %w\n%s%s", strings.Join(arguments, " "), err, output, &stderr)
	}
	return output, nil
}

func (c *cluster) run(arguments ...string) []byte {
	c.t.Helper()
	output, err := c.try(nil, arguments...)
	check(c.t, err)
	return output
}

// decode runs a command, and decodes its JSON document.
func (c *cluster) decode(document any, arguments ...string) {
	c.t.Helper()
	check(c.t, json.Unmarshal(c.run(append([]string{"-o", "json"}, arguments...)...), document))
}

func (c *cluster) credentialsOf(service string) string { return filepath.Join(c.dir, service+".creds") }

type mailboxState struct{ Group, Ready, Behind, Leased, Delayed, Dead int }

func (m mailboxState) countMessages() int { return m.Ready + m.Behind + m.Leased + m.Delayed + m.Dead }

func (c *cluster) showMailbox(name string) (state mailboxState) {
	c.t.Helper()
	c.decode(&state, "mailbox", "show", name)
	return state
}

func (c *cluster) setMailbox(name string, settings ...string) {
	c.t.Helper()
	c.run(append([]string{"mailbox", "set", name}, settings...)...)
}

// findLeader returns the node that leads the group of a mailbox, or "" during an election.
func (c *cluster) findLeader(mailbox string) string {
	var status struct{ Groups []struct{ Leader string } }
	group := c.showMailbox(mailbox).Group
	output, _ := c.try(nil, "-o", "json", "status") // It fails while any group has no leader.
	if json.Unmarshal(output, &status) != nil || group >= len(status.Groups) {
		return ""
	}
	return status.Groups[group].Leader
}

func (c *cluster) isHealthy() bool {
	var status struct{ Health string }
	output, err := c.try(nil, "-o", "json", "status")
	return err == nil && json.Unmarshal(output, &status) == nil && status.Health == "ok"
}

type backup struct {
	Number   string
	Messages int
	Inexact  string
	kit      string
}

// createBackup creates an exact backup. Each incarnation has its own destination and kit.
func (c *cluster) createBackup() (b backup) {
	if c.kit == "" {
		destination := filepath.Join(c.dir, fmt.Sprintf("backups-%d", c.incarnation))
		c.run("backup", "init", "--every", "off", "--to", destination,
			"--recipient", "ann.key.pub", "--recipient", "bob.key.pub")
	}
	// A change of leader can make a backup inexact, and the promise is for exact ones.
	isExact := func() bool {
		b = backup{}
		c.decode(&b, "backup", "create")
		return b.Inexact == ""
	}
	if !poll(isExact) {
		c.t.Fatalf("all backups are inexact: %s", b.Inexact)
	}
	if c.kit == "" {
		c.kit = fmt.Sprintf("%d.kit", c.incarnation)
		c.run("backup", "kit", "--out", c.kit, "--passphrase-file", "kit.pass")
	}
	b.kit = c.kit
	return b
}

// destroy kills all nodes, and deletes their disks and the files of the CA machine.
func (c *cluster) destroy() {
	c.nodes.KillNodes()
	check(c.t, os.RemoveAll(c.nodes.Tree))
}

// restore follows steps 2 and 3 of docs/operating/disaster-recovery.md. The cluster stays closed to its clients.
func (c *cluster) restore(b backup) {
	c.incarnation++
	c.kit = ""
	c.nodes = &harness.Program{Binary: *sealmqFlag, Tree: filepath.Join(c.dir, fmt.Sprintf("prod-%d", c.incarnation))}
	c.run("backup", "restore", b.Number, "--kit", b.kit, "--passphrase-file", "kit.pass", "--key", "ann.key",
		"--out", c.nodes.Tree, "--yes")
	c.startNodes(nodeNames...)
}

// open follows steps 4 and 5 of the same page.
func (c *cluster) open() {
	c.run("backup", "open", "--yes", "--timeout", patience.String())
	c.run("clock", "confirm")
	c.run("org", "adopt", "--yes")
}

func (c *cluster) showFingerprint(service string) string {
	var identity struct{ Fingerprint string }
	c.decode(&identity, "--context", c.credentialsOf(service), "id", "show")
	return identity.Fingerprint
}

// rekey changes the identity key of a service, as docs/operating/service-keys.md describes.
func (c *cluster) rekey(service string) {
	c.run("--context", c.credentialsOf(service), "id", "rekey", "--prepare")
	c.run("--context", c.credentialsOf(service), "id", "rekey", "--switch", "--yes")
	c.signKey(service)
}

// signKey has the organisation sign the present key of a service.
func (c *cluster) signKey(service string) { c.run("service", "update", c.credentialsOf(service)) }
