package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/fstest"
)

// TestMain runs the linter instead of the tests if the variable AS_LINTER is set.
func TestMain(m *testing.M) {
	if os.Getenv("AS_LINTER") != "" {
		main()
	}
	os.Exit(m.Run())
}

func TestFindingsOfBothToolsFail(t *testing.T) {
	for check, source := range map[string]map[string]string{
		"printf": {
			"log/log.go": "package log\n\nimport \"fmt\"\n\nfunc Say(s string, a ...any) { fmt.Printf(s, a...) }\n",
			"a.go":       "package a\n\nimport \"example/log\"\n\nfunc F() { log.Say(\"%d\", \"text\") }\n",
		},
		"copylocks": {"a_test.go": "package a\n\nimport \"sync\"\n\nfunc F(sync.Mutex) {}\n"},
		"buildtag":  {"a.go": "package a\n", "a_plan9.go": "package a\n\n//go:build plan9\n"},
		"U1000":     {"a.go": "package a\n\nfunc f() {}\n"},
		"SA4000":    {"a.go": "package a\n\nfunc F(i int) bool { return i == i }\n"},
	} {
		t.Run(check, func(t *testing.T) {
			module := fstest.MapFS{"go.mod": {Data: []byte("module example\n\ngo 1.26\n")}}
			for name, text := range source {
				module[name] = &fstest.MapFile{Data: []byte(text)}
			}
			linter := exec.Command(os.Args[0], "./...")
			linter.Dir, linter.Env = t.TempDir(), append(os.Environ(), "AS_LINTER=1")
			if err := os.CopyFS(linter.Dir, module); err != nil {
				t.Fatal(err)
			}
			if out, err := linter.CombinedOutput(); err == nil || !strings.Contains(string(out), "("+check+")") {
				t.Errorf("the linter ends with %v:\n%s", err, out)
			}
		})
	}
}
