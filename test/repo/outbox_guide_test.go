package repo

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The pipeline test runs the guide's commands itself, and the guide's other blocks are copies of its code.
func TestOutboxGuideHasTheCodeOfThePipeline(t *testing.T) {
	sourcesByLanguage := map[string]string{
		"go": "goservice/*.go", "ts": "node/*.ts", "python": "python/*.py", "sql": "*_test.go goservice/*.go",
	}
	guide := readFile(t, docsDir+"guides/outbox.md")
	for language, patterns := range sourcesByLanguage {
		var source string
		for pattern := range strings.FieldsSeq(patterns) {
			paths, _ := filepath.Glob("../pipeline/" + pattern)
			for _, path := range paths {
				source += readFile(t, path)
			}
		}
		blocks := regexp.MustCompile("(?ms)^```"+language+"\n(.*?)\n```").FindAllStringSubmatch(guide, -1)
		if len(blocks) == 0 {
			t.Errorf("the guide has no block in %s", language)
		}
		for _, block := range blocks {
			if !strings.Contains(source, block[1]) {
				t.Errorf("test/pipeline lacks this block of the guide:\n%s", block[1])
			}
		}
	}
}
