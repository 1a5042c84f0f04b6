package broker

import (
	"path/filepath"
	"testing"
)

func TestWithin(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, x := range []struct {
		file, dir string
		want      bool
	}{
		{"data/root.key", "data", true}, {filepath.Join(dir, "data/root.key"), "data", true},
		{"data/root.key", filepath.Join(dir, "data"), true}, {"data/../data/x/root.key", "./data/", true}, {"data",
			"data", true},
		{"root.key", "data", false}, {"data2/root.key", "data", false}, {"data/../root.key", "data", false},
		{"/root.key", "data", false},
	} {
		if got := isInsideDir(x.file, x.dir); got != x.want {
			t.Errorf("%s in %s: %v", x.file, x.dir, got)
		}
	}
}
