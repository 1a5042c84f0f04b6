package main

import (
	"go/parser"
	"go/token"
	"regexp"
	"testing"

	"github.com/sealmq/sealmq/test/sim/overlay"
)

// TestEditsApply notices without a build when a change to the code has outdated a planted fault.
func TestEditsApply(t *testing.T) {
	for _, f := range faults {
		if _, err := regexp.Compile(f.symptom); err != nil || f.symptom == "" {
			t.Errorf("%s: the symptom %q is not a useful regular expression: %v", f.name, f.symptom, err)
		}
		edited, err := overlay.Apply("../../..", f.edits)
		if err != nil || len(edited) == 0 {
			t.Errorf("%s: the edits do not apply: %v", f.name, err)
		}
		for path, text := range edited {
			if _, err := parser.ParseFile(token.NewFileSet(), path, text, 0); err != nil {
				t.Errorf("%s: %v", f.name, err)
			}
		}
	}
}
