package schema

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/release"
)

// npmVersion precedes the version of the npm package, but not those of its dependencies.
const npmVersion = `"name": "sealmq",\s+"version": "`

// versionCopies lists the places that repeat [release.Version], each with a pattern for the text before the number.
var versionCopies = []struct{ file, before string }{
	{"package.json", npmVersion},
	{"client/typescript/package.json", npmVersion},
	{"client/typescript/package-lock.json", npmVersion},
	{"test/pipeline/node/package-lock.json", npmVersion},
	{"client/typescript/src/client/conn/software.ts", `const VERSION = '`},
	{"client/python/sealmq/_version.py", `__version__ = "`},
	{"deploy/helm/sealmq/Chart.yaml", `\nversion: `},
	{"deploy/helm/sealmq/Chart.yaml", `\nappVersion: `},
	{"README.md", `this\ssource\sis\s`},
	{"docs/reference/compatibility.md", `this\ssource\stree,\s`},
}

// pythonSpelling translates a version into the form that PEP 440 requires.
var pythonSpelling = strings.NewReplacer("-dev", ".dev0", "-rc.", "rc")

// Every copy of the version is up to date. With -update, the test writes the copies.
func TestGeneratedFilesStateTheVersion(t *testing.T) {
	for _, c := range versionCopies {
		version := strings.TrimPrefix(release.Version, "v")
		if strings.HasSuffix(c.file, ".py") {
			version = pythonSpelling.Replace(version)
		}
		path := "../../" + c.file
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		stated := regexp.MustCompile("(" + c.before + `)\d+([.+-]\w+)+`)
		want := stated.ReplaceAllString(string(text), "${1}"+version)
		switch {
		case !stated.Match(text):
			t.Errorf("%s has no version after %s", c.file, c.before)
		case want == string(text):
		case !*update:
			t.Errorf("%s does not state the version %s. Run: make generate", c.file, version)
		default:
			if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
}
