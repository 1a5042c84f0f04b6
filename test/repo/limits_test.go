package repo

import (
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"text/template"
	"time"

	"github.com/sealmq/sealmq/internal/schema"
)

var update = flag.Bool("update", false, "write the limits into the manual and the Node.js client")

const docsDir = "../../docs/"

// TestLimits checks that the manual shows the values in the code. With -update it writes the tables. Those of
// docs/reference/limits.md are in testdata/limits.tmpl, which also explains how to refer to a value. The defaults of
// the guides are in guides.tmpl, and quotes.tmpl lists the values that stand in sentences.
func TestLimits(t *testing.T) {
	code := readDeclarations(t, os.DirFS("../.."))
	commands := readFile(t, docsDir+"reference/cli.md")
	format := func(scale int64, units ...unit) func(string) string {
		return func(expression string) string {
			n, err := code.integer(expression)
			if err != nil {
				t.Errorf("a template in testdata refers to %s: %v", expression, err)
			}
			return inUnits(n*scale, units)
		}
	}
	templates, err := template.New("limits.tmpl").Funcs(template.FuncMap{
		"count":   format(1),
		"bytes":   format(1, sizeUnits...),
		"time":    format(1, timeUnits...),
		"millis":  format(int64(time.Millisecond), timeUnits...),
		"setting": formatDefault,
		"option":  func(section, name string) (string, error) { return formatOption(commands, section, name) },
		"yaml":    func(file, key string) (string, error) { return formatYAML(readFile(t, "../../"+file), key) },
	}).ParseFiles("testdata/limits.tmpl", "testdata/guides.tmpl", "testdata/quotes.tmpl")
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{}
	for _, each := range templates.Templates() {
		var text strings.Builder
		if err := each.Execute(&text, nil); err != nil {
			t.Fatal(err)
		}
		texts[each.Name()] = text.String()
	}
	if t.Failed() {
		return
	}

	checkTables(t, "reference/limits.md", texts["limits.tmpl"])
	for name, text := range texts {
		if path.Ext(name) == ".md" {
			checkTables(t, name, text)
		}
	}
	for line := range strings.Lines(texts["quotes.tmpl"]) {
		checkQuotedValue(t, line)
	}
}

// checkQuotedValue checks a line of quotes.tmpl. It ignores the words around the value, so pages can be reworded.
func checkQuotedValue(t *testing.T, line string) {
	columns := strings.Split(line, " | ")
	if len(columns) != 3 {
		t.Fatalf("this line of testdata/quotes.tmpl needs three columns: %s", line)
	}
	written, inCode, pages := columns[0], columns[1], strings.Fields(columns[2])
	if written != inCode {
		t.Errorf("%s has become %s in the code. Correct %s, and then testdata/quotes.tmpl", written, inCode, pages)
	}
	value := regexp.MustCompile(`[^\d,.]` + regexp.QuoteMeta(written) + `\D`)
	for _, page := range pages {
		unwrapped := strings.Join(strings.Fields(readFile(t, docsDir+page)), " ")
		if !value.MatchString(unwrapped) {
			t.Errorf("docs/%s does not state %q. Correct the page, or testdata/quotes.tmpl", page, written)
		}
	}
}

// TestLimitsInTypeScript checks that the Node.js client has the values in the Go code. With -update it writes them.
func TestLimitsInTypeScript(t *testing.T) {
	const file = "../../client/typescript/src/internal/limits.ts"
	code := readDeclarations(t, os.DirFS("../.."))
	source := template.Must(template.New("typescript.tmpl").Funcs(template.FuncMap{
		"export": func(name, expression string) (string, error) {
			n, err := code.integer(expression)
			return fmt.Sprintf("export const %s = %d // %s", name, n, expression), err
		},
	}).ParseFiles("testdata/typescript.tmpl"))
	var want strings.Builder
	err := source.Execute(&want, nil)
	if err == nil && *update {
		err = os.WriteFile(file, []byte(want.String()), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if readFile(t, file) != want.String() {
		t.Errorf("%s is out of date. Run: make generate", path.Base(file))
	}
}

// formatDefault returns the default of a mailbox setting, as the guides show it.
func formatDefault(name string) (string, error) {
	s, ok := schema.ByName(name)
	switch {
	case !ok:
		return "", fmt.Errorf("there is no mailbox setting %q", name)
	case s.Kind == schema.Duration && s.Default != 0:
		return inUnits(int64(schema.DurationOf(s.Default)), timeUnits), nil
	case s.Kind == schema.Count && s.Default != 0:
		return inUnits(int64(s.Default), nil), nil
	}
	return "`" + s.DefaultText() + "`", nil
}

// formatOption returns the default of a flag or a node setting from a section of cli.md, which is generated.
func formatOption(commands, section, name string) (string, error) {
	_, text, _ := strings.Cut(commands, "# "+section+"\n")
	text, _, _ = strings.Cut(text, "\n##")
	const flagDefault, settingDefault = ` .*\(default "?(\w+)`, "` [|] `(.*?)`"
	m := regexp.MustCompile(regexp.QuoteMeta(name) + "(?:" + flagDefault + "|" + settingDefault + ")").
		FindStringSubmatch(text)
	if m == nil {
		return "", fmt.Errorf("the section %q of cli.md has no default for %s", section, name)
	}
	return spellOut(m[1] + m[2]), nil
}

// formatYAML returns the first value of a key in a YAML text.
func formatYAML(text, key string) (string, error) {
	m := regexp.MustCompile(`\b` + key + `: (\w+)`).FindStringSubmatch(text)
	if m == nil {
		return "", fmt.Errorf("there is no key %s", key)
	}
	return spellOut(m[1]), nil
}

// spellOut writes a value such as 5m0s, 15d or 1684Mi as the manual does in a sentence.
func spellOut(value string) string {
	if d, err := time.ParseDuration(value); err == nil {
		return inUnits(int64(d), timeUnits)
	}
	suffix := strings.TrimLeft(value, "0123456789")
	word, known := map[string]string{"": "", "d": " days", "Mi": " MiB", "MiB": " MiB", "%": " %"}[suffix]
	if n, err := strconv.ParseInt(strings.TrimSuffix(value, suffix), 10, 64); err == nil && known {
		return inUnits(n, nil) + word
	}
	return value
}

// checkTables compares the generated part of a page with tables. With -update, it replaces that part.
func checkTables(t *testing.T, page, tables string) {
	const (
		command    = "go test ./test/repo -run TestLimits -update"
		begin, end = "<!-- figures: " + command + " -->\n", "<!-- end of figures -->\n"
	)
	before, rest, opened := strings.Cut(readFile(t, docsDir+page), begin)
	got, after, closed := strings.Cut(rest, end)
	if !opened || !closed {
		t.Fatalf("docs/%s lacks the lines %q and %q", page, begin, end)
	}
	if *update {
		if err := os.WriteFile(docsDir+page, []byte(before+begin+tables+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != tables {
		t.Errorf("docs/%s is out of date. Run: %s", page, command)
	}
}

func TestDeclarationsAreEvaluated(t *testing.T) {
	code := readDeclarations(t, fstest.MapFS{
		"a/a.go": {Data: []byte(`package a
			const wait, size, twin, alias, text = 2 * time.Minute, int(half+half) / 3, 1, b.alias, "x"
			var table = [...]row{first: {low: 1, high: 1_000}}
			func Open() { o := options{buffer: pair{3, 8 << 10}}; o.batch, o.name = 100, name }`)},
		"a/more.go":   {Data: []byte("package a\nconst half = 5")},
		"a/a_test.go": {Data: []byte("package a\nconst half = 6")},
		"a/b/b.go":    {Data: []byte("package b\nconst twin, alias, moved = 2, 7, 9")},
	})
	for expression, want := range map[string]string{
		"a.wait / time.Second": "120",
		"a.size":               "3",
		"a.moved - a.alias":    "2",
		"a.table.first.high":   "1000",
		"a.Open.buffer[1]":     "8192",
		"a.Open.batch":         "100",
		"b.twin":               "2",
		"a.twin":               "a.twin is ambiguous: 1 in a, 2 in a/b",
		"b.wait":               "b.wait is not declared; if it was renamed, correct the reference",
		"a.text":               `"x" is not an integer constant`,
	} {
		n, err := code.integer(expression)
		got := fmt.Sprint(n)
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", expression, got, want)
		}
	}
}

// A unit is used for amounts that are a multiple of its size, and at least min of them.
type unit struct {
	size, min        int64
	singular, plural string
}

var (
	sizeUnits = []unit{
		{1 << 30, 1, "GiB", "GiB"}, {1 << 20, 1, "MiB", "MiB"}, {1 << 10, 1, "KiB", "KiB"}, {1, 0, "byte", "bytes"},
	}
	timeUnits = []unit{
		{int64(365 * 24 * time.Hour), 2, "year", "years"}, {int64(24 * time.Hour), 2, "day", "days"},
		{int64(time.Hour), 1, "hour", "hours"}, {int64(time.Minute), 1, "minute", "minutes"},
		{int64(time.Second), 1, "second", "seconds"}, {int64(time.Millisecond), 0, "ms", "ms"},
	}
)

// inUnits formats n in the first unit that fits, with commas between thousands.
func inUnits(n int64, units []unit) string {
	for _, u := range units {
		if n == u.size && u.min <= 1 {
			return "1 " + u.singular
		} else if n%u.size == 0 && n/u.size >= u.min {
			return inUnits(n/u.size, nil) + " " + u.plural
		}
	}
	if n >= 1000 {
		return fmt.Sprintf("%s,%03d", inUnits(n/1000, nil), n%1000)
	}
	return strconv.FormatInt(n, 10)
}

// declarations holds the package-level constants, variables and functions of a module by name. It evaluates integer
// constants from the syntax alone, which covers unexported names and takes a fraction of the time of a type check.
type declarations map[string][]declaration

// A declaration is the value of a name, or the body of a function, in the package directory dir.
type declaration struct {
	dir  string
	node ast.Node
}

func readDeclarations(t *testing.T, files fs.FS) declarations {
	all, positions := declarations{}, token.NewFileSet()
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name != "." && d.Name()[0] == '.' || d.Name() == "testdata" || isInstalled(d)):
			return fs.SkipDir
		case path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(positions, name, text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(node ast.Node) bool {
			if f, is := node.(*ast.FuncDecl); is {
				all[f.Name.Name] = append(all[f.Name.Name], declaration{path.Dir(name), f})
				return false
			}
			if spec, is := node.(*ast.ValueSpec); is {
				for i, value := range spec.Values {
					all[spec.Names[i].Name] = append(all[spec.Names[i].Name], declaration{path.Dir(name), value})
				}
				return false
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// integer returns the value of an expression such as "mailboxkeys.EpochLength / 2".
func (all declarations) integer(expression string) (int64, error) {
	e, err := parser.ParseExpr(expression)
	if err != nil {
		return 0, err
	}
	value, err := all.evaluate("", e)
	if err != nil {
		return 0, err
	}
	n, exact := constant.Int64Val(value)
	if !exact {
		return 0, errors.New("the value does not fit into 64 bits")
	}
	return n, nil
}

var timeConstants = map[string]time.Duration{
	"time.Millisecond": time.Millisecond, "time.Second": time.Second,
	"time.Minute": time.Minute, "time.Hour": time.Hour,
}

// evaluate returns the value of an integer expression in the package directory dir.
func (all declarations) evaluate(dir string, node ast.Node) (constant.Value, error) {
	e, is := node.(ast.Expr)
	if !is {
		return nil, fmt.Errorf("the name is a function in %s", dir)
	}
	text := types.ExprString(e)
	if d, is := timeConstants[text]; is {
		return constant.MakeInt64(int64(d)), nil
	}
	switch e := ast.Unparen(e).(type) {
	case *ast.BasicLit:
		if e.Kind == token.INT {
			return constant.MakeFromLiteral(e.Value, e.Kind, 0), nil
		}
	case *ast.CallExpr:
		name := types.ExprString(e.Fun)
		if _, isType := types.Universe.Lookup(name).(*types.TypeName); isType || name == "time.Duration" {
			return all.evaluate(dir, e.Args[0])
		}
	case *ast.BinaryExpr:
		x, errX := all.evaluate(dir, e.X)
		y, errY := all.evaluate(dir, e.Y)
		if err := errors.Join(errX, errY); err != nil {
			return nil, err
		}
		switch e.Op {
		case token.SHL, token.SHR:
			bits, _ := constant.Uint64Val(y)
			return constant.Shift(x, e.Op, uint(bits)), nil
		case token.QUO:
			return constant.BinaryOp(x, token.QUO_ASSIGN, y), nil // integer division
		}
		return constant.BinaryOp(x, e.Op, y), nil
	case *ast.Ident, *ast.SelectorExpr, *ast.IndexExpr:
		return all.valueOf(text, all.find(dir, e))
	}
	return nil, fmt.Errorf("%s is not an integer constant", text)
}

// valueOf returns the value on which all constant declarations of a name agree.
func (all declarations) valueOf(name string, found []declaration) (constant.Value, error) {
	var first constant.Value
	var places []string
	err, agree := fmt.Errorf("%s is not declared; if it was renamed, correct the reference", name), true
	for _, d := range found {
		var value constant.Value
		if value, err = all.evaluate(d.dir, d.node); err != nil {
			continue
		}
		if first == nil {
			first = value
		}
		agree = agree && constant.Compare(first, token.EQL, value)
		places = append(places, fmt.Sprintf("%v in %s", value, d.dir))
	}
	switch {
	case first == nil:
		return nil, err
	case !agree:
		return nil, fmt.Errorf("%s is ambiguous: %s", name, strings.Join(places, ", "))
	}
	return first, nil
}

// find returns the declarations that a name in the package directory dir can mean.
func (all declarations) find(dir string, e ast.Expr) (found []declaration) {
	switch e := e.(type) {
	case *ast.Ident:
		return slices.DeleteFunc(slices.Clone(all[e.Name]), func(d declaration) bool { return d.dir != dir })
	case *ast.IndexExpr:
		i, err := strconv.Atoi(types.ExprString(e.Index))
		for _, d := range all.find(dir, e.X) {
			if literal, is := d.node.(*ast.CompositeLit); is && err == nil && i < len(literal.Elts) {
				found = append(found, declaration{d.dir, literal.Elts[i]})
			}
		}
	case *ast.SelectorExpr:
		if folder, is := e.X.(*ast.Ident); is {
			return slices.DeleteFunc(slices.Clone(all[e.Sel.Name]), func(d declaration) bool {
				// In code the qualifier is a package. In the template it is any folder above the declaration.
				if dir != "" {
					return path.Base(d.dir) != folder.Name
				}
				return !slices.Contains(strings.Split(d.dir, "/"), folder.Name)
			})
		}
		for _, d := range all.find(dir, e.X) {
			found = append(found, d.fields(e.Sel.Name)...)
		}
	}
	return found
}

// fields returns the values that a declaration gives to a field, in composite literals and in assignments.
func (d declaration) fields(name string) (found []declaration) {
	ast.Inspect(d.node, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.KeyValueExpr:
			if types.ExprString(node.Key) == name {
				found = append(found, declaration{d.dir, node.Value})
			}
		case *ast.AssignStmt:
			for i, value := range node.Rhs {
				if strings.HasSuffix(types.ExprString(node.Lhs[i]), "."+name) {
					found = append(found, declaration{d.dir, value})
				}
			}
		}
		return true
	})
	return found
}
