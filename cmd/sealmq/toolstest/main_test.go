// Package toolstest tests the sealmq program together with other programs, or with the privileges of root. make
// test-tools runs these tests.
package toolstest

import (
	"os"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
)

// inNamespace is set in the environment of a test that runs itself again, with sealmq in PATH.
const inNamespace = "TOOLSTEST_IN_NAMESPACE"

// TestMain builds both programs and puts them first in PATH.
func TestMain(m *testing.M) {
	if os.Getenv(inNamespace) != "" {
		m.Run()
		return
	}
	clitest.RunWithPrograms(m, "sealmq", "sealmq-web")
}
