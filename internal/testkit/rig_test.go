package testkit

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A program whose clock could be moved would remove messages before their time.
func TestOnlyTestClustersHaveARig(t *testing.T) {
	installs := regexp.MustCompile(`\.Install\b`)
	var found []string
	for path, p := range goList(t, false, module+"/...") {
		if slices.Contains(p.Imports, module+"/client/clienttest") {
			t.Errorf("%s imports clienttest outside of its tests", path)
		}
		if !slices.Contains(p.Imports, module+"/internal/rig") {
			continue
		}
		files, _ := filepath.Glob(filepath.Join("..", "..", strings.TrimPrefix(path, module), "*.go"))
		for _, file := range files {
			if text, _ := os.ReadFile(file); installs.Match(text) {
				found = append(found, filepath.Base(file))
			}
		}
	}
	if !slices.Equal(found, []string{"clienttest.go"}) {
		t.Errorf("a rig is installed in %v", found)
	}
}
