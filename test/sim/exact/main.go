// Exact writes the build overlay under which the simulator replays a seed exactly: `make sim SEED=N EXACT=1`.
//
// On stock Go, a seed determines the schedule of faults and operations, but not how goroutines interleave. The overlay
// edits the runtime, so that a synctest bubble runs the same way in every process.
//
// Usage:
//
//	go run ./test/sim/exact DIR
//
// It writes the overlay to DIR and prints the path to pass to `-overlay`. If the Go installation is not supported, it
// says why on standard error and prints no path. It then fails only if the environment variable CI is set.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/test/sim/overlay"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "exact:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("usage: exact DIR")
	}
	dir, err := filepath.Abs(args[0])
	if err != nil {
		return err
	}
	g, err := findGo()
	if err != nil {
		return err
	}
	if err := g.check(); err != nil {
		if os.Getenv("CI") != "" {
			return fmt.Errorf("CI is set, and exact replay is not possible: %w", err)
		}
		fmt.Fprintf(os.Stderr, "Exact replay is skipped: %v.\n", err)
		return nil
	}
	path, err := overlay.Write(dir, g.sources(), edits)
	if err == nil {
		fmt.Println(path)
	}
	return err
}

// installation describes the Go installation that builds the simulator.
type installation struct{ GOVERSION, GOARCH, GOROOT, GOMODCACHE string }

func findGo() (g installation, err error) {
	out, err := exec.Command("go", "env", "-json", "GOVERSION", "GOARCH", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return g, fmt.Errorf("go env: %w", err)
	}
	return g, json.Unmarshal(out, &g)
}

func (g installation) sources() string { return filepath.Join(g.GOROOT, "src") }

// check returns why the overlay cannot be used with this installation, or nil.
func (g installation) check() error {
	switch {
	case version.Lang(g.GOVERSION) != knownGo:
		return fmt.Errorf("it edits the runtime of %s, and this is %s", knownGo, g.GOVERSION)
	case g.GOARCH != "amd64" && g.GOARCH != "arm64":
		return fmt.Errorf("it supports amd64 and arm64, and this is %s", g.GOARCH)
	case strings.HasPrefix(g.GOROOT, g.GOMODCACHE+string(filepath.Separator)):
		return fmt.Errorf("the go command allows no overlay of a toolchain in the module cache; install %s instead",
			g.GOVERSION)
	}
	return nil
}
