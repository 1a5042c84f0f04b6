package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/manage/fail"
)

// pod plays Kubernetes for the node n1: it runs the commands of the manifest in a directory that stands for the volume.
type pod struct {
	*clitest.Host
	volume, manifest string
	environment      []string
}

func newPod(t *testing.T) *pod {
	p := &pod{Host: clitest.NewHost(t, "2"), volume: t.TempDir()}
	p.manifest = p.Read(clitest.Path("deploy/kubernetes.yaml"))
	p.manifest = strings.ReplaceAll(p.manifest, "/run/sealmq/bundle", filepath.Join(p.Dir, "mounted.bundle"))
	bin := t.TempDir()
	for name, script := range map[string]string{
		"sleep":   "echo asleep; read -r _", // until the test goes on
		"kubectl": `while [ "$1" != -- ]; do shift; done; shift; cd "$VOLUME" && exec "$@"`,
	} {
		p.OK(os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script), 0o700))
	}
	p.environment = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "VOLUME="+p.volume, "HOLD=",
		"SEALMQ_NODE=n1", "SEALMQ_ROOT_KEY=file:"+p.File("root.key"))
	return p
}

// container starts a process in the volume. Its lines are those that says reads.
func (p *pod) container(line ...string) {
	c := exec.CommandContext(p.Context(), line[0], line[1:]...)
	out, err := c.StdoutPipe()
	p.OK(err)
	p.Stdin, err = c.StdinPipe()
	p.OK(err)
	c.Stderr, c.Dir, c.Env = c.Stdout, p.volume, p.environment
	p.OK(c.Start())
	p.Server, p.Lines = c, bufio.NewScanner(out)
	p.Cleanup(func() { c.Wait() })
}

func (p *pod) startInit() { p.container("sh", "-c", p.Find(p.manifest, `- \|\n((?: {14}.*\n)+)`)) }

func (p *pod) startNode() {
	p.container(strings.Split("sealmq, "+p.Find(p.manifest, `args: \[(.*)\]`), ", ")...)
}

// waits checks that the init container gives a reason and sleeps.
func (p *pod) waits(reason string) {
	p.Helper()
	p.Says(reason)
	p.Says("asleep")
}

func (p *pod) wake() {
	_, err := io.WriteString(p.Stdin, "\n")
	p.OK(err)
}

func (p *pod) exitsWith(code int) {
	p.Helper()
	for p.Lines.Scan() {
		if p.Log(p.Lines.Text()); p.Lines.Text() == "asleep" {
			p.Fatal("the init container still waits")
		}
	}
	if p.Server.Wait(); p.Server.ProcessState.ExitCode() != code {
		p.Fatalf("%v, not %d", p.Server.ProcessState, code)
	}
}

func (p *pod) shell(script string) {
	p.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir, c.Env = p.Dir, p.environment
	if out, err := c.CombinedOutput(); err != nil {
		p.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// printed runs the command of the manual that has a text.
func (p *pod) printed(text string) {
	p.Helper()
	pages := p.Read(clitest.Path("docs/operating/kubernetes.md")) + p.Read(clitest.Path("docs/reference/kubernetes.md"))
	p.shell(p.Find(pages, `(?m)^ *(kubectl exec sealmq-1 .*`+regexp.QuoteMeta(text)+`.*)`))
}

// TestKubernetesDayTwo covers the init container and the hold. make test-deploy covers the rest of the chart.
func TestKubernetesDayTwo(t *testing.T) {
	p := newPod(t)
	peer := *p.Host
	peer.Config = filepath.Join(p.Dir, "nodes", "n2", "config.toml")
	peer.Start()

	p.startInit()
	p.waits("this pod has no bundle")
	p.shell("cp bundles/n2.bundle mounted.bundle")
	p.wake()
	p.waits("does not belong here")
	// A volume with data needs no bundle.
	p.shell(`rm mounted.bundle; mkdir -p "$VOLUME/node"; cd nodes/n1; cp -r config.toml tls data "$VOLUME/node"`)
	p.wake()
	p.exitsWith(0)
	p.shell("cp bundles/n1.bundle mounted.bundle")
	p.startNode()
	p.Says("ready n1")
	p.shell("sealmq --context context.toml --timeout 5m grant add a send b --yes")

	// The data is sound, and the operator wants the node to stay down.
	p.printed("-c sealmq -- touch hold")
	p.Stop()
	p.startInit()
	p.waits("until the file hold is removed")
	p.printed("sealmq recover")
	p.printed("rm hold")
	p.wake()
	p.exitsWith(0)

	// A volume from a snapshot passes config check. Only the other node knows better.
	p.shell(`rm -r "$VOLUME/node/data"; cp -r nodes/n1/data "$VOLUME/node/"`)
	p.startInit()
	p.exitsWith(0)
	p.startNode()
	p.exitsWith(fail.ExitIntegrity)
	p.startNode() // as the kubelet does
	p.Says("the node is on hold")
	p.exitsWith(fail.ExitConflict)
	p.startInit()
	p.waits("is an outdated copy of this node's data")
	p.printed("mv -T node/data")
	p.printed("sealmq reseed")
	p.printed("rm hold")

	// Neither a repair that still runs nor a wrong setting lets the init container end.
	lock, err := os.OpenFile(filepath.Join(p.volume, "node", "data", "LOCK"), os.O_RDWR, 0)
	p.OK(err)
	p.OK(filelock.Lock(lock))
	p.wake()
	p.waits("reseed or recover")
	p.OK(lock.Close())
	p.shell(`sed -i '1i typo = 1' "$VOLUME/node/config.toml"`)
	p.wake()
	p.waits("typo")
	p.shell(`sed -i 1d "$VOLUME/node/config.toml"`)
	p.wake()
	p.exitsWith(0)

	p.environment = append(p.environment, "HOLD=n0 n1")
	p.startInit()
	p.waits("HOLD names this pod")
	p.printed("rm hold")
	p.wake()
	p.exitsWith(0)
	peer.Stop()
	p.Exits(fail.ExitUsage, "--hold-file", "server", "--config", p.Config, "--hold-file", p.File("none/hold"))
}
