package main

import (
	"bytes"
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/cli"
)

// Every alert names a command. Whatever the pages on monitoring tell people to type exists, with its flags.
func TestAdviceCanBeTyped(t *testing.T) {
	read := func(path string) []byte {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	if !json.Valid(read("../../deploy/monitoring/dashboard.json")) {
		t.Error("the dashboard is not JSON")
	}
	text := string(read("../../deploy/monitoring/alerts.yml"))
	for _, alert := range strings.Split(text, "- alert: ")[1:] {
		if !strings.Contains(alert, "command: sealmq ") {
			t.Errorf("no command in %s", alert)
		}
	}
	text = string(read("../../docs/operating/monitoring.md")) + string(read("../../docs/reference/health.md"))
	root := newRoot(&cli.App{Out: cli.NewOutput(new(bytes.Buffer), new(bytes.Buffer))})
	for _, m := range regexp.MustCompile("(?:: |[\"`])sealmq ([a-z][\\w %=-]*)").FindAllStringSubmatch(text, -1) {
		c, rest, err := root.Find(strings.Fields(m[1]))
		if err != nil || c.HasSubCommands() && c.Use == c.Name() { // "block" also takes a name.
			t.Errorf("sealmq %s is no command", m[1])
			continue
		}
		for _, word := range rest {
			if name, ok := strings.CutPrefix(word, "--"); ok && name != "help" && c.Flag(name) == nil {
				t.Errorf("%s has no flag %s", c.CommandPath(), word)
			}
		}
	}
}
