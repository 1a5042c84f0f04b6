package toolstest

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/test/testkit"
)

// TestBehindHAProxy runs itself again in a new network namespace, in which the script assigns its own addresses.
func TestBehindHAProxy(t *testing.T) {
	if os.Getenv(inNamespace) != "" {
		clitest.RunScripts(t, testscript.Params{Files: []string{"testdata/haproxy.txtar"}})
		return
	}
	testkit.NeedRoot(t)
	testkit.NeedPrograms(t, "haproxy", "ip", "curl")
	t.Parallel()
	again := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	again.Env = append(os.Environ(), inNamespace+"=1")
	again.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	out, err := again.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		testkit.CannotRun(t, "this test needs to create a network namespace")
	} else if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
