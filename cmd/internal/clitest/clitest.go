// Package clitest contains what the tests of the sealmq program share: the setup and commands of scripts, ports for
// nodes, and a host that runs a node as systemd would. Only tests import it. They must have sealmq in their PATH.
package clitest

import (
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Patience is how long a test waits for something that must happen. It is long enough for a very busy machine.
const Patience = 5 * time.Minute

// Path returns the absolute path of a file of the repository. name is relative to its root, with slashes.
func Path(name string) string { return filepath.Join(root(), filepath.FromSlash(name)) }

var root = sync.OnceValue(func() string {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, missing := os.Stat(filepath.Join(dir, "go.mod")); missing == nil {
			return dir
		}
	}
	panic("clitest: the working directory is not inside the repository")
})
