package toolstest

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/testkit"
)

// A tree can be made on a mount point. If that is then read-only, as a pod's secrets are, the group may read its keys,
// and an error about a key that all may read does not ask for chmod.
func TestKeysOnAMount(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		testkit.CannotRun(t, "this test needs to mount a tmpfs: "+err.Error())
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := local.Provision(local.Options{Dir: dir, Nodes: 1, Unformatted: true})
	check(err)
	check(provision.AddAdmin(c))
	node := c.Nodes[0]
	readers := map[string]func() error{
		"root key":  func() error { _, err := atrest.OpenRoot(node.Options.RootKey); return err },
		"authority": func() error { _, err := pki.LoadAuthority(tree.CADir(dir), pki.Client); return err },
		"identity": func() error {
			_, _, _, err := client.PublicIdentity(filepath.Join(tree.IdentityDir(dir, "admin"),
				provision.IdentityFile))
			return err
		},
		"configuration": func() error {
			_, err := nodeconfig.Load(node.ConfigFile(), nil, nil)
			return err
		},
	}
	for _, tt := range []struct {
		mode  fs.FileMode
		flags uintptr
		says  string
	}{
		{0o640, syscall.MS_RDONLY, ""}, {0o440, syscall.MS_RDONLY, ""}, {0o644, syscall.MS_RDONLY, "defaultMode"},
		{0o640, 0, "chmod 600"},
	} {
		check(syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_BIND, ""))
		check(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if filepath.Ext(path) == ".key" {
				return os.Chmod(path, tt.mode)
			}
			return err
		}))
		check(syscall.Mount("", dir, "", syscall.MS_REMOUNT|syscall.MS_BIND|tt.flags, ""))
		for what, read := range readers {
			if err := read(); (err == nil) != (tt.says == "") || err != nil && !strings.Contains(err.Error(), tt.says) {
				t.Errorf("%s of mode %o, mount flags %d: %v", what, tt.mode, tt.flags, err)
			}
		}
	}
}
