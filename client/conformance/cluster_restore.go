package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

func (c *cluster) backupDir() string { return filepath.Join(c.dir, "vault") }

// backUp sets up backups, and creates one.
func (c *cluster) backUp(ctx context.Context) error {
	if err := os.Mkdir(c.backupDir(), 0o700); err != nil {
		return err
	}
	return c.doAll(ctx, "backup key new a.key", "backup key new b.key",
		"backup init --every off --recipient a.key.pub --recipient b.key.pub --to "+c.backupDir(), "backup create")
}

// restore kills the node, and replaces it with one that is restored from the backup and has the same port.
func (c *cluster) restore(ctx context.Context) error {
	output, err := c.ReadOutput(ctx, "backup", "status", "-o", "json")
	if err != nil {
		return err
	}
	var status struct{ Signer string }
	if err := json.Unmarshal(output, &status); err != nil {
		return err
	}
	c.KillNodes()
	err = c.doAll(ctx, fmt.Sprintf("backup restore --from %s --signer %s --expect 0 --key a.key --ca c/ca --out r "+
		"--nodes 1 --operator-listener=false --port %d", c.backupDir(), status.Signer, c.port))
	if err != nil {
		return err
	}
	c.Tree = filepath.Join(c.dir, "r")
	node := local.Node{Dir: tree.NodeDir(c.Tree, "n1")}
	if err := allowClassicalClients(node.ConfigFile()); err != nil {
		return err
	}
	return c.doAll(ctx, "start n1", "backup open --yes")
}

// allowClassicalClients does to the configuration of a restored node what --classical-clients does to a new one.
func allowClassicalClients(configFile string) error {
	text, err := os.ReadFile(configFile)
	if err != nil {
		return err
	}
	changed := strings.Replace(string(text), "post_quantum = true", "post_quantum = false", 1)
	return os.WriteFile(configFile, []byte(changed), 0o600)
}
