package toolstest

import (
	"bufio"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/web/issuer"
	"github.com/sealmq/sealmq/wire"
)

// firstLine starts a program, and returns the first line that it prints and a function that stops it.
func firstLine(h *clitest.Host, line ...string) (first string, stop func()) {
	c := exec.CommandContext(h.Context(), line[0], line[1:]...)
	c.Stderr, c.Env = h.Output(), append(c.Environ(), "HOME="+h.TempDir(), "XDG_CONFIG_HOME=")
	out, err := c.StdoutPipe()
	h.OK(err)
	h.OK(c.Start())
	h.Cleanup(func() { c.Wait() })
	first, err = bufio.NewReader(out).ReadString('\n')
	h.OK(err)
	return first, func() {
		h.OK(c.Process.Signal(syscall.SIGTERM))
		h.OK(c.Wait())
	}
}

// opens reports whether sealmq-web accepts an invitation.
func opens(h *clitest.Host, browser *http.Client, link string) bool {
	page, code, _ := strings.Cut(link, "#")
	shown, err := browser.Get(page)
	h.OK(err)
	form, err := io.ReadAll(shown.Body)
	h.OK(errors.Join(err, shown.Body.Close()))
	target, err := shown.Request.URL.Parse(h.Find(string(form), `<form method="post" action="(.*?)"`))
	h.OK(err)
	answer, err := browser.PostForm(target.String(), url.Values{"invitation": {code}})
	h.OK(err)
	defer browser.CloseIdleConnections()
	return answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
}

// TestWebDeployment creates the files as docs/operating/console.md says, and runs the commands of the unit and of
// the pod.
func TestWebDeployment(t *testing.T) {
	h := clitest.NewHost(t, "1")
	h.ComesUp()
	root, page := filepath.Dir(h.Dir), h.Read(clitest.Path("docs/operating/console.md"))
	shell := func(script string) string {
		c := exec.Command("sh", "-ec", script)
		c.Dir, c.Stderr = root, t.Output()
		out, err := c.Output()
		h.OK(err)
		return string(out)
	}

	// This server lends its certificate for *.example.com, and a client that trusts it.
	lender := httptest.NewTLSServer(nil)
	lender.Close()
	address, browser := "127.0.0.1:"+clitest.ReservePort(t), lender.Client()
	browser.Transport.(*http.Transport).DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	key, err := x509.MarshalPKCS8PrivateKey(lender.TLS.Certificates[0].PrivateKey)
	h.OK(err)
	for name, block := range map[string]*pem.Block{
		"tls.crt": {Type: "CERTIFICATE", Bytes: lender.Certificate().Raw}, "tls.key": {Type: "PRIVATE KEY", Bytes: key},
	} {
		h.OK(os.WriteFile(filepath.Join(root, name), pem.EncodeToMemory(block), 0o600))
	}
	shell("ln -s c cluster; mkdir etc\n" + h.Find(page, `\n(sealmq .* issuer new .*)`) + " --listen " + address +
		"\ninstall -m 400 " + h.Find(page, `\ninstall -m 640 -g sealmq-web (.*) /etc/sealmq-web/`) + " etc\nrm -r web")

	places := strings.NewReplacer("/usr/bin/", "", "/etc/sealmq-web", root+"/etc", ",", "")
	manifests := h.Read(clitest.Path("deploy/kubernetes-web.yaml"))
	unit := places.Replace(h.Find(h.Read(clitest.Path("deploy/sealmq-web.service")), `\nExecStart=(.*)`))
	var invitation string
	for _, line := range []string{unit, places.Replace(h.Find(manifests, `command: \[(.*)\]`))} {
		_, stop := firstLine(h, strings.Fields(line)...)
		probe, err := browser.Get("https://" + address + h.Find(manifests, `httpGet: \{path: (\S+),`))
		if h.OK(err); probe.Body.Close() != nil || probe.StatusCode != http.StatusOK {
			t.Errorf("%s: the probe gets %s", line, probe.Status)
		}
		if invitation == "" {
			invitation = h.Find(shell(h.Find(page, `\n(sealmq .* account add .*)`)), `(https://mq.example.com/\S+)`)
		}
		if !opens(h, browser, invitation) {
			t.Errorf("%s: the invitation is refused", line)
		}
		stop()
	}

	// systemd does not restart it after these.
	shell(`refuses() { status=0; ` + unit + ` 2>said || status=$?; [ $status = 2 ]; grep "$1" said; }
		mv etc/web.key .; refuses web.key; mv web.key etc
		sealmq --context cluster/context.toml block issuer/web --yes; refuses issuer/web`)
}

func TestDevWithWeb(t *testing.T) {
	t.Parallel()
	h := &clitest.Host{T: t, Dir: filepath.Join(t.TempDir(), "d")}
	command := strings.Fields(h.Find(h.Read(clitest.Path("docs/operating/console.md")), `\nsealmq (dev .*)`))
	command = append(command, "--data", h.Dir, "--nodes", "1", "--port", clitest.ReservePort(t), "-o", "json")
	start := func(more ...string) (*api.DevWeb, func()) {
		line, stop := firstLine(h, append(append([]string{"sealmq"}, command...), more...)...)
		var doc api.Dev
		h.OK(json.Unmarshal([]byte(line), &doc))
		return doc.Web, stop
	}
	browser := &http.Client{Transport: new(http.Transport)}

	first, stop := start("--web-port", clitest.ReservePort(t))
	if !opens(h, browser, first.Invitation) {
		t.Errorf("%+v does not work", first)
	}
	stop()
	if _, err := browser.Get(first.URL + "/livez"); err == nil {
		t.Error("sealmq-web has outlived the cluster")
	}
	h.Exits(2, "omit --web-port", append(command, "--web-port", "1")...)

	second, stop := start()
	if second.URL != first.URL || !opens(h, browser, second.Invitation) || opens(h, browser, first.Invitation) {
		t.Errorf("%+v does not replace %+v", second, first)
	}
	issuerFiles, err := issuer.ReadFiles(filepath.Join(h.Dir, "web", "context.toml"))
	h.OK(err)
	web, err := issuer.Open(issuerFiles, "test")
	h.OK(err)
	accounts, err := web.Accounts(t.Context(), &wire.AccountList{Only: second.Account, Limit: 1})
	h.OK(err)
	a := accounts.Items[0]
	h.OK(web.Store(t.Context(), &wire.AccountStore{
		Name: a.Name, ID: a.ID, Version: a.Version, Event: wire.EventEnrol, Method: wire.MethodPasskey,
		Methods: wire.MethodPasskey, Sealed: []byte("a passkey"),
	}))
	web.Close()
	stop()

	third, stop := start()
	if stop(); third.Invitation != "" {
		t.Error("a restart has deleted the credentials")
	}
}
