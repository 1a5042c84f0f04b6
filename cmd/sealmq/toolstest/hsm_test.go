package toolstest

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/test/testkit"
)

var realVault = flag.String("vault", "", "run the HSM page against the Vault at this path (make vault)")

// TestSigningProgram runs the commands of docs/operating/hsm.md with SoftHSM, and then with programs that fail.
func TestSigningProgram(t *testing.T) {
	testkit.NeedPrograms(t, "softhsm2-util", "pkcs11-tool")
	scripts, _ := filepath.Glob("testdata/hsm*.txtar")
	clitest.RunScripts(t, testscript.Params{
		Files: scripts,
		Cmds:  clitest.Commands{"export": exportVariables},
		Setup: func(e *testscript.Env) error {
			return os.WriteFile(filepath.Join(e.Getenv("HOME"), "hsm.pin"), []byte("271828\n"), 0o600)
		},
	})
}

// TestVaultSigningProgram runs the commands of docs/operating/hsm.md with a real Vault.
func TestVaultSigningProgram(t *testing.T) {
	if *realVault == "" {
		t.Skip("not run: -vault names no program (make vault)")
	}
	testkit.NeedPrograms(t, "curl", "jq")
	clitest.RunScripts(t, testscript.Params{
		Files: []string{"testdata/vault.txtar"},
		Cmds:  clitest.Commands{"export": exportVariables},
		Setup: func(e *testscript.Env) error {
			e.Setenv("PATH", filepath.Dir(*realVault)+string(filepath.ListSeparator)+e.Getenv("PATH"))
			return nil
		},
	})
}

// export FILE: sets the variables in a file. What a block of a page exports ends with that block's shell.
func exportVariables(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: export FILE")
	}
	for assignment := range strings.FieldsSeq(ts.ReadFile(args[0])) {
		name, value, _ := strings.Cut(assignment, "=")
		ts.Setenv(name, value)
	}
}
