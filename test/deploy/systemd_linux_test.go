package deploy

import (
	"context"
	"encoding/pem"
	"io"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

// TestSystemd follows the manual under a real systemd. It boots a guest several times, and runs again in there.
func TestSystemd(t *testing.T) {
	boots := map[string]func(host){"Install": host.install, "Restore": host.restore, "Restored": host.checkMail}
	if name := os.Getenv(bootVariable); name != "" {
		boots[name](newHost(t))
		return
	}
	g := newGuest(t)
	for _, name := range []string{"Install", "Restore", "Restored"} {
		if !t.Run(name, func(t *testing.T) { g.boot(t, name) }) {
			return
		}
	}
}

// host is the inside of the guest. It has the node n1, the CA machine, and a bucket at an address that is not private.
type host struct{ *testing.T }

const bucketIP = "203.0.113.10"

func newHost(t *testing.T) host {
	if !strings.Contains(readFile(t, "/proc/cmdline"), bootVariable) {
		t.Fatal(bootVariable + " is set outside the guest")
	}
	h := host{t}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(run(t, "journalctl", "--boot", "--unit=sealmq*", "--lines=30"))
		}
	})
	h.onNode("ip address add 10.0.0.1/32 dev lo; ip address add " + bucketIP + "/32 dev lo")
	return h
}

// onNode runs a script as root on the node's host, and returns all that it prints.
func (h host) onNode(script string, wrapper ...string) string {
	h.Helper()
	ctx, cancel := context.WithTimeout(h.Context(), 20*time.Minute)
	defer cancel()
	line := append(wrapper, "bash", "-euo", "pipefail", "-c", `trap 'echo "failed: $BASH_COMMAND"' ERR; cd; `+script)
	c := exec.CommandContext(ctx, line[0], line[1:]...)
	var printed strings.Builder
	c.Stdout = io.MultiWriter(h.Output(), &printed)
	c.Stderr, c.WaitDelay = c.Stdout, time.Minute
	must(h.T, c.Run())
	return printed.String()
}

// onCA runs a script on the CA machine, which is a mount namespace without the node's configuration.
func (h host) onCA(script string) string {
	h.Helper()
	return h.onNode(`if [ -d /etc/sealmq ]; then mount -t tmpfs hidden /etc/sealmq; fi
		ssh() { shift; env -i PATH="$PATH" nsenter --target 1 --mount "$@"; }
		export SEALMQ_CONTEXT=/var/lib/sealmq-renew/cluster/context.toml
		`+script, "unshare", "--mount")
}

func (h host) expect(printed, pattern string) {
	h.Helper()
	if !regexp.MustCompile(pattern).MatchString(printed) {
		h.Fatalf("the output does not match %s", pattern)
	}
}

var otherNodes = regexp.MustCompile(` --member n[23]=\S+| n2 n3|ssh root@10.0.0.[23] .*`)

// readBlocks returns for each text the first block that has it in a page of the installed manual, without n2 and n3.
func (h host) readBlocks(page string, texts ...string) (script string) {
	h.Helper()
	manual := operator{T: h.T}
	for _, m := range shellBlock.FindAllStringSubmatch(readFile(h.T, "/usr/share/doc/sealmq/operating/"+page), -1) {
		manual.blocks = append(manual.blocks, otherNodes.ReplaceAllString(m[1], ""))
	}
	for _, text := range texts {
		script += manual.findBlock(text)
	}
	return script
}

// checkMail waits for the node, and opens the message from the first boot.
func (h host) checkMail() {
	h.Helper()
	h.expect(h.onCA(billing+"--timeout 5m peek billing.orders"), "order 18")
}

func (h host) install() {
	h.onNode(`dpkg --install sealmq.deb; systemctl --version
		for who in nodes verify prune; do
			printf 'AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=secret\n' $who >$who.env
		done`)
	h.onCA(h.readBlocks("deploy.md", "sealmq init", "node install", "service add") +
		"sealmq --context ~/shop.creds send billing.orders 'order 18'")
	h.rotateRootKey()
}

func (h host) rotateRootKey() {
	h.onNode(h.readBlocks("keys.md", "--credential") + `
		sed -i 's/^root_key = .*/root_key = "cred:sealmq-root-2"\nold_&/' /etc/sealmq/config.toml
		systemctl restart sealmq`)
	h.checkMail()
	h.onCA(h.readBlocks("keys.md", "rotate --root"))

	// The node also starts if the drop-in of the destroyed key is forgotten.
	h.onNode(`sed -i /^old_root_key/d /etc/sealmq/config.toml
		rm /etc/credstore.encrypted/sealmq-root; systemctl restart sealmq`)
	h.checkMail()
	h.onNode(h.readBlocks("keys.md", "credstore") + "sealmq doctor --config /etc/sealmq/config.toml")
	h.expect(h.onCA("sealmq doctor --security || true"), `\[root_key_beside_data\]`)
}

func (h host) startBucket() {
	store := httptest.NewUnstartedServer(s3test.NewForChildren(h.T)) // Its certificate is for *.example.com.
	listener, err := net.Listen("tcp", bucketIP+":443")
	must(h.T, err)
	store.Listener = listener
	store.StartTLS()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: store.Certificate().Raw})
	must(h.T, os.WriteFile("/etc/ssl/certs/ca-certificates.crt", certificate, 0o644))
	h.onNode("echo " + bucketIP + " s3.example.com >>/etc/hosts")
}

func (h host) backUp() {
	h.startBucket()
	setUp := h.readBlocks("deploy.md", "backup init")
	allow := "cd /var/lib/sealmq-renew\n" + h.readBlocks("nodes.md", "--allow-address")
	h.onCA("sealmq backup key new ann.key; sealmq backup key new bob.key\n" +
		strings.Replace(allow, "203.0.113.0/24", "192.0.2.0/24", 1))
	h.checkMail()
	initBackups, _, _ := strings.Cut(setUp, "\n")
	h.expect(h.onCA("! "+initBackups), "--allow-address")
	h.onCA(allow)
	h.checkMail()
	// The jobs refuse the host of a node, which this CA machine also is.
	h.onNode(`mkdir /etc/systemd/system/sealmq-.service.d
		printf '[Unit]\nAssertPathExists=\n' >/etc/systemd/system/sealmq-.service.d/shared-host.conf`)
	h.onCA(setUp + h.readBlocks("deploy.md", "job install", "backup kit") + "sealmq job install report")
}

func (h host) restore() {
	const page = "disaster-recovery.md"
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
