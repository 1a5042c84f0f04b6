package clustertest

import (
	"bytes"
	"crypto/rand"
	"io"
	"net/http"
	"strings"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestOperatorListener checks that only operators get the probes and the metrics, and that these have no names in them.
func TestOperatorListener(t *testing.T) { Simulate(t, testOperatorListener) }

func testOperatorListener(t *testing.T) {
	c := StartCluster(t, 1, 1, WithOperatorListener)
	box := c.Owned(t, "metricowner", "metric.box")
	conn := c.Leading(t, "metricowner", "metric.box")
	s := NewSender(box)
	s.Put(conn, 3)
	bad := s.Batch(Sealed(50))
	bad.Items[0].Header.NotAfterMinutes -= 60
	conn.Call(bad)
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	conn.Call(Ack(d, 1, 2))

	address := c.Node("n1").OperatorAddress().String()
	get := func(who, path string) (int, string) {
		t.Helper()
		client := WebClient(c.TLSConfig(c.Certificate(t, who)))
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
	Eventually(t, "the cluster to keep a client's certificate", func() bool {
		return c.Node("n1").Metric("sealmq_client_certificate_expiry_timestamp_seconds", "false") > 0
	})
	_, metrics := get("operator/admin", "/metrics")
	for _, line := range []string{
		`sealmq_sends_total{node="n1"} 3`, `sealmq_deliveries_total{node="n1"} 3`, `sealmq_acks_total{node="n1"} 2`,
		`sealmq_errors_total{code="clock_skew",node="n1"} 1`, `sealmq_group_leading{group="1",node="n1"} 1`,
		`sealmq_commit_seconds_count{node="n1"}`, `sealmq_fsync_seconds_count{node="n1"}`,
		`sealmq_connections{node="n1"} 1`, `sealmq_cluster_nodes{node="n1"} 1`, `process_start_time_seconds{node="n1"}`,
		`sealmq_journal_bytes{node="n1"}`, `sealmq_state_bytes{node="n1"}`, `sealmq_memory_entries_bytes{node="n1"}`,
		`sealmq_memory_outboxes_bytes{node="n1"}`,
		`sealmq_certificate_expiry_timestamp_seconds{listener="client",node="n1"}`,
		`sealmq_certificate_expiry_timestamp_seconds{listener="peer",node="n1"}`,
		`sealmq_certificate_expiry_timestamp_seconds{listener="operator",node="n1"}`,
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
	client := WebClient(c.TLSConfig(c.Certificate(t, "operator/admin")))
	defer client.CloseIdleConnections()
	if response, err := client.Post("https://"+address+"/livez", "text/plain", bytes.NewReader(random)); err == nil {
		response.Body.Close()
		if response.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("a post: %v", response.Status)
		}
	}
	c.Certificate(t, "operator/leaver")
	Retry[*wire.BlockAddReply](t, c.Leader(t, "operator/admin", 0), &wire.BlockAdd{Subject: "operator/leaver"})
	if status, _ := get("operator/leaver", "/metrics"); status != http.StatusForbidden {
		t.Errorf("a blocked operator gets in: %d", status)
	}
}

// TestReload checks that new certificates are used without a restart, and that the error names bad ones, which change
// nothing.
func TestReload(t *testing.T) { Simulate(t, testReload) }

func testReload(t *testing.T) {
	c := StartCluster(t, 1, 1, nil)
	b, files := c.Node("n1"), c.Nodes["n1"].Client.TLS
	shown := func() string {
		conn := c.Handshake(t, "n1", c.Certificate(t, "you"))
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	first := shown()
	old := c.Dial(t, "n1", "you")
	Reissue(t, c, "client", "n1", files)
	if err := b.Reload(); err != nil {
		t.Fatal(err)
	}
	second := shown()
	if second == first {
		t.Error("the certificate is still the old one")
	}
	Expect[*wire.Pong](t, old.Call(&wire.Ping{}))
	for name, damage := range map[string]func(){
		"another node's": func() { Reissue(t, c, "client", "n2", files) },
		"another kind":   func() { Reissue(t, c, "peer", "n1", files) },
		"garbage":        func() { Write(t, files.Cert, []byte("garbage")) },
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
