package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

const monitoring = repository + "/deploy/monitoring"

func readMonitoring(t *testing.T, name string, into any) {
	must(t, yaml.Unmarshal([]byte(documentReader(t)("../deploy/monitoring/"+name)), into))
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	needs(t, "promtool") // Debian's package prometheus has it.
	c := exec.Command("promtool", args...)
	c.Dir = monitoring
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("promtool %v: %v\n%s", args[:2], err, regexp.MustCompile(`.*\n  SUCCESS\n\n`).ReplaceAll(out, nil))
	}
}

// object is a mapping of YAML.
type object = map[string]any

func objects(list any) (all []object) {
	items, _ := list.([]any)
	for _, item := range items {
		all = append(all, item.(object))
	}
	return all
}

// readAlerts returns the rules by their names, and the file with their cases.
func readAlerts(t *testing.T) (rules map[any]object, cases object) {
	var file object
	readMonitoring(t, "alerts.yml", &file)
	readMonitoring(t, "alerts_test.yml", &cases)
	rules = map[any]object{}
	for _, group := range objects(file["groups"]) {
		for _, rule := range objects(group["rules"]) {
			if rules[rule["alert"]] != nil {
				t.Errorf("two alerts are named %s", rule["alert"])
			}
			rules[rule["alert"]] = rule
		}
	}
	if len(rules) == 0 {
		t.Fatal("there are no rules")
	}
	return rules, cases
}

// Each case gets only the rules that it checks. With all of them, promtool takes ten times as long.
func TestAlerts(t *testing.T) {
	rules, cases := readAlerts(t)
	dir, line := t.TempDir(), []string{"test", "rules"}
	write := func(name string, content object) string {
		b, err := yaml.Marshal(content)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
		return filepath.Join(dir, name)
	}
	for i, test := range objects(cases["tests"]) {
		for _, input := range objects(test["input_series"]) {
			if _, ok := input["values"].(string); !ok {
				t.Fatalf("%s: quote the values, or 0x60 is read as a number", test["name"])
			}
		}
		checked := map[any]object{}
		for _, check := range objects(test["alert_rule_test"]) {
			if checked[check["alertname"]] = rules[check["alertname"]]; rules[check["alertname"]] == nil {
				t.Fatalf("%s: there is no alert %s", test["name"], check["alertname"])
			}
		}
		group := object{"name": "sealmq", "rules": slices.Collect(maps.Values(checked))}
		cases["rule_files"] = []string{write(fmt.Sprintf("rules%d.yml", i), object{"groups": []object{group}})}
		cases["tests"] = []object{test}
		line = append(line, write(fmt.Sprintf("case%d.yml", i), cases))
	}
	promtool(t, line...)
}

// A case counts only if it has a series that the rule reads: without any, nearly every rule is quiet.
func TestEveryAlertHasBothCases(t *testing.T) {
	rules, cases := readAlerts(t)
	for name, rule := range rules {
		isRead := func(input object) bool {
			metric, _, _ := strings.Cut(input["series"].(string), "{")
			return regexp.MustCompile(`\b` + metric + `\b`).MatchString(rule["expr"].(string))
		}
		fires := map[bool]bool{}
		for _, test := range objects(cases["tests"]) {
			for _, check := range objects(test["alert_rule_test"]) {
				if check["alertname"] == name && slices.ContainsFunc(objects(test["input_series"]), isRead) {
					fires[len(objects(check["exp_alerts"])) > 0] = true
				}
			}
		}
		if len(fires) != 2 {
			t.Errorf("alerts_test.yml needs a case in which %s fires, and one in which it is quiet", name)
		}
	}
}

func TestScrapingAndDashboard(t *testing.T) {
	var config struct {
		Jobs []struct {
			Interval string `json:"scrape_interval"`
		} `json:"scrape_configs"`
	}
	if readMonitoring(t, "prometheus.yml", &config); config.Jobs[0].Interval != "15s" {
		t.Error("Grafana's $__rate_interval assumes a scrape every 15 s")
	}
	var dashboard struct {
		Panels []struct {
			Targets []struct{ Expr string }
		}
	}
	readMonitoring(t, "dashboard.json", &dashboard)
	rules := "groups:\n- name: dashboard\n  rules:\n"
	for i, panel := range dashboard.Panels {
		for j, target := range panel.Targets {
			query := strings.ReplaceAll(target.Expr, "$__rate_interval", "1m")
			rules += fmt.Sprintf("  - {record: panel%d_%d, expr: %q}\n", i, j, query)
		}
	}
	path := filepath.Join(t.TempDir(), "dashboard.yml")
	must(t, os.WriteFile(path, []byte(rules), 0o600))
	promtool(t, "check", "rules", "alerts.yml", path)
	promtool(t, "check", "config", "--syntax-only", "prometheus.yml")
}

func TestOutboxAlerts(t *testing.T) {
	promtool(t, "test", "rules", "outbox-alerts_test.yml")
}
