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
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// holders is a cluster whose clients have their files on another host than the CAs.
type holders struct {
	*cluster
	t    *testing.T
	host string
}

func newHolders(t *testing.T) *holders {
	h := &holders{cluster: startCluster(t, 1, 1, nil), t: t}
	h.host = filepath.Join(h.dir, "host")
	check(t, files.MkdirAll(filepath.Join(h.host, "id"), 0o700))
	o := h.nodes["n1"]
	for _, dir := range []string{h.dir, h.host} {
		check(t, harness.NewContext(o.Cluster, o.Members, "nobody").Save(local.ContextFile(dir)))
	}
	h.copyCA(pki.Client)
	return h
}

func (h *holders) copyCA(kind pki.Kind) {
	text := try(files.ReadFile(pki.CertFile(local.CADir(h.dir), kind))).in(h.t)
	check(h.t, durable.Replace(local.TrustFile(h.host, kind), text))
}

func (h *holders) create(name string, role local.Role, lifetime time.Duration) client.Options {
	check(h.t, harness.CreateIdentity(h.dir, name, role, lifetime))
	check(h.t, files.Rename(local.IdentityDir(h.dir, name), local.IdentityDir(h.host, name)))
	return client.FromContext(local.ContextFile(h.host)).As(name)
}

func (h *holders) renewal() *renewal.Renewal {
	return &renewal.Renewal{CA: local.CADir(h.dir), Timeout: time.Minute, Say: h.t.Logf}
}

func (h *holders) renew(unattended *bool, names ...string) {
	r := h.renewal()
	r.Life, r.Unattended = pki.LeafLifetime, unattended
	if report := try(r.Run(h.t.Context(), names)).in(h.t); len(report.Failed) > 0 {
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

func TestOperatorsFetchRenewals(t *testing.T) { simulate(t, testOperatorsFetchRenewals) }

func testOperatorsFetchRenewals(t *testing.T) {
	testkit.NotInShortRace(t)
	h := newHolders(t)
	ann, job := h.create("ann", local.Operator, time.Minute), h.create("job", local.Operator, time.Minute)
	guest, monitor := h.create("guest", local.Operator, time.Minute), h.create("metrics", local.Monitor, time.Minute)
	check(t, h.runOnce(job))
	h.renew(nil, "operator/ann", "operator/job", "monitor/metrics")
	check(t, h.runOnce(ann))
	status := try(admin.New(harness.Connect(t, ann)).Status(t.Context())).in(t)
	if first, _ := status.Nodes[0].Info.Expiring(false); first.Principal != "operator/job" || first.Due != 1 {
		t.Errorf("a renewal that was not fetched hides the expiry: %+v", first)
	}

	if h.runOnce(monitor) == nil {
		t.Error("a monitor has connected")
	}
	monitor.Lazy = true
	if c := try(harness.Connect(t, monitor).FetchCertificate(t.Context())).in(t); time.Until(c.NotAfter) < time.Hour {
		t.Errorf("the monitor's certificate expires at %v", c.NotAfter)
	}
	dir := local.IdentityDir(h.host, "metrics")
	conn := try(h.renewals("n1", try(pki.LoadCredentials(pki.Files{
		Cert: filepath.Join(dir, "client.crt"), Key: filepath.Join(dir, "client.key"),
		CAs: []string{local.TrustFile(h.host, pki.Client)},
	})).in(t))).in(t)
	for _, m := range []wire.Message{&wire.PrincipalList{Limit: 1}, &wire.SlotMap{}} {
		if f, ok := try(conn.ask(m)).in(t).(*wire.Failure); !ok || f.Code != wire.CodePermissionDenied {
			t.Errorf("%v of a monitor: %v", m.Type(), f)
		}
	}
	conn.tls.Close()

	time.Sleep(time.Minute)
	h.renew(nil)
	check(t, h.runOnce(ann))
	h.renew(new(true), "operator/job")
	h.renew(new(false), "operator/job")
	for _, expired := range []client.Options{job, guest} {
		if err := h.runOnce(expired); !errors.Is(err, client.CodeUnauthenticated) {
			t.Errorf("with an expired certificate: %v", err)
		}
	}
	h.renew(new(true), "operator/job")
	h.renew(nil, "operator/job")
	check(t, h.runOnce(job))
}

func TestFinishNamesWhoUsesTheOldCAs(t *testing.T) { simulate(t, testFinishNamesWhoUsesTheOldCAs) }

func testFinishNamesWhoUsesTheOldCAs(t *testing.T) {
	testkit.NotInShortRace(t)
	h := newHolders(t)
	ca := local.CADir(h.dir)
	lazy, pod := h.create("lazy", local.Service, 0), h.create("pod", local.Service, 0)
	job := h.create("job", local.Operator, 0)
	h.renew(new(true), "operator/job")
	read := func(name string) []byte {
		return try(files.ReadFile(filepath.Join(local.IdentityDir(h.host, "pod"), name))).in(t)
	}
	readOnly := pod
	readOnly.Certificate = new(try(tls.X509KeyPair(read("client.crt"), read("client.key"))).in(t))
	refuses := func(names string) {
		t.Helper()
		time.Sleep(2 * time.Second)
		err := h.renewal().RetireAuthorities(t.Context())
		if err == nil || !strings.HasSuffix(err.Error(), "old CAs: "+names) {
			t.Fatalf("got %v, want %s", err, names)
		}
	}

	check(t, local.AddAuthorities(ca))
	h.copyCA(pki.Client)
	check(t, errors.Join(h.node("n1").Reload(), local.SwitchAuthorities(ca)))
	h.renew(nil)
	check(t, h.node("n1").Reload())
	refuses("lazy, pod, operator/job")

	// The pod has its renewal only in memory, and the job does not take a new CA on a node's word.
	lazy.Lazy = true
	harness.Connect(t, lazy)
	running := harness.Connect(t, readOnly)
	check(t, h.runOnce(job))
	check(t, h.stop())
	h.running["n1"] = try(openNode(t.Context(), h.nodes["n1"])).in(t)
	try(client.Collect(running.Mailboxes(t.Context(), client.MailboxFilter{}))).in(t)
	try(running.FetchCertificate(t.Context())).in(t)
	refuses("pod, operator/job")

	check(t, h.runOnce(pod))
	refuses("operator/job")
	h.copyCA(pki.Operator)
	check(t, errors.Join(h.runOnce(job), h.runOnce(readOnly)))
	refuses("pod")

	harness.Connect(t, readOnly) // Another host of the pod keeps running with the old files.
	check(t, h.runOnce(pod))
	finish, said := h.renewal(), ""
	finish.Say = func(format string, args ...any) { said += fmt.Sprintf(format, args...) }
	check(t, finish.RetireAuthorities(t.Context()))
	if !strings.Contains(said, "opened with the old CAs: pod.") {
		t.Errorf("the running pod is not named: %s", said)
	}
	lazy.Lazy = false
	check(t, errors.Join(h.node("n1").Reload(), h.runOnce(pod), h.runOnce(job), h.runOnce(lazy)))
}
