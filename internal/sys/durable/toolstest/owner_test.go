//go:build !windows

package toolstest

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/test/testkit"
)

// What root writes into the directory of a service belongs to that service, and a file keeps its owner and mode.
func TestRootLeavesFilesToTheirOwners(t *testing.T) {
	testkit.NeedRoot(t)
	const service, reader = 1234, 1235
	dir := t.TempDir()
	if err := os.Chown(dir, service, service); err != nil {
		t.Fatal(err)
	}
	path := func(name string) string { return filepath.Join(dir, name) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(durable.Create(path("created"), nil, 0o600))
	must(durable.Replace(path("replaced"), nil))
	must(durable.ReplaceAlone(path("alone"), nil))
	must(durable.MakeDir(path("keyring/box")))
	lock, err := os.Create(path("lock"))
	must(err)
	must(durable.Adopt(lock))
	must(lock.Close())
	for _, name := range []string{"created", "replaced", "alone", "keyring", "keyring/box", "lock"} {
		info, err := os.Stat(path(name))
		must(err)
		if user, group := owner(info); user != service || group != service {
			t.Errorf("%s belongs to %d:%d", name, user, group)
		}
	}
	must(os.Chown(path("created"), reader, reader))
	must(os.Chmod(path("created"), 0o640))
	must(durable.Renew(path("created"), []byte("new")))
	info, err := os.Stat(path("created"))
	must(err)
	if user, _ := owner(info); user != reader || info.Mode().Perm() != 0o640 {
		t.Errorf("a renewed file belongs to %d, with mode %o", user, info.Mode().Perm())
	}
	if err := durable.Renew(path("nothing"), nil); !os.IsNotExist(err) {
		t.Errorf("renewing what is not there: %v", err)
	}
}

func owner(info fs.FileInfo) (user, group uint32) {
	s := info.Sys().(*syscall.Stat_t)
	return s.Uid, s.Gid
}
