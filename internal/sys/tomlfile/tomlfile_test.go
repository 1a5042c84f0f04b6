package tomlfile

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

func parse(text string) (*Value, error) { return Parse("f", []byte(text), 1<<20) }

func TestQuotedStringIsReadBack(t *testing.T) {
	for _, s := range []string{
		"", "plain", `quo"te`, `back\slash`, "tab\tnew\nline", "ünïcode ☃", "\x00\x7f\u0085", "# no comment", "[x] = 1",
	} {
		root, err := parse("[t." + Quote(s) + "]\nk = " + Quote(s) + "\n")
		if err != nil || root.Get("t").Get(s).Get("k").Text != s {
			t.Errorf("%q: %v", s, err)
		}
	}
}

func TestValuesKnowTheirLines(t *testing.T) {
	root, err := parse("a = '''\n'''\r\n# b = 2\n[c.d]\ne.f = { g = 4 }\n" +
		"[[h]]\ni = [\n{ j = 5 },\n\n'k', 1,\ntrue]\n[c]\n")
	if err != nil {
		t.Fatal(err)
	}
	var list func(v *Value) string
	list = func(v *Value) (all string) {
		for _, item := range v.Items {
			all += fmt.Sprintf("%s%d %s", item.Key, item.Line, list(item))
		}
		return all
	}
	if got := list(root); got != "a1 c12 d4 e5 f5 g5 h6 h6 i7 i8 j8 i10 i10 i11 " {
		t.Error(got)
	}
}

func TestSyntaxErrorHasItsLineAndQuotesNoValue(t *testing.T) {
	for text, want := range map[string]string{
		"hunter2hunter2":         "not TOML",
		"a = hunter2":            "not TOML",
		"a = 'hunter2":           "not TOML",
		"a = ['hunter2',":        "not TOML",
		`a = "C:\Users\hunter2"`: `write / or \\`,
		`a = "id\hunter2"`:       `write / or \\`,
		"a = “hunter2”":          "found U+201C",
		"a\u00a0= 'hunter2'":     "found U+00A0",
		"a = 'hunter2'\rb = 1":   "LF or CRLF",
		"# hunter2\rb = 1":       "LF or CRLF",
		"first = 'hunter2'":      `"first" is defined twice`,
	} {
		_, err := parse("first = 1\n" + text)
		e, is := errors.AsType[*textfile.Error](err)
		if !is || e.Line != 2 || !strings.Contains(e.Reason, want) || strings.Contains(e.Reason, "hunter") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestMemoryIsLinear(t *testing.T) {
	for name, build := range map[string]func(n int) string{
		"dotted key":    func(n int) string { return strings.Repeat("a.", n) + "a = 1" },
		"inline tables": func(n int) string { return "a=" + strings.Repeat("{a=", n) + "1" + strings.Repeat("}", n) },
		"keys under a long name": func(n int) string {
			text := []byte("[" + strings.Repeat("a", n) + "]\n")
			for i := range n {
				text = fmt.Appendf(text, "k%d = 1\n", i)
			}
			return string(text)
		},
	} {
		text := build(8000)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := parse(text)
		runtime.ReadMemStats(&after)
		if took := after.TotalAlloc - before.TotalAlloc; err != nil || took > 400*uint64(len(text)) {
			t.Errorf("%s: %d bytes for a text of %d: %v", name, took, len(text), err)
		}
	}
}

// toPlain converts a value to what go-toml's decoder returns. ok is false if it has a part that no file can use.
func toPlain(v *Value) (plain any, ok bool) {
	table, list := map[string]any{}, []any{}
	for _, item := range v.Items {
		if table[item.Key], ok = toPlain(item); !ok {
			return nil, false
		}
		list = append(list, table[item.Key])
	}
	if v.Kind == Integer {
		return v.Int()
	}
	plain, ok = map[Kind]any{Table: table, List: list, String: v.Text, Bool: v.Text == "true"}[v.Kind]
	return plain, ok
}

func checkAgainstDecoder(t *testing.T, text string) {
	want := map[string]any{}
	refusal := toml.Unmarshal([]byte(text), &want)
	root, err := parse(text)
	if err != nil {
		if refusal == nil {
			t.Errorf("%q: %v", text, err)
		}
		return
	}
	if got, ok := toPlain(root); ok && (refusal != nil || !reflect.DeepEqual(got, any(want))) {
		t.Errorf("%q: got %v, want %v, %v", text, got, want, refusal)
	}
}

// Every text of four such lines must mean the same as to go-toml's decoder, or be refused by both.
func TestTablesFollowTheRulesOfTOML(t *testing.T) {
	lines := []string{
		"[a]\n", "[a.b]\n", "[a.b.c]\n", "[[a]]\n", "[[a.b]]\n", "a = 1\n", "a.b = 1\n", "b.c = 1\n", "b.d = 1\n",
		"a = {b.c = 1}\n", "b = [{}]\n",
	}
	n := len(lines)
	for i := range n * n * n * n {
		checkAgainstDecoder(t, lines[i%n]+lines[i/n%n]+lines[i/n/n%n]+lines[i/n/n/n])
	}
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"a = 010", "a = 0x1f", "a = 1_000", "a = 1__0", "a = -0o7", "a = {b = 1, b = 2}", "a = [[1], ['\\']]",
		"a=1\nb=1\nc=1\nd=1\ne=1\nf=1\ng=1\nh=1\ni=1\nj=1\nb=2", "[pin.\"a b\"]\r\nkey = \"\\u00e4\\\"\"\r\n",
	} {
		f.Add(text)
	}
	f.Fuzz(checkAgainstDecoder)
}
