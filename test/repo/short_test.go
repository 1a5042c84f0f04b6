package repo

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A test that make test skips or shortens would never run at its full size unless make test-full lists its package.
func TestShortenedTestsRunInFull(t *testing.T) {
	recipe, err := exec.Command("make", "-n", "-s", "-C", "../..", "test-full").Output()
	if err != nil {
		t.Fatal(err)
	}
	listed := func(dir string) bool {
		return slices.ContainsFunc(strings.Fields(string(recipe)), func(pattern string) bool {
			root, recursive := strings.CutSuffix(path.Clean(pattern), "/...")
			return dir == root || recursive && within(dir, root)
		})
	}
	shortens := regexp.MustCompile(`testing\.Short\(\)|testkit\.(Size|NotWhenShort)\b|(?m:^\[!?short\])`)
	tree, found := os.DirFS("../.."), 0
	err = fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (isInstalled(entry) || name == ".git" || name == "bench/peers"): // a module of its own
			return fs.SkipDir
		case !strings.HasSuffix(name, "_test.go") && !strings.HasSuffix(name, ".txtar"):
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil || !shortens.Match(text) {
			return err
		}
		found++
		if dir, _, _ := strings.Cut(path.Dir(name), "/testdata"); !listed(dir) {
			t.Errorf("make test shortens %s, so add ./%s to test-full in the Makefile", name, dir)
		}
		return nil
	})
	if err != nil || found == 0 {
		t.Fatalf("found %d shortened tests: %v", found, err)
	}
}
