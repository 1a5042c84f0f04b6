package prove

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Clients may be upgraded before or after the nodes. Programs of the previous release and of today work on each other's
// files and nodes: with nodes of the release, with new ones before the upgrade is finished, and after it. Whoever sent
// and received last, the other one goes on, in mailboxes that either has made. That also holds while a node is rolled
// back.
func TestClientsUpgradeFirstOrLast(t *testing.T) {
	released, present := buildPrevious(t), build(t, "../..")
	dir := filepath.Join(t.TempDir(), "cluster")
	initialize(t, released, dir, 3)
	c := openCluster(t, released, dir)
	c.start()
	older, newer := openCluster(t, released, dir), openCluster(t, present, dir)
	clients := map[string]*cluster{"the release": older, "today": newer}
	older.commands("id new shop", "id new billing", "grant add billing manage billing.>",
		"grant add shop send billing.>", "--as billing mailbox create billing.older")
	newer.commands("--as billing mailbox create billing.newer")
	older.commands("--as billing mailbox create " + subscribers[0])
	newer.commands("--as billing mailbox create " + subscribers[1])

	exchange := func(nodes string) {
		t.Helper()
		for sends, from := range clients {
			for receives, to := range clients {
				for _, box := range []string{"billing.older", "billing.newer"} {
					text := strings.ReplaceAll(fmt.Sprint(nodes, sends, receives, box), " ", "-")
					from.command("--as shop send " + box + " " + text)
					got := to.command("--as billing recv --wait 30s " + box)
					body := base64.StdEncoding.EncodeToString([]byte(text))
					if len(got) != 1 || got[0].(map[string]any)["body"] != body {
						t.Errorf("%s, sent by %s, received by %s, %s: %v", nodes, sends, receives, box, got)
					}
					shown("messages between a release and today", 1)
				}
			}
		}
	}
	// refused returns what a command says that has to fail.
	refused := func(by *cluster, line string) string {
		t.Helper()
		command := exec.Command(by.Binary, strings.Fields(line)...)
		command.Env = append(os.Environ(), "SEALMQ_CONTEXT="+by.context)
		out, err := command.CombinedOutput()
		if err == nil {
			t.Errorf("sealmq %s succeeds: %s", line, out)
		}
		return string(out)
	}

	exchange("nodes of the release")
	exchangeOnTopic(older, newer, "nodes of the release")
	newer.commands("--as admin block shop", "--as admin unblock shop", "renew shop")
	newer.commands("renew --offline shop billing")
	exchange("nodes of the release, certificates renewed")

	c.Binary = present
	for _, n := range c.Nodes {
		c.shutDown([]string{n.Name})
		c.start()
	}
	exchange("new nodes, upgrade not finished")
	exchangeOnTopic(older, newer, "new nodes, upgrade not finished")
	newer.commands("--as admin block shop", "--as admin unblock shop")
	for _, c.Binary = range []string{released, present} {
		c.shutDown([]string{c.Nodes[0].Name})
		c.start()
		exchange("new nodes, one rolled back and forward")
	}
	newer.commands("upgrade finish --yes", "--as billing mailbox set billing.older keys=cluster",
		"--as billing mailbox set billing.newer keys=cluster")
	exchange("new nodes")
	exchangeOnTopic(older, newer, "new nodes")
	newer.commands("renew shop billing", "--as admin block shop")
	if said := refused(older, "--as shop send billing.older no"); !strings.Contains(said, "blocked") {
		t.Errorf("a program of the release whose principal is blocked: %s", said)
	}
	newer.commands("renew --new-keys shop")
	exchange("new nodes, a new key after a block")

	must(t, os.RemoveAll(filepath.Join(dir, "id", "billing")))
	newer.commands("id new billing --replace --yes")
	exchange("new nodes, a new identity")
}
