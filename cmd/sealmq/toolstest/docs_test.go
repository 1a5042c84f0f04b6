package toolstest

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/test/testkit"
)

// TestOperatingCommands runs those commands of docs/operating that need other programs. See TestDocumentsRun.
func TestOperatingCommands(t *testing.T) {
	testkit.NeedPrograms(t, "systemctl", "curl")
	clitest.RunScripts(t, testscript.Params{Files: []string{"testdata/doc_operating.txtar"}})
}
