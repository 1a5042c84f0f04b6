package doctor

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/doctable"
)

var update = flag.Bool("update", false, "write the tables of findings and alerts")

const page = "../../docs/reference/health.md"

func TestPageHasTheKinds(t *testing.T) {
	table := doctable.Table{Page: page, Name: "findings", Columns: []string{"Id", "Severity", "Summary"}}
	for _, k := range Kinds() {
		table.Rows = append(table.Rows, []string{"`" + k.ID + "`", string(k.Severity), k.Summary})
	}
	table.Check(t, *update)
}

func TestPageHasTheAlerts(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/monitoring/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	rule := regexp.MustCompile(`(?s)^(\w+).*for: (\w+).*severity: (\w+).*summary: "(.*?)".*command: (.*?)\n`)
	variable := regexp.MustCompile(`\{\{ \$(?:labels\.)?(\w+) \}\}`)
	table := doctable.Table{Page: page, Name: "alerts", Columns: []string{"Alert", "Severity", "For", "Summary", "Run"}}
	for _, text := range strings.Split(string(rules), "- alert: ")[1:] {
		m := rule.FindStringSubmatch(text)
		if m == nil {
			t.Fatalf("this alert lacks a field: %s", text)
		}
		summary := variable.ReplaceAllString(m[4], "*$1*")
		table.Rows = append(table.Rows, []string{"`" + m[1] + "`", m[3], m[2], summary, "`" + m[5] + "`"})
	}
	table.Check(t, *update)
}
