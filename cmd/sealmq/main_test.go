package main

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/cmd/internal/cli"
)

var update = flag.Bool("update", false, "write golden files instead of comparing with them")

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"sealmq": main})
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s has changed; if that is meant to be: go test ./cmd/sealmq -update\ngot:\n%s", path, got)
	}
}

// TestCommands compares the names of all commands, arguments and flags with a golden file, because people's scripts
// depend on them.
func TestCommands(t *testing.T) {
	var b strings.Builder
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		b.WriteString(c.CommandPath() + strings.TrimPrefix(c.Use, c.Name()) + "\n")
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			line := "    --" + f.Name
			if f.Shorthand != "" {
				line += " -" + f.Shorthand
			}
			b.WriteString(line + " " + f.Value.Type() + " " + f.DefValue + "\n")
		})
		byName := func(a, b *cobra.Command) int { return strings.Compare(a.Name(), b.Name()) }
		for _, sub := range slices.SortedFunc(slices.Values(c.Commands()), byName) {
			walk(sub)
		}
	}
	walk(newRoot(&cli.App{Out: cli.NewOutput(new(bytes.Buffer), new(bytes.Buffer))}))
	golden(t, "commands.golden", []byte(b.String()))
}

// TestHelp checks that every command and every flag has a help text.
func TestHelp(t *testing.T) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Short == "" {
			t.Errorf("%s has no help", c.CommandPath())
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Usage == "" {
				t.Errorf("%s --%s has no help", c.CommandPath(), f.Name)
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRoot(&cli.App{Out: cli.NewOutput(new(bytes.Buffer), new(bytes.Buffer))}))
}

func TestRunsNode(t *testing.T) {
	for line, want := range map[string]bool{
		"server --config c": true, "-o json server --config c": true, "bench node --config c": true,
		"send server hello": false, "--as server status": false, "help server": false, "bench send": false, "": false,
	} {
		if got := runsNode(strings.Fields(line)); got != want {
			t.Errorf("%q: %v", line, got)
		}
	}
}
