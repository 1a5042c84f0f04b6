package access

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/released"
)

// The access files of each release keep their meaning. Never edit one: for a release with new keys, add a file.
func TestReleasedAPI(t *testing.T) {
	paths, _ := filepath.Glob("testdata/*.toml")
	var lines []string
	var texts []byte
	for _, path := range paths {
		file, err := ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range listMeaning(file) {
			lines = append(lines, filepath.Base(path)+" "+line)
		}
		texts = append(texts, mustRead(t, path)...)
	}
	if os.Getenv("SEALMQ_RELEASE") != "" {
		checkEveryKeyIsUsed(t, texts)
	}
	released.Check(t, "testdata/released.txt", lines)
}

// listMeaning describes what a file asks for. The totals are there so that the file cannot come to allow more.
func listMeaning(f *File) (lines []string) {
	for g, limits := range f.grants {
		lines = append(lines, fmt.Sprintf("grants %s %s on %s, at %d per %d s and %d bytes per %d s",
			g.Subject, g.Actions, g.Resource, limits.Messages.Count, limits.Messages.PerSeconds,
			limits.Bytes.Count, limits.Bytes.PerSeconds))
	}
	for title := range f.titles {
		lines = append(lines, fmt.Sprintf("gives %s the title for %s", title.Subject, title.Resource))
	}
	for owner, bytes := range f.quotas {
		lines = append(lines, fmt.Sprintf("gives %s a quota of %d bytes", owner, bytes))
	}
	for subject := range f.subjects {
		lines = append(lines, "has a table for "+subject)
	}
	return append(lines,
		fmt.Sprintf("has %d grants, %d titles and %d quotas", len(f.grants), len(f.titles), len(f.quotas)),
		fmt.Sprint("may be cut off: ", f.MayBeCutOff))
}

// checkEveryKeyIsUsed fails for each key in the first column of the manual's table that the files lack.
func checkEveryKeyIsUsed(t *testing.T, files []byte) {
	page := mustRead(t, "../../docs/operating/services.md")
	table := regexp.MustCompile(`(?s)### Keys of the access file.*?\n((?:\|[^\n]*\n)+)`).FindSubmatch(page)
	if table == nil {
		t.Fatal("the manual has no table of the keys")
	}
	for _, cell := range regexp.MustCompile("(?m)^[|] `[^|]+").FindAllString(string(table[1]), -1) {
		for _, key := range regexp.MustCompile(`\w+`).FindAllString(cell, -1) {
			if !regexp.MustCompile(`\b` + key + ` = `).Match(files) {
				t.Errorf("no file in testdata has the key %s: add one that is named after the release", key)
			}
		}
	}
}

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
