// Package toolstest has the tests of package doctor that need root. make test-tools runs them.
package toolstest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/test/testkit"
)

func TestFilesOfAnotherOwner(t *testing.T) {
	testkit.NeedRoot(t)
	const user = 54321
	dir := t.TempDir()
	own, pins := filepath.Join(dir, "identity.key"), filepath.Join(dir, "pins.toml")
	err := errors.Join(os.WriteFile(own, nil, 0o600), os.WriteFile(pins, nil, 0o600), os.Chown(own, user, user),
		os.Mkdir(filepath.Join(dir, "lost+found"), 0o700), os.Chown(dir, user, user))
	if err != nil {
		t.Fatal(err)
	}
	f := doctor.NewFacts()
	f.ReadOwners(dir, "")
	if found := doctor.Diagnose(f); len(found) != 1 || !strings.HasSuffix(found[0].Evidence,
		"1 of the files; for example, "+pins+
			" belongs to root") || found[0].Next != "chown -RH 54321 "+dir {
		t.Errorf("found %+v", found)
	}
}
