package clitest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// Commands are the commands of a script by name.
type Commands = map[string]func(ts *testscript.TestScript, neg bool, args []string)

// RunScripts runs scripts as parallel subtests of t. In addition to what p defines, a script has the commands of this
// package and these variables:
//
//	HOME          an empty directory
//	DOCS          the directory docs of the repository
//	PORT, PORT2   values of --port for two clusters of up to three nodes, reserved for this script
func RunScripts(t *testing.T, p testscript.Params) {
	commands := Commands{
		"await": await, "exits": exits, "field": field, "reload": reload, "signal": signalTo, "timesout": timesOut,
		"until": until, "capture": capture, "printed": printed,
	}
	maps.Copy(commands, p.Cmds)
	setup, condition := p.Setup, p.Condition
	p.Cmds, p.RequireExplicitExec = commands, true
	// A script skips for lack of a program only under [!ci].
	p.Condition = func(name string) (bool, error) {
		switch {
		case name == "ci":
			return os.Getenv("CI") != "", nil
		case condition != nil:
			return condition(name)
		}
		return false, fmt.Errorf("there is no condition %q", name)
	}
	p.Setup = func(e *testscript.Env) error {
		first, second := reservePorts(e.T().(testing.TB))
		e.Setenv("PORT", first)
		e.Setenv("PORT2", second)
		e.Setenv("DOCS", Path("docs"))
		// The tests must not use the home directory or the context of the user who runs them.
		e.Setenv("HOME", filepath.Join(e.WorkDir, "home"))
		e.Setenv("XDG_CONFIG_HOME", "")
		e.Setenv("SEALMQ_CONTEXT", "")
		if err := os.MkdirAll(e.Getenv("HOME"), 0o700); err != nil || setup == nil {
			return err
		}
		return setup(e)
	}
	testscript.Run(t, p)
}
