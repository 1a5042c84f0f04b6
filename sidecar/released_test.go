package sidecar_test

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/push"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/testkit/released"
)

// Dashboards keep finding the sidecar's metrics, with their types, their labels and the labels' values.
func TestReleasedAPI(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	if _, err := cluster.Client("shop").EnsureMailboxes(t.Context(), client.MailboxSpec{Name: box}); err != nil {
		t.Fatal(err)
	}
	webhook := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(webhook.Close)
	b := bench{t, sidecartest.Start(t, cluster, "shop", func(c *sidecar.Config) {
		c.Push = push.Config{
			Destinations: []string{box + "=" + webhook.URL}, SecretFile: filepath.Join(t.TempDir(), "secret"),
			Concurrency: 1, Timeout: patience, MaxBody: 1 << 20,
		}
	})}
	// The metrics of requests appear with the first request to each API.
	b.want(200, "GET", "/v1/mailboxes/"+box, "")
	b.sqs("GetQueueAttributes", "", b.Token)
	page := ""
	harness.Eventually(t, "both requests are counted", func() bool {
		page = b.want(200, "GET", "/metrics", "")
		return strings.Contains(page, `_count{api="sqs"`) && strings.Contains(page, `_count{api="http"`)
	})
	released.Check(t, "testdata/released.txt", released.Metrics(page, "api", "event", "result"))
}
