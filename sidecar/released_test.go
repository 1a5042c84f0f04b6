package sidecar_test

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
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
	released.Check(t, "testdata/released.txt", listMetrics(page))
}

var (
	typeLine   = regexp.MustCompile(`(?m)^# TYPE (sealmq_\w+) (\w+)$`)
	sampleLine = regexp.MustCompile(`(?m)^(sealmq_\w+)\{(.*)\} `)
	labelPair  = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

func listMetrics(page string) (lines []string) {
	for _, m := range typeLine.FindAllStringSubmatch(page, -1) {
		lines = append(lines, "metric "+m[1]+" is a "+m[2])
	}
	for _, m := range sampleLine.FindAllStringSubmatch(page, -1) {
		for _, label := range labelPair.FindAllStringSubmatch(m[2], -1) {
			line := "metric " + m[1] + ", label " + label[1]
			switch label[1] {
			case "api", "event", "result": // The values of the other labels depend on the requests and the flags.
				line += "=" + label[2]
			}
			lines = append(lines, line)
		}
	}
	return lines
}
