package toolstest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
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

// TestSigningProgram runs the commands of docs/operating/hsm.md with SoftHSM, and then with programs that fail.
func TestSigningProgram(t *testing.T) {
	testkit.NeedPrograms(t, "softhsm2-util", "pkcs11-tool")
	clitest.RunScripts(t, testscript.Params{
		Files: []string{"testdata/hsm.txtar", "testdata/hsm_move.txtar", "testdata/hsm_failures.txtar"},
		Setup: createToken,
	})
}

// createToken gives a script a SoftHSM token of its own, with the label and the PIN file that the page expects.
func createToken(e *testscript.Env) error {
	const pin = "271828"
	config, tokens := filepath.Join(e.WorkDir, "softhsm2.conf"), filepath.Join(e.WorkDir, "tokens")
	e.Setenv("SOFTHSM2_CONF", config)
	create := exec.Command("softhsm2-util", "--init-token", "--free", "--label", "sealmq",
		"--pin", pin, "--so-pin", pin)
	create.Env = []string{"SOFTHSM2_CONF=" + config}
	return errors.Join(os.Mkdir(tokens, 0o700), os.WriteFile(config, []byte("directories.tokendir = "+tokens), 0o600),
		os.WriteFile(filepath.Join(e.Getenv("HOME"), "hsm.pin"), []byte(pin+"\n"), 0o600), create.Run())
}
