package doctor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnitThatNeedsAShare(t *testing.T) {
	disk, link := t.TempDir(), filepath.Join(t.TempDir(), "data")
	if err := os.Symlink(disk, link); err != nil {
		t.Skip(err)
	}
	for lines, warns := range map[string]bool{
		"RequiresMountsFor=/mnt/backups":      true,
		"RequiresMountsFor=/srv/my-keys2":     true,
		"ReadWritePaths=-/a \"/mnt/backups\"": true,
		"BindPaths=/mnt/backups:/backups":     true,
		"Requires=mnt-backups.mount":          true,
		"BindsTo=mnt-backups.mount":           true,

		"ReadWritePaths=-/mnt/backups\nWants=mnt-backups.mount\nAfter=mnt-backups.mount": false,
		"RequiresMountsFor=/mnt/creds\nLoadCredential=root:/mnt/creds/root":              false,

		"RequiresMountsFor=/srv /var/lib/sealmq/data " + disk:  false,
		`Requires=srv-my\x2dkeys.mount -.mount chrony.service`: false,
	} {
		path := filepath.Join(t.TempDir(), "unit")
		h := &Host{Unit: &Unit{Values: map[string][]string{}}, Paths: []string{link, "/srv/my-keys/root.key"}}
		if err := os.WriteFile(path, []byte(lines), 0o600); err != nil || h.Unit.readFile(path) != nil {
			t.Fatal(err)
		}
		f := NewFacts()
		if f.Host = h; strings.Contains(ids(Diagnose(f)), "unit_needs_share") != warns {
			t.Errorf("%s: found %+v", lines, Diagnose(f))
		}
	}
}
