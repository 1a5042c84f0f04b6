package errs

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the hints into the Node.js client")

func TestNodeClientHasTheSameHints(t *testing.T) {
	const file = "../../typescript/src/internal/hints.ts"
	var want strings.Builder
	want.WriteString(`// Code generated from client/internal/errs by "make generate". DO NOT EDIT.

/** The usual hint for each error code that has one. */
// biome-ignore format: the file is generated
export const USUAL_HINTS = {
`)
	for _, code := range slices.Sorted(maps.Keys(hints)) {
		fmt.Fprintf(&want, "  %s: %q,\n", code, hints[code])
	}
	want.WriteString("}\n")
	if *update {
		if err := os.WriteFile(file, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want.String() {
		t.Errorf("%s is out of date. Run: make generate", file)
	}
}
