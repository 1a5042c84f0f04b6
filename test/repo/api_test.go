package repo

import (
	"bytes"
	"cmp"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/released"
)

// apiPackages are the packages that programs import.
var apiPackages = []string{
	"client", "client/admin", "client/clienttest", "client/handlertest", "client/otelsealmq", "client/postgres",
	"envelope",
}

// A program that uses the names in the manual of one release compiles with the next.
func TestReleasedAPI(t *testing.T) {
	present := exported(t)
	for _, line := range present {
		if strings.Contains(line, "client/internal/") {
			t.Errorf("exported, but programs cannot name its type: %s", line)
		}
	}
	shown := namesInManual(t)
	released.CheckShown(t, "testdata/api.txt", present, func(line string) bool {
		m := declaredName.FindStringSubmatch(line)
		return shown[cmp.Or(m[2], m[1])]
	})
}

var (
	// declaredName matches the name that a line of api declares. If the line is about a field, that is the second.
	declaredName = regexp.MustCompile(`^\w+: \w+ (?:\(\S+\) )?(\w+)(?: struct, ([A-Z]\w*))?`)
	markdownCode = regexp.MustCompile("(?s)```.*?```|`[^`]+`")
	identifier   = regexp.MustCompile(`\w+`)
)

// namesInManual returns the words in the code of the manual, apart from its internals. The lists of Node.js and Python
// follow the same rule.
func namesInManual(t *testing.T) map[string]bool {
	pages, _ := filepath.Glob("../../docs/*/*.md")
	pages = slices.DeleteFunc(pages, func(page string) bool { return filepath.Base(filepath.Dir(page)) == "internals" })
	names := map[string]bool{}
	for _, page := range append(pages, "../../README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, code := range markdownCode.FindAllString(string(text), -1) {
			for _, name := range identifier.FindAllString(code, -1) {
				names[name] = true
			}
		}
	}
	return names
}

// exported returns what the packages export now. It reads the export data that the compiler has written.
func exported(t *testing.T) []string {
	t.Helper()
	var paths []string
	for _, name := range apiPackages {
		paths = append(paths, module+"/"+name)
	}
	from := compileImports(t, paths)
	var a api
	for _, name := range apiPackages {
		p, err := from.Import(module + "/" + name)
		if err != nil {
			t.Fatal(err)
		}
		a.pkg = p
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) {
				a.object(p.Scope().Lookup(name))
			}
		}
	}
	return a.lines
}

// compileImports returns an importer for some packages and their dependencies.
func compileImports(t *testing.T, paths []string) types.Importer {
	t.Helper()
	args := []string{"list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}
	command := exec.Command("go", append(args, paths...)...)
	command.Env = append(os.Environ(), "CGO_ENABLED=0") // as make builds, so the cache has the packages
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v %s", err, &stderr)
	}
	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	return importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(files[path])
	})
}

// api writes one line for each thing that a program can rely on, so that an addition never changes an existing line.
// Names of parameters are left out.
type api struct {
	pkg   *types.Package
	lines []string
}

func (a *api) add(format string, args ...any) {
	line := below.ReplaceAllStringFunc(fmt.Sprintf(format, args...), func(qualified string) string {
		name := qualified[strings.LastIndexByte(qualified, '.')+1:]
		if o := a.pkg.Scope().Lookup(name); o != nil && types.Unalias(o.Type()) != o.Type() {
			return name
		}
		return qualified
	})
	a.lines = append(a.lines, a.pkg.Name()+": "+line)
}

// below matches a type that is declared in a package below client. If client has an alias of the same name, the promise
// is about that alias and includes its fields and methods, wherever the type is declared.
var below = regexp.MustCompile(`client/(admin|internal/\w+)\.\w+`)

func (a *api) object(o types.Object) {
	switch o := o.(type) {
	case *types.Const:
		if o.Name() == "KnownTroubles" { // It is documented to grow. Each of its bits is guarded by itself.
			a.add("const %s %s", o.Name(), a.typ(o.Type()))
			return
		}
		a.add("const %s %s = %s", o.Name(), a.typ(o.Type()), o.Val().ExactString())
	case *types.Var:
		a.add("var %s %s", o.Name(), a.typ(o.Type()))
	case *types.Func:
		a.add("func %s%s", o.Name(), a.signature(o.Signature()))
	case *types.TypeName:
		t := types.Unalias(o.Type())
		if t != o.Type() && !below.MatchString(a.typ(t)) {
			a.add("type %s = %s", o.Name(), a.typ(t))
			return
		}
		a.named(o.Name(), t)
	}
}

func (a *api) named(name string, t types.Type) {
	switch under := t.Underlying().(type) {
	case *types.Interface:
		a.iface(name, under)
		return
	case *types.Struct:
		a.add("type %s struct", name)
		for f := range under.Fields() {
			if f.Exported() {
				a.add("type %s struct, %s %s", name, f.Name(), a.typ(f.Type()))
			}
		}
		if types.Comparable(t) && slices.ContainsFunc(slices.Collect(under.Fields()), (*types.Var).Exported) {
			a.add("type %s struct, comparable", name)
		}
	default:
		a.add("type %s %s", name, a.typ(under))
	}
	byValue := types.NewMethodSet(t)
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if !m.Obj().Exported() {
			continue
		}
		receiver := "*" + name
		if byValue.Lookup(a.pkg, m.Obj().Name()) != nil {
			receiver = name
		}
		a.add("method (%s) %s%s", receiver, m.Obj().Name(), a.signature(m.Type().(*types.Signature)))
	}
}

// iface writes an interface that programs can implement as one line, because one more method would break these
// programs.
func (a *api) iface(name string, t *types.Interface) {
	var methods []string
	closed := false
	for m := range t.Methods() {
		if m.Exported() {
			methods = append(methods, m.Name()+a.signature(m.Signature()))
		} else {
			closed = true
		}
	}
	if !closed {
		a.add("type %s interface { %s }", name, strings.Join(methods, "; "))
		return
	}
	a.add("type %s interface, implemented here only", name)
	for _, m := range methods {
		a.add("method (%s) %s", name, m)
	}
}

func (a *api) signature(s *types.Signature) string {
	list := func(t *types.Tuple) (all []string) {
		for v := range t.Variables() {
			all = append(all, a.typ(v.Type()))
		}
		return all
	}
	params, results := list(s.Params()), strings.Join(list(s.Results()), ", ")
	if s.Variadic() {
		last := &params[len(params)-1]
		*last = "..." + strings.TrimPrefix(*last, "[]")
	}
	if s.Results().Len() > 1 {
		results = "(" + results + ")"
	}
	return strings.TrimSpace("(" + strings.Join(params, ", ") + ") " + results)
}

func (a *api) typ(t types.Type) string {
	switch t := t.(type) {
	case *types.Signature:
		return "func" + a.signature(t)
	case *types.Pointer:
		return "*" + a.typ(t.Elem())
	case *types.Slice:
		return "[]" + a.typ(t.Elem())
	case *types.Map:
		return "map[" + a.typ(t.Key()) + "]" + a.typ(t.Elem())
	}
	if named, ok := t.(*types.Named); ok && named.Obj().Pkg() != nil && !named.Obj().Exported() {
		return "unexported" // programs cannot name it, so it may have another name
	}
	return types.TypeString(t, a.from)
}

// from returns how the name of another package is written in front of its types.
func (a *api) from(p *types.Package) string {
	if p == a.pkg {
		return ""
	}
	return strings.TrimPrefix(p.Path(), module+"/")
}
