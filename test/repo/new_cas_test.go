package repo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A restore with new CAs starts a new organisation, so a procedure that offers it leads to the steps that sign names.
func TestProceduresLeadToStepsForNewCAs(t *testing.T) {
	const steps = "#restore-with-new-cas"
	pages, err := filepath.Glob("../../docs/operating/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	for _, path := range append(pages, "../../docs/reference/backups.md") {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if text := string(content); strings.Contains(text, "--new-ca") && !strings.Contains(text, steps) {
			t.Errorf("%s mentions --new-ca without a link to reference/backups.md%s", path, steps)
		}
	}
}
