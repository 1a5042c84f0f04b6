package clustertest

import (
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

// holders is a cluster whose clients have their files on another host than the CAs.
type holders struct {
	*Cluster
	t    *testing.T
	host string
}

func newHolders(t *testing.T) *holders {
	h := &holders{Cluster: StartCluster(t, 1, 1, nil), t: t}
	h.host = filepath.Join(h.Dir, "host")
	Check(t, files.MkdirAll(filepath.Join(h.host, "id"), 0o700))
	o := h.Nodes["n1"]
	for _, dir := range []string{h.Dir, h.host} {
		Check(t, harness.NewContext(o.Cluster, o.Members, "nobody").Save(tree.ContextFile(dir)))
	}
	h.copyCA(pki.Client)
	return h
}

func (h *holders) copyCA(kind pki.Kind) {
	text := Try(files.ReadFile(pki.CertFile(tree.CADir(h.Dir), kind))).In(h.t)
	Check(h.t, durable.Replace(tree.TrustFile(h.host, kind), text))
}

func (h *holders) create(name string, role pki.Role, lifetime time.Duration) client.Options {
	Check(h.t, harness.CreateIdentity(h.Dir, name, role, lifetime))
	Check(h.t, files.Rename(tree.IdentityDir(h.Dir, name), tree.IdentityDir(h.host, name)))
	return client.FromContext(tree.ContextFile(h.host)).As(name)
}

func (h *holders) renewal() *renewal.Renewal {
	return &renewal.Renewal{CA: tree.CADir(h.Dir), Timeout: time.Minute, Say: h.t.Logf}
}

func (h *holders) renew(unattended *bool, names ...string) {
	r := h.renewal()
	r.Life, r.Unattended = pki.LeafLifetime, unattended
	if report := Try(r.Run(h.t.Context(), names)).In(h.t); len(report.Failed) > 0 {
		h.t.Fatal(report.Failed)
	}
}

// runOnce is a process that connects and exits.
func (h *holders) runOnce(o client.Options) error {
	c, err := client.Connect(h.t.Context(), o)
	if err == nil {
		c.Close()
	}
	time.Sleep(2 * time.Second)
	return err
}

func TestOperatorsFetchRenewals(t *testing.T) { Simulate(t, testOperatorsFetchRenewals) }

func testOperatorsFetchRenewals(t *testing.T) {
	h := newHolders(t)
	ann, job := h.create("ann", pki.Human, time.Minute), h.create("job", pki.Human, time.Minute)
	guest, monitor := h.create("guest", pki.Human, time.Minute), h.create("metrics", pki.Monitor, time.Minute)
	Check(t, h.runOnce(job))
	h.renew(nil, "operator/ann", "operator/job", "monitor/metrics")
	Check(t, h.runOnce(ann))
	status := Try(admin.New(harness.Connect(t, ann)).Status(t.Context())).In(t)
	if first, _ := status.Nodes[0].Info.Expiring(false); first.Principal != "operator/job" || first.Due != 1 {
		t.Errorf("a renewal that was not fetched hides the expiry: %+v", first)
	}

	if h.runOnce(monitor) == nil {
		t.Error("a monitor has connected")
	}
	monitor.Lazy = true
	if c := Try(harness.Connect(t, monitor).FetchCertificate(t.Context())).In(t); time.Until(c.NotAfter) < time.Hour {
		t.Errorf("the monitor's certificate expires at %v", c.NotAfter)
	}
	dir := tree.IdentityDir(h.host, "metrics")
	conn := Try(h.Renewals("n1", Try(pki.LoadCredentials(pki.Files{
		Cert: filepath.Join(dir, "client.crt"), Key: filepath.Join(dir, "client.key"),
		CAs: []string{tree.TrustFile(h.host, pki.Client)},
	})).In(t))).In(t)
	for _, m := range []wire.Message{&wire.PrincipalList{Limit: 1}, &wire.SlotMap{}} {
		if f, ok := Try(conn.Ask(m)).In(t).(*wire.Failure); !ok || f.Code != wire.CodePermissionDenied {
			t.Errorf("%v of a monitor: %v", m.Type(), f)
		}
	}
	conn.Tls.Close()

	time.Sleep(time.Minute)
	h.renew(nil)
	Check(t, h.runOnce(ann))
	h.renew(new(true), "operator/job")
	h.renew(new(false), "operator/job")
	for _, expired := range []client.Options{job, guest} {
		if err := h.runOnce(expired); !errors.Is(err, client.CodeUnauthenticated) {
			t.Errorf("with an expired certificate: %v", err)
		}
	}
	h.renew(new(true), "operator/job")
	h.renew(nil, "operator/job")
	Check(t, h.runOnce(job))
}

func TestFinishNamesWhoUsesTheOldCAs(t *testing.T) { Simulate(t, testFinishNamesWhoUsesTheOldCAs) }

func testFinishNamesWhoUsesTheOldCAs(t *testing.T) {
	h := newHolders(t)
	caDir := tree.CADir(h.Dir)
	lazy, pod := h.create("lazy", pki.Service, 0), h.create("pod", pki.Service, 0)
	job := h.create("job", pki.Human, 0)
	h.renew(new(true), "operator/job")
	read := func(name string) []byte {
		return Try(files.ReadFile(filepath.Join(tree.IdentityDir(h.host, "pod"), name))).In(t)
	}
	readOnly := pod
	readOnly.Certificate = new(Try(tls.X509KeyPair(read("client.crt"), read("client.key"))).In(t))
	refuses := func(names string) {
		t.Helper()
		time.Sleep(2 * time.Second)
		err := h.renewal().RetireAuthorities(t.Context())
		if err == nil || !strings.HasSuffix(err.Error(), "old CAs: "+names) {
			t.Fatalf("got %v, want %s", err, names)
		}
	}

	Check(t, ca.AddAuthorities(caDir))
	h.copyCA(pki.Client)
	Check(t, errors.Join(h.Node("n1").Reload(), ca.SwitchAuthorities(caDir)))
	h.renew(nil)
	Check(t, h.Node("n1").Reload())
	refuses("lazy, pod, operator/job")

	// The pod has its renewal only in memory, and the job does not take a new CA on a node's word.
	lazy.Lazy = true
	harness.Connect(t, lazy)
	running := harness.Connect(t, readOnly)
	Check(t, h.runOnce(job))
	Check(t, h.Stop())
	h.Running["n1"] = Try(OpenNode(t.Context(), h.Nodes["n1"])).In(t)
	Try(client.Collect(running.Mailboxes(t.Context(), client.MailboxFilter{}))).In(t)
	Try(running.FetchCertificate(t.Context())).In(t)
	refuses("pod, operator/job")

	Check(t, h.runOnce(pod))
	refuses("operator/job")
	h.copyCA(pki.Operator)
	Check(t, errors.Join(h.runOnce(job), h.runOnce(readOnly)))
	refuses("pod")

	harness.Connect(t, readOnly) // Another host of the pod keeps running with the old files.
	Check(t, h.runOnce(pod))
	finish, said := h.renewal(), ""
	finish.Say = func(format string, args ...any) { said += fmt.Sprintf(format, args...) }
	Check(t, finish.RetireAuthorities(t.Context()))
	if !strings.Contains(said, "opened with the old CAs: pod.") {
		t.Errorf("the running pod is not named: %s", said)
	}
	lazy.Lazy = false
	Check(t, errors.Join(h.Node("n1").Reload(), h.runOnce(pod), h.runOnce(job), h.runOnce(lazy)))
}
