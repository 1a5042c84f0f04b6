package datadir

import (
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// A crash while PEERS is written must not leave a file that stays for ever.
func TestPeerKeysLeaveNoTemporaryFile(t *testing.T) {
	dir, disk := simdisk.TempDir(t)
	o := &Config{Node: "n1", DataDir: filepath.Join(dir, "data"), RootKey: filepath.Join(dir, "root.key")}
	if err := atrest.NewKeyFile(o.RootKey); err != nil {
		t.Fatal(err)
	}
	d, err := create(o, o.Node)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	remember := func() {
		p, err := d.ReadPeerKeys()
		if err == nil {
			err = p.Remember("n2", membership.PeerKey{Issued: 1})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var crashed *simdisk.Disk
	disk.SetHook(func(c simdisk.Call) (none simdisk.Fault) {
		if c.Op == simdisk.OpRename {
			crashed = disk.Clone()
		}
		return none
	})
	remember()
	disk.Load(crashed)
	remember()
	if left, err := files.ReadDir(d.Path); len(left) != 3 {
		t.Errorf("the directory has %v, want only LOCK, PEERS and RINGS: %v", left, err)
	}
}
