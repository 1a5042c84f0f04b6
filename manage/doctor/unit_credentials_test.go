package doctor

import (
	"os"
	"path/filepath"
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
