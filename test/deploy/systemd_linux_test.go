package deploy

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

const (
	deployPage       = "operating/deploy.md"
	inRenewDir       = "cd /var/lib/sealmq-renew\n"
	createBackupKeys = "sealmq backup key new ann.key; sealmq backup key new bob.key\n"
)

// guests has the boots of each guest, which share its disk.
var guests = map[string][]func(host){
	"Node":     {host.install, host.restore, host.useRestored},
	"Jobs":     {host.testJobs},
	"Share":    {host.testShare},
	"Vault":    {host.testVault},
	"Services": {host.testServices},
}

// TestSystemd follows the manual under a real systemd. It boots several guests, and runs again in each.
func TestSystemd(t *testing.T) {
	if name, number, ok := strings.Cut(os.Getenv(bootVariable), "/"); ok {
		guests[name][number[0]-'1'](newHost(t))
		return
	}
	original := newGuest(t)
	for name, boots := range guests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := original.copy(t)
			for i := range boots {
				g.boot(t, fmt.Sprintf("%s/%d", name, i+1))
			}
		})
	}
}

// checkMail waits for the node, and opens the message from the first boot.
func (h host) checkMail() {
	h.Helper()
	h.expect(h.onCA(billing+"--timeout 5m peek billing.orders"), "order 18")
}

func (h host) install() {
	h.installPackage()
	h.checkRenewalTimer()
	h.onCA(h.readBlocks(deployPage, "sealmq init", "node install", "service add") +
		"sealmq --context ~/shop.creds send billing.orders 'order 18'")
	h.onNode("systemctl reload sealmq")
	h.await("journalctl --unit=sealmq --grep='reloaded certificates'")
	h.rotateRootKey()
}

// checkRenewalTimer checks that the package has turned the timer on, and that its job does not fail without CAs.
func (h host) checkRenewalTimer() {
	h.Helper()
	h.expect(h.onNode("systemctl is-enabled sealmq-renew.timer; systemctl is-active sealmq-renew.timer"),
		`^enabled\nactive\n$`)
	h.onNode("systemctl start sealmq-renew")
}

func (h host) rotateRootKey() {
	const page = "operating/keys.md"
	h.onNode(h.readBlocks(page, "--credential") + `
		sed -i 's/^root_key = .*/root_key = "cred:sealmq-root-2"\nold_&/' /etc/sealmq/config.toml
		systemctl restart sealmq`)
	h.checkMail()
	h.onCA(h.readBlocks(page, "rotate --root"))

	// The node also starts if the drop-in of the destroyed key is forgotten.
	h.onNode(`sed -i /^old_root_key/d /etc/sealmq/config.toml
		rm /etc/credstore.encrypted/sealmq-root; systemctl restart sealmq`)
	h.checkMail()
	h.onNode(h.readBlocks(page, "credstore") + "sealmq doctor --config /etc/sealmq/config.toml")
	h.expect(h.onCA("sealmq doctor --security || true"), `\[root_key_beside_data\]`)
}

func (h host) startBucket() { h.serve("s3.example.com", "443", s3test.NewForChildren(h.T)) }

func (h host) backUp() {
	h.startBucket()
	setUp := h.readBlocks(deployPage, "backup init")
	allow := inRenewDir + h.readBlocks("operating/nodes.md", "--allow-address")
	h.onCA(createBackupKeys + strings.Replace(allow, "203.0.113.0/24", "192.0.2.0/24", 1))
	h.checkMail()
	initBackups, _, _ := strings.Cut(setUp, "\n")
	h.expect(h.onCA("! "+initBackups), "--allow-address")
	h.onCA(allow)
	h.checkMail()
	h.onCA(setUp + h.readBlocks(deployPage, "job install", "backup kit") + "sealmq job install report")
}

func (h host) restore() {
	const page = "operating/disaster-recovery.md"
	h.checkMail()
	h.onCA("sealmq clock confirm") // The guest's clock was slow, and has jumped at this boot.
	h.backUp()

	h.onNode(h.readBlocks(page, "systemctl disable") + `rm -r /etc/credstore.encrypted/* \
		/etc/systemd/system/sealmq.service.d /var/lib/sealmq-renew/cluster /etc/sealmq-{verify,report}`)
	const variables = "export $(cat verify.env); CODE=\n"
	h.onCA(variables + "unset SEALMQ_CONTEXT\n" + h.readBlocks(page, "backup restore", "node install", "backup open"))
	h.checkMail()
	h.onCA(variables + "SEALMQ_CONTEXT=~/prod/context.toml\n" + h.readBlocks(page, "backup finish", "clock confirm",
		"--confirm", "sealmq-renew/cluster"))
	h.expect(h.onNode("grep root_key /etc/sealmq/config.toml; find /etc/sealmq /var/lib/sealmq -name root.key"),
		`^root_key = "cred:sealmq-root"\n$`)
}

func (h host) useRestored() {
	h.checkMail()
	h.skipMonths()
	h.checkRenewal()
}
