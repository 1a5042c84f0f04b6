package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

// The operator's command ends between its two phases, and the node crashes while it moves its first replica up.
func TestInterruptedFirstStartIsFinished(t *testing.T) {
	h := clitest.NewHost(t, "1")
	dir := t.TempDir()
	h.Exits(0, "waits", "node", "install", bundle.Path(h.Dir, "n1"), "--dir", dir)
	h.Config = filepath.Join(dir, "config.toml")
	h.Start()
	h.Says("has an empty disk")

	a := cli.App{ContextPath: tree.ContextFile(h.Dir)}
	file, err := a.LoadContext()
	h.OK(err)
	operator, err := a.LoadTLS()
	h.OK(err)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	permit := interruptingPermit{cli.StartPermitOf(file), interrupt}
	first := nodes.FirstStart{Operator: operator, Address: file.Nodes["n1"], Permit: permit}
	if _, err := first.Run(ctx); err == nil {
		t.Fatal("the start was not interrupted")
	}
	h.Stop()
	h.OK(os.Rename(filepath.Join(dir, "data/WAITING/first/RINGS"), filepath.Join(dir, "data/RINGS")))

	h.Start()
	h.Says("has an empty disk")
	h.Exits(0, "started", "--context", a.ContextPath, "--timeout", "5m", "cluster", "start")
	h.Says("ready n1")
	h.Stop()
}

// interruptingPermit ends the operator's command when it is spent.
type interruptingPermit struct {
	provision.StartPermit
	interrupt func()
}

func (p interruptingPermit) Spend(nodes []string) error {
	p.interrupt()
	return p.StartPermit.Spend(nodes)
}
