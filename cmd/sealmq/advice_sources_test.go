package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/advice"
)

// A passage is a text in the source that users can read. An X stands for whatever the program inserts.
type passage struct {
	file string // relative to the repository
	line int
	text string
}

var (
	// unshipped matches the paths of tests and tools, and of the manual.
	unshipped = regexp.MustCompile(`^(\.|docs$|tools$|bench$|bin$|client/conformance$)|` +
		`(^|/)(tests?|testdata|node_modules|dist|\.venv|hatch_build\.py)$|_test\.(go|yml)$`)
	namesProgram = regexp.MustCompile(`sealmq[ "]|--as `)
	goVerb       = regexp.MustCompile(`%(\[\d\])?[+#]?[a-z]`)
	insertion    = regexp.MustCompile(`\$\{[^{}]*(\{[^{}]*\}[^{}]*)*\}|\{\{.*?\}\}|\{[a-z_]+\}|</?code>|</?pre>`)
	joint        = regexp.MustCompile("['\"`] \\+\\s+['\"`]")
	comment      = regexp.MustCompile(`^\s*(//|/\*|\*|#|""")`)
)

// readPassages returns the texts of the Go code, the other clients, the templates and the alert rules.
func readPassages(t *testing.T) (all []passage) {
	const root = "../.."
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		file, _ := filepath.Rel(root, path)
		file = filepath.ToSlash(file)
		switch skipped := unshipped.MatchString(file); {
		case err != nil, file == ".":
			return err
		case skipped && d.IsDir():
			return filepath.SkipDir
		case skipped, !d.Type().IsRegular():
			return nil
		}
		read := readerFor(file)
		if read == nil {
			return nil
		}
		source, err := os.ReadFile(path)
		if namesProgram.Match(source) {
			all = append(all, read(t, file, string(source))...)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func readerFor(file string) func(t *testing.T, file, source string) []passage {
	switch filepath.Ext(file) {
	case ".go":
		return readGoPassages
	case ".ts", ".py", ".html":
		return readLinePassages
	}
	if name := filepath.Base(file); name == "alerts.yml" || name == "NOTES.txt" {
		return readLinePassages
	}
	return nil
}

// readLinePassages returns each line that is no comment. It first joins the strings that a + connects.
func readLinePassages(_ *testing.T, file, source string) (all []passage) {
	const jointMark = "\x00" // It keeps count of the lines that were joined.
	source = joint.ReplaceAllStringFunc(source, func(j string) string {
		return strings.Repeat(jointMark, strings.Count(j, "\n"))
	})
	number := 1
	for line := range strings.Lines(source) {
		text := insertion.ReplaceAllStringFunc(strings.ReplaceAll(line, jointMark, ""), func(part string) string {
			if strings.HasPrefix(part, "<") {
				return "`"
			}
			return "X"
		})
		if !comment.MatchString(line) {
			all = append(all, passage{file, number, text})
		}
		number += 1 + strings.Count(line, jointMark)
	}
	return all
}

// readGoPassages returns the strings of a Go file, without the help of commands. An indented command continues the
// string before it, which is its heading.
func readGoPassages(t *testing.T, file, source string) (all []passage) {
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, file, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	heading := ""
	ast.Inspect(parsed, func(n ast.Node) bool {
		if field, ok := n.(*ast.KeyValueExpr); ok {
			key, _ := field.Key.(*ast.Ident)
			return key == nil || key.Name != "Example" && key.Name != "Long"
		}
		e, _ := n.(ast.Expr)
		text, isString := foldString(e)
		if !isString {
			return true
		}
		text = goVerb.ReplaceAllString(text, "X")
		if strings.HasPrefix(text, "  sealmq ") {
			text = heading + "\n" + text
		} else if strings.Contains(text, " ") {
			heading = text
		}
		all = append(all, passage{file, positions.Position(n.Pos()).Line, text})
		return false
	})
	return all
}

// sharedPhrases are the constants of package advice by their names.
var sharedPhrases = map[string]string{"OperatorFlag": advice.OperatorFlag, "ServiceFlag": advice.ServiceFlag}

// foldString returns the value of a string literal, or of a sum that contains one. A raw string of several lines is
// the help of a command, and counts as empty.
func foldString(e ast.Expr) (text string, isString bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if strings.Contains(e.Value, "\n") {
			return "", true
		}
		text, _ = strconv.Unquote(e.Value)
		return text, e.Kind == token.STRING
	case *ast.BinaryExpr:
		left, leftIsString := foldString(e.X)
		right, rightIsString := foldString(e.Y)
		return left + right, e.Op == token.ADD && (leftIsString || rightIsString)
	case *ast.SelectorExpr:
		return foldString(e.Sel)
	case *ast.Ident:
		if phrase, ok := sharedPhrases[e.Name]; ok {
			return phrase, false
		}
	}
	return "X", false
}
