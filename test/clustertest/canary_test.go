package clustertest

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"io"
	"io/fs"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// canaries returns bytes that must not be on any disk, in every form in which they might be there.
func canaries(names map[string][]byte) map[string][]byte {
	all := map[string][]byte{}
	for name, b := range names {
		all[name] = b
		all[name+" in hex"] = []byte(hex.EncodeToString(b))
		all[name+" in HEX"] = []byte(strings.ToUpper(hex.EncodeToString(b)))
		// In Base64 the text depends on which of three places the bytes begin at, and its ends depend on the bytes
		// around them.
		for shift := range 3 {
			text := base64.StdEncoding.EncodeToString(append(make([]byte, shift), b...))
			all[name+" in base64"+string(rune('0'+shift))] = []byte(text[4 : len(text)-4])
		}
	}
	return all
}

// scan reads every byte of a directory, and reports the canaries that it finds.
func scan(t *testing.T, dir string, all map[string][]byte) (bytesRead int) {
	t.Helper()
	err := files.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		for name, canary := range all {
			if strings.Contains(d.Name(), string(canary)) {
				t.Errorf("%s: its name holds %s", path, name)
			}
		}
		if !d.Type().IsRegular() {
			return nil
		}
		b, err := files.ReadFile(path)
		if err != nil {
			return err
		}
		bytesRead += len(b)
		for name, canary := range all {
			if bytes.Contains(b, canary) {
				t.Errorf("%s holds %s", path, name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytesRead
}

// TestNothingReadableOnDisk puts known bytes wherever clients can put any. It then looks for them on the disks: in the
// log, in the stores after a flush, and again after a restart.
func TestNothingReadableOnDisk(t *testing.T) { simulate(t, testNothingReadableOnDisk) }

func testNothingReadableOnDisk(t *testing.T) {
	testkit.NotInShortRace(t)
	c := startCluster(t, 3, 2, nil)
	owner, mailbox := "canaryowner", "canary.mailbox-name"
	box := c.owned(t, owner, mailbox)
	c.grant(t, "canarysubject", wire.ActionSend, "canary.granted-pattern.*")
	conn := c.leading(t, owner, mailbox)
	s := newSender(box)
	copy(s.init[20:], "canary in the session header")
	s.session = wire.SessionID(box.ID, s.init)
	copy(s.producer[:], "canaryPR")
	body := sealed(3000)
	copy(body[1000:], "canary in what the client sealed")
	small := sealed(60)
	copy(small[20:], "canary in a small message")
	results(t, conn.call(s.batch(body, small)), wire.CodeOK)
	s.put(conn, 200)
	record := sealed(500)
	copy(record, "canary in a key record")
	expect[*wire.Done](t, conn.call(&wire.KeyRecordPublish{Mailbox: box, Name: mailbox, Version: 1,
		OwnerKey: [32]byte{1}, Record: record}))
	d := expect[*wire.Deliver](t, conn.call(pull(box)))
	m := nack(d, wire.NackReject, 2)
	m.Detail = []byte("canary in a nack detail")
	conn.call(m)
	conn.call(ack(d, 5, 6, 7))

	key, err := files.ReadFile(c.nodes["n1"].RootKey)
	if err != nil {
		t.Fatal(err)
	}
	all := canaries(map[string][]byte{
		"an owner": []byte(owner), "a mailbox": []byte(mailbox), "a subject": []byte("canarysubject"),
		"a pattern": []byte("canary.granted-pattern"), "a session header": s.init[20:60], "a body": body[1000:1040],
		"a small body": small[15:50], "a record": record[:40], "a nack detail": m.Detail, "a producer": s.producer[:],
		"the root key": key[:32], "a mailbox id": box.ID[:],
	})
	// The scanner must find bytes that are there.
	probe := tempDir(t)
	write(t, filepath.Join(probe, "x"), []byte("..."+base64.StdEncoding.EncodeToString([]byte("12"+owner))+"..."))
	found := false
	for _, canary := range all {
		b, _ := files.ReadFile(filepath.Join(probe, "x"))
		found = found || bytes.Contains(b, canary)
	}
	if !found {
		t.Fatal("the scanner is blind")
	}
	look := func(when string) {
		t.Helper()
		for _, name := range c.names {
			if n := scan(t, c.nodes[name].DataDir, all); n < 10_000 {
				t.Errorf("%s: only %d bytes of %s were looked at", when, n, name)
			}
		}
	}
	look("running")
	if err := c.stop(); err != nil { // flushes the stores
		t.Fatal(err)
	}
	look("stopped")
	if err := c.start(c.names...); err != nil {
		t.Fatal(err)
	}
	look("restarted")
	again := c.leading(t, owner, mailbox)
	if got := retry[*wire.Deliver](t, again, pull(box)); len(got.Items) == 0 || got.Items[0].Seq != 2 {
		t.Errorf("after the restart: %v", seqs(got))
	}
	// The logs have no names either.
	for _, word := range []string{owner, mailbox, "canarysubject"} {
		if strings.Contains(c.logs.String(), word) {
			t.Errorf("the logs say %q", word)
		}
	}
}

// reissue gives a listener of a node another certificate until the test ends.
func reissue(t *testing.T, c *cluster, kind, node string, to broker.TLSFiles) {
	t.Helper()
	a, err := pki.LoadAuthority(local.CADir(c.dir), pki.Kind(kind))
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := a.IssueNode(node, []string{c.host("n1")}, 0)
	if err != nil {
		t.Fatal(err)
	}
	for path, b := range map[string][]byte{to.Cert: leaf.CertPEM, to.Key: leaf.KeyPEM} {
		before, err := files.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { write(t, path, before) })
		write(t, path, b)
	}
}

// TestOperatorListener checks that only operators get the probes and the metrics, and that these have no names in them.
func TestOperatorListener(t *testing.T) { simulate(t, testOperatorListener) }

func testOperatorListener(t *testing.T) {
	c := startCluster(t, 1, 1, withOperatorListener)
	box := c.owned(t, "metricowner", "metric.box")
	conn := c.leading(t, "metricowner", "metric.box")
	s := newSender(box)
	s.put(conn, 3)
	bad := s.batch(sealed(50))
	bad.Items[0].Header.NotAfterMinutes -= 60
	conn.call(bad)
	d := expect[*wire.Deliver](t, conn.call(pull(box)))
	conn.call(ack(d, 1, 2))

	address := c.node("n1").OperatorAddress().String()
	get := func(who, path string) (int, string) {
		t.Helper()
		client := webClient(c.tlsConfig(c.certificate(t, who)))
		defer client.CloseIdleConnections()
		response, err := client.Get("https://" + address + path)
		if err != nil {
			return 0, err.Error()
		}
		defer response.Body.Close()
		b, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, string(b)
	}
	for path, want := range map[string]int{"/livez": 200, "/readyz": 200, "/metrics": 200, "/": 404,
		"/debug/pprof/": 404} {
		if status, body := get("operator/admin", path); status != want {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
	if status, _ := get("metricowner", "/metrics"); status != http.StatusForbidden {
		t.Errorf("a service gets in: %d", status)
	}
	eventually(t, "the cluster to keep a client's certificate", func() bool {
		return c.node("n1").Metric("sealmq_client_certificate_expiry_timestamp_seconds", "false") > 0
	})
	_, metrics := get("operator/admin", "/metrics")
	for _, line := range []string{
		`sealmq_sends_total{node="n1"} 3`, `sealmq_deliveries_total{node="n1"} 3`, `sealmq_acks_total{node="n1"} 2`,
		`sealmq_errors_total{code="clock_skew",node="n1"} 1`, `sealmq_group_leading{group="1",node="n1"} 1`,
		`sealmq_commit_seconds_count{node="n1"}`, `sealmq_fsync_seconds_count{node="n1"}`,
		`sealmq_connections{node="n1"} 1`, `sealmq_cluster_nodes{node="n1"} 1`, `process_start_time_seconds{node="n1"}`,
		`sealmq_journal_bytes{node="n1"}`, `sealmq_state_bytes{node="n1"}`, `sealmq_memory_entries_bytes{node="n1"}`,
		`sealmq_memory_outboxes_bytes{node="n1"}`, `sealmq_certificate_expiry_seconds{listener="client",node="n1"}`,
		`sealmq_certificate_expiry_seconds{listener="peer",node="n1"}`,
		`sealmq_certificate_expiry_seconds{listener="operator",node="n1"}`,
		`sealmq_group_applied_index{group="0",node="n1"}`, `sealmq_group_commit_index{group="1",node="n1"}`,
	} {
		if !strings.Contains(metrics, line) {
			t.Errorf("there is no %s", line)
		}
	}
	for _, word := range []string{"metric.box", "metricowner", "admin", "mailbox=", "principal=", `code="ok"`} {
		if strings.Contains(metrics, word) {
			t.Errorf("the metrics say %q", word)
		}
	}
	checkMetricsNamed(t, metrics)
	random := make([]byte, 1<<20)
	rand.Read(random)
	client := webClient(c.tlsConfig(c.certificate(t, "operator/admin")))
	defer client.CloseIdleConnections()
	if response, err := client.Post("https://"+address+"/livez", "text/plain", bytes.NewReader(random)); err == nil {
		response.Body.Close()
		if response.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("a post: %v", response.Status)
		}
	}
	c.certificate(t, "operator/leaver")
	retry[*wire.BlockAddReply](t, c.leader(t, "operator/admin", 0), &wire.BlockAdd{Subject: "operator/leaver"})
	if status, _ := get("operator/leaver", "/metrics"); status != http.StatusForbidden {
		t.Errorf("a blocked operator gets in: %d", status)
	}
}

// TestReload checks that new certificates are used without a restart, and that the error names bad ones, which change
// nothing.
func TestReload(t *testing.T) { simulate(t, testReload) }

func testReload(t *testing.T) {
	c := startCluster(t, 1, 1, nil)
	b, files := c.node("n1"), c.nodes["n1"].Client.TLS
	shown := func() string {
		conn := c.handshake(t, "n1", c.certificate(t, "you"))
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	first := shown()
	old := c.dial(t, "n1", "you")
	reissue(t, c, "client", "n1", files)
	if err := b.Reload(); err != nil {
		t.Fatal(err)
	}
	second := shown()
	if second == first {
		t.Error("the certificate is still the old one")
	}
	expect[*wire.Pong](t, old.call(&wire.Ping{}))
	for name, damage := range map[string]func(){
		"another node's": func() { reissue(t, c, "client", "n2", files) },
		"another kind":   func() { reissue(t, c, "peer", "n1", files) },
		"garbage":        func() { write(t, files.Cert, []byte("garbage")) },
	} {
		damage()
		if err := b.Reload(); err == nil || !strings.Contains(err.Error(), "client") {
			t.Errorf("%s: %v", name, err)
		}
		if shown() != second {
			t.Errorf("%s: the certificate has changed", name)
		}
	}
}
