package clustertest

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// checkMetricsNamed checks that a node has every metric and every value of a label that documents, alerts and the
// dashboard name.
func checkMetricsNamed(t *testing.T, metrics string) {
	named := regexp.MustCompile(`\b(sealmq_[a-z_]+)(?:\{(\w+="\w+"))?`)
	for _, file := range []string{
		"operating/install.md", "operating/deploy.md", "operating/access-control.md", "operating/certificates.md",
		"operating/upgrade.md", "operating/node-repair.md", "operating/clocks.md", "operating/monitoring.md",
		"operating/quotas.md",
		"../deploy/monitoring/alerts.yml", "../deploy/monitoring/dashboard.json",
	} {
		for _, m := range named.FindAllStringSubmatch(string(try(os.ReadFile("../../docs/"+file)).in(t)), -1) {
			series := regexp.MustCompile(`(?m)^` + m[1] + `\{.*` + m[2])
			if !strings.Contains(metrics, "# TYPE "+m[1]+" histogram") && !series.MatchString(metrics) {
				t.Errorf("docs/%s names %s, which there is not", file, m[0])
			}
		}
	}
}
