package overlay

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestWrite(t *testing.T) {
	root := t.TempDir()
	original := filepath.Join(root, "a.go")
	if err := os.WriteFile(original, []byte("one two two"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, bad := range []Edit{{"a.go", "two", ""}, {"a.go", "three", ""}, {"missing.go", "one", ""}} {
		if _, err := Write(t.TempDir(), root, []Edit{bad}); err == nil {
			t.Errorf("the edit %q was accepted", bad)
		}
	}

	path, err := Write(t.TempDir(), root, []Edit{{"a.go", "one", "1"}, {"a.go", "o t", "o, t"}, {"b/c.go", "", "new"}})
	if err != nil {
		t.Fatal(err)
	}
	var index struct{ Replace map[string]string }
	if data, err := os.ReadFile(path); err != nil || json.Unmarshal(data, &index) != nil {
		t.Fatalf("the overlay is %q: %v", data, err)
	}
	for file, want := range map[string]string{
		original:                "one two two",
		index.Replace[original]: "1 two, two",
		index.Replace[filepath.Join(root, "b", "c.go")]: "new",
	} {
		if got, err := os.ReadFile(file); string(got) != want {
			t.Errorf("%s contains %q instead of %q: %v", file, got, want, err)
		}
	}
}
