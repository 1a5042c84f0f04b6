package clustertest

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit/doctable"
)

// checkMetricsNamed checks that a node has every metric and every value of a label that documents, alerts and the
// dashboard name.
func checkMetricsNamed(t *testing.T, metrics string) {
	checkMetricsPage(t, metrics)
	named := regexp.MustCompile(`\b(sealmq_[a-z_]+)(?:\{(\w+="\w+"))?`)
	for _, file := range []string{
		"operating/install.md", "operating/deploy.md", "operating/access-control.md", "operating/keys.md",
		"operating/nodes.md", "operating/node-repair.md", "reference/cluster.md", "operating/monitoring.md",
		"../deploy/monitoring/alerts.yml", "../deploy/monitoring/dashboard.json",
	} {
		for _, m := range named.FindAllStringSubmatch(string(Try(os.ReadFile("../../../docs/"+file)).In(t)), -1) {
			if strings.HasPrefix(m[1], "sealmq_mailbox_") { // These are off by default. See TestMailboxMetrics.
				continue
			}
			series := regexp.MustCompile(`(?m)^` + m[1] + `\{.*` + m[2])
			if !strings.Contains(metrics, "# TYPE "+m[1]+" histogram") && !series.MatchString(metrics) {
				t.Errorf("docs/%s names %s, which there is not", file, m[0])
			}
		}
	}
}

var update = flag.Bool("update", false, "write the table of metrics")

func checkMetricsPage(t *testing.T, metrics string) {
	table := doctable.Table{
		Page: "../../../docs/reference/health.md", Name: "metrics",
		Columns: []string{"Metric", "Labels", "Meaning", "Aggregate"},
	}
	family, label := regexp.MustCompile(`# HELP (sealmq_\w+) (.*)\n# TYPE .*\n(.*)`), regexp.MustCompile(`(\w+)="`)
	for _, m := range family.FindAllStringSubmatch(metrics, -1) {
		var labels []string
		for _, l := range label.FindAllStringSubmatch(m[3], -1) {
			if l[1] != "node" && l[1] != "le" {
				labels = append(labels, "`"+l[1]+"`")
			}
		}
		table.Rows = append(table.Rows, []string{"`" + m[1] + "`", strings.Join(labels, ", "), m[2]})
	}
	table.Check(t, *update)
}
