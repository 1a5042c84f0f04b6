package schema

import (
	"flag"
	"go/format"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/template"

	"github.com/sealmq/sealmq/internal/human"
)

var update = flag.Bool("update", false, "write the generated files")

// TestGeneratedFiles checks the files that follow from the declarations. With -update it writes them.
func TestGeneratedFiles(t *testing.T) {
	templates := template.Must(template.New("").Funcs(template.FuncMap{
		"settings": func() []Setting { return Settings },
		"last":     func() Setting { return Settings[len(Settings)-1] },
		"groups":   func() []string { return Groups },
		"inGroup":  InGroup,
		"kind":     func(s Setting) string { return kindNames[s.Kind] },
		"bit":      func(i int) int { return 1 << i },
		"wrap":     func(text string) []string { return human.Wrap(text, 112) },
		"wrapAt":   func(width int, text string) []string { return human.Wrap(text, width) },
		"join":     strings.Join,
		"camel":    camelCase,
		"snake":    func(name string) string { return strings.ReplaceAll(name, "-", "_") },
		"upper":    func(name string) string { return strings.ToUpper(strings.ReplaceAll(name, "-", "_")) },
	}).ParseGlob("testdata/*.tmpl"))
	for _, file := range []struct{ path, template, goPackage string }{
		{"wire/setting_gen.go", "go.tmpl", "wire"},
		{"broker/machine/settings_gen.go", "go.tmpl", "machine"},
		{"client/typescript/src/internal/schema.ts", "typescript.tmpl", ""},
		{"client/python/sealmq/_settings.py", "python.tmpl", ""},
		{"docs/reference/settings.md", "reference.tmpl", ""},
	} {
		var text strings.Builder
		err := templates.ExecuteTemplate(&text, file.template, file.goPackage)
		want := []byte(text.String())
		if err == nil && file.goPackage != "" {
			want, err = format.Source(want)
		}
		path := filepath.Join("..", "..", file.path)
		if err == nil && *update {
			err = os.WriteFile(path, want, 0o644)
		}
		if err != nil {
			t.Fatalf("%s: %v", file.path, err)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != string(want) {
			t.Errorf("%s is out of date. Run: make generate", file.path)
		}
	}
}

var kindNames = map[Kind]string{
	Duration: "duration", Count: "count", Size: "size", Choice: "choice", Flags: "flags", Rate: "rate",
}

func camelCase(name string) string {
	words := strings.Split(name, "-")
	for i := 1; i < len(words); i++ {
		words[i] = strings.ToUpper(words[i][:1]) + words[i][1:]
	}
	return strings.Join(words, "")
}
