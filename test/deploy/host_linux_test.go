package deploy

import (
	"context"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// host is the inside of the guest. It has the node n1, the CA machine, and servers at an address that is not private.
type host struct{ *testing.T }

const publicIP = "203.0.113.10"

func newHost(t *testing.T) host {
	if !strings.Contains(readFile(t, "/proc/cmdline"), bootVariable) {
		t.Fatal(bootVariable + " is set outside the guest")
	}
	h := host{t}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(run(t, "journalctl", "--boot", "--unit=sealmq*", "--lines=60"))
		}
	})
	h.onNode("ip address add 10.0.0.1/32 dev lo; ip address add " + publicIP + "/32 dev lo")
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
		if [ -e signer.env ]; then export $(cat signer.env); fi
		`+script, "unshare", "--mount")
}

func (h host) expect(printed, pattern string) {
	h.Helper()
	if !regexp.MustCompile(pattern).MatchString(printed) {
		h.Fatalf("the output does not match %s", pattern)
	}
}

// await repeats a command on the node's host until it succeeds.
func (h host) await(command string) {
	h.Helper()
	h.onNode("for _ in {1..120}; do if { " + command + "; } &>/dev/null; then exit; fi; sleep 1; done; " + command)
}

// serve answers HTTPS requests for a name below example.com, with a certificate that the guest trusts.
func (h host) serve(name, port string, handler http.Handler) {
	server := httptest.NewUnstartedServer(handler)
	listener, err := net.Listen("tcp", net.JoinHostPort(publicIP, port))
	must(h.T, err)
	server.Listener = listener
	server.StartTLS()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	must(h.T, os.WriteFile("/etc/ssl/certs/ca-certificates.crt", certificate, 0o644))
	h.onNode("echo " + publicIP + " " + name + " >>/etc/hosts")
}

// installPackage also lets the jobs and the console run, which refuse the host of a node.
func (h host) installPackage() {
	h.onNode(`dpkg --install sealmq.deb; systemctl --version
		for who in nodes verify prune; do
			printf 'AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=secret\n' $who >$who.env
		done
		mkdir /etc/systemd/system/sealmq-.service.d
		printf '[Unit]\nAssertPathExists=\n' >/etc/systemd/system/sealmq-.service.d/shared-host.conf`)
}

var otherNodes = regexp.MustCompile(` --member n[23]=\S+| n2 n3|ssh root@10.0.0.[23] .*`)

// readBlocks returns for each text the first block that has it in a page of the installed manual, without n2 and n3.
func (h host) readBlocks(page string, texts ...string) (script string) {
	h.Helper()
	manual := operator{T: h.T}
	for _, m := range shellBlock.FindAllStringSubmatch(readFile(h.T, "/usr/share/doc/sealmq/"+page), -1) {
		manual.blocks = append(manual.blocks, otherNodes.ReplaceAllString(m[1], ""))
	}
	for _, text := range texts {
		script += manual.findBlock(text)
	}
	return script
}
