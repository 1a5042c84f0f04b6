package repo

import (
	"encoding/json"
	"regexp"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/released"
)

// Dashboards keep finding the metrics of nodes, and the chart keeps accepting its values.
func TestReleasedAPIOfOperators(t *testing.T) {
	var chart valuesSchema
	if err := json.Unmarshal([]byte(readFile(t, "../../deploy/helm/sealmq/values.schema.json")), &chart); err != nil {
		t.Fatal(err)
	}
	released.Check(t, "testdata/operators.txt", append(listMetrics(t), chart.listValues("chart value ")...))
}

// listMetrics reads the manual's tables, which the tests of clusters compare with what nodes export.
func listMetrics(t *testing.T) (lines []string) {
	row, label := regexp.MustCompile("(?m)^[|] `(sealmq_\\w+)` [|]((?: `\\w+`,?)* [|])?"), regexp.MustCompile(`\w+`)
	for _, m := range row.FindAllStringSubmatch(readFile(t, docsDir+"reference/health.md"), -1) {
		lines = append(lines, "metric "+m[1])
		for _, name := range label.FindAllString(m[2], -1) {
			lines = append(lines, "metric "+m[1]+", label "+name)
		}
	}
	return lines
}

type valuesSchema struct{ Properties map[string]valuesSchema }

func (s valuesSchema) listValues(prefix string) (lines []string) {
	for name, value := range s.Properties {
		lines = append(lines, prefix+name)
		lines = append(lines, value.listValues(prefix+name+".")...)
	}
	return lines
}
