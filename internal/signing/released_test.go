//go:build unix

package signing

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/released"
)

// recordingProgram notes its arguments and its input beside itself, and lets the test binary answer.
const recordingProgram = `#!/bin/sh
echo "$*" >>"$0.runs"
tee "$0.input" | "$SIGNING_TEST_BINARY" "$@"
`

// An operator's signing program keeps working: it is named in the same way, gets the same arguments and input, may
// answer in the same forms and time, and is asked nothing else. Key files stay readable.
func TestReleasedAPI(t *testing.T) {
	self, err := os.Executable()
	must(t, err)
	t.Setenv("SIGNING_TEST_BINARY", self)
	lines := []string{"the program is named by " + Variable}
	for behaviour, forms := range map[string]string{"works": "base64 and DER", "uses other forms": "PEM and r, s"} {
		for _, algorithm := range []Algorithm{P256, Ed25519} {
			program := filepath.Join(t.TempDir(), "sign")
			must(t, os.WriteFile(program, []byte(recordingProgram), 0o700))
			t.Setenv(Variable, program)
			t.Setenv(behaviourVariable, behaviour)
			for _, line := range describeRuns(t, program, algorithm) {
				lines = append(lines, fmt.Sprintf("%s, answered in %s: %s", algorithm, forms, line))
			}
		}
	}
	released.Check(t, "testdata/released.txt", lines)
}

// describeRuns fetches a key, saves it, and signs with the saved one.
func describeRuns(t *testing.T, program string, algorithm Algorithm) []string {
	found, unfit := findProgram(program)
	if unfit != nil {
		t.Fatal(unfit.Reason)
	}
	fetched, err := Fetch("prod-1", algorithm)
	must(t, err)
	block, err := fetched.MarshalBlock()
	must(t, err)
	key, err := Parse(block)
	must(t, err)
	proofs.Clear()
	must(t, Probe(key))
	_, err = key.Sign(nil, bytes.Repeat([]byte{0xfb}, 32), nil)
	must(t, err)

	input, err := os.ReadFile(program + ".input")
	must(t, err)
	runs, err := os.ReadFile(program + ".runs")
	must(t, err)
	return []string{
		fmt.Sprintf("the only arguments are %q", slices.Compact(slices.Sorted(strings.Lines(string(runs))))),
		fmt.Sprintf("32 bytes of 0xfb arrive as %q", input),
		fmt.Sprintf("a run may take %s", found.Patience),
		fmt.Sprintf("the key file is %q", pem.EncodeToMemory(block)),
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
