package released

import (
	"os"
	"path/filepath"
	"testing"
)

// failureRecorder notes a failure instead of failing the test.
type failureRecorder struct {
	testing.TB
	failed bool
}

func (r *failureRecorder) Errorf(string, ...any) { r.failed = true }
func (r *failureRecorder) Failed() bool          { return r.failed }

func TestPromisesOnlyGrow(t *testing.T) {
	file := filepath.Join(t.TempDir(), "promises")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		name, release string
		present       []string
		fails         bool
	}{
		{"an empty file", "", []string{"a"}, true},
		{"a release", "1", []string{"b", "a"}, false},
		{"an addition", "", []string{"c", "a", "b"}, false},
		{"a release that removes a line", "1", []string{"a"}, true},
		{"the same removal again", "", []string{"a"}, true},
		{"the removal of an unreleased line", "", []string{"a", "b"}, false},
	} {
		t.Setenv("SEALMQ_RELEASE", step.release)
		r := &failureRecorder{TB: t}
		Check(r, file, step.present)
		if r.failed != step.fails {
			t.Errorf("%s: failed is %v", step.name, r.failed)
		}
	}
}

func TestReleasePromisesOnlyWhatIsShown(t *testing.T) {
	file := filepath.Join(t.TempDir(), "promises")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SEALMQ_RELEASE", "1")
	CheckShown(t, file, []string{"shown", "other"}, func(line string) bool { return line == "shown" })
	if text, err := os.ReadFile(file); err != nil || string(text) != header+"shown\n" {
		t.Errorf("the file has %q: %v", text, err)
	}
	CheckShown(t, file, []string{"shown", "other"}, func(string) bool { return false })
	if text, err := os.ReadFile(file); err != nil || string(text) != header+"shown\n" {
		t.Errorf("after the manual has dropped the name, the file has %q: %v", text, err)
	}
}
