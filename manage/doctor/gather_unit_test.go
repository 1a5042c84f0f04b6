package doctor

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestUnitThatLacksACredential(t *testing.T) {
	for lines, fails := range map[string]bool{
		"LoadCredentialEncrypted=root:/etc/gone":                        true,
		"LoadCredential=root:/etc/gone\nSetCredential=root-2:none":      true,
		"LoadCredentialEncrypted=root:/etc/gone\nSetCredential=root:no": false,
		"LoadCredential=root:/etc/gone\nLoadCredential=root:/etc":       false,
		"LoadCredentialEncrypted=root":                                  false,
		"LoadCredential=root:/etc/%N":                                   false,
	} {
		root := t.TempDir()
		dir := filepath.Join(root, unitDirs[0])
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "sealmq.service"), []byte(lines), 0o600); err != nil {
			t.Fatal(err)
		}
		unit, err := ReadUnit(root, "sealmq")
		found := ids(Diagnose(&Facts{Host: &Host{Unit: unit}}))
		if err != nil || strings.Contains(found, "would_not_start") != fails {
			t.Errorf("%s: found %s, %v", lines, found, err)
		}
	}
}

// systemd-escape writes a hyphen in the name of an instance as \x2d, which is also an escape in a glob pattern.
func TestUnitWithAnEscapedName(t *testing.T) {
	const name = `sealmq@eu\x2dwest.service`
	root := t.TempDir()
	for path, text := range map[string]string{
		"sealmq@.service": "", name + ".d/user.conf": "User=west", "multi-user.target.wants/" + name: "",
	} {
		path = filepath.Join(root, unitDirs[0], path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	unit, err := ReadUnit(root, name)
	if err != nil || !unit.Enabled || !slices.Equal(unit.Values["User"], []string{"west"}) {
		t.Errorf("the unit is %+v, %v", unit, err)
	}
}
