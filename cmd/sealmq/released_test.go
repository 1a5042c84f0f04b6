package main

import (
	"fmt"
	"io"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/test/testkit/released"
)

// Commands and flags keep their names and defaults. Unlike a golden file, this list does not follow -update.
func TestReleasedAPI(t *testing.T) {
	var lines []string
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		lines = append(lines, c.CommandPath())
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			lines = append(lines, fmt.Sprintf("%s --%s, default %q", c.CommandPath(), f.Name, f.DefValue))
			if f.Shorthand != "" {
				lines = append(lines, fmt.Sprintf("%s --%s is -%s", c.CommandPath(), f.Name, f.Shorthand))
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRoot(&cli.App{Out: cli.NewOutput(io.Discard, io.Discard)}))
	released.Check(t, "testdata/released.txt", lines)
}
