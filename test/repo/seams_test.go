package repo

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A program whose clock could be moved would remove messages before their time.
func TestOnlyTestClustersHaveARig(t *testing.T) {
	installs := regexp.MustCompile(`\.Install\b`)
	const sidecartest = module + "/sidecar/sidecartest" // it builds on clienttest, so the same rule holds
	var found []string
	for path, p := range goList(t, false, module+"/...") {
		if slices.Contains(p.Imports, module+"/client/clienttest") && path != sidecartest ||
			slices.Contains(p.Imports, sidecartest) {
			t.Errorf("%s imports clienttest or sidecartest outside of its tests", path)
		}
		if !slices.Contains(p.Imports, module+"/internal/rig") {
			continue
		}
		files, _ := filepath.Glob(filepath.Join("..", "..", strings.TrimPrefix(path, module), "*.go"))
		for _, file := range files {
			if text, _ := os.ReadFile(file); installs.Match(text) {
				found = append(found, filepath.Base(file))
			}
		}
	}
	if slices.Sort(found); !slices.Equal(found, []string{"client_clock.go", "clienttest.go"}) {
		t.Errorf("a rig is installed in %v", found)
	}
}

// simulatedBy names, for each seam, the function that replaces the real thing and the only file that may call it.
var simulatedBy = []struct{ seam, function, file string }{
	{"internal/sys/network", "Install", "test/sim/simnet/registry.go"},
	{"internal/sys/files", "Mount", "test/sim/simdisk/mount.go"},
}

// A released program must always use the real network and the real disk.
func TestOnlyTheSimulatorReachesTheSeams(t *testing.T) {
	all := goList(t, false, module+"/...")
	for _, s := range simulatedBy {
		var found []string
		for file, syntax := range sourcesImporting(t, all, module+"/"+s.seam) {
			if len(uses(syntax, module+"/"+s.seam, s.function)) > 0 {
				found = append(found, file)
			}
		}
		if !slices.Equal(found, []string{s.file}) {
			t.Errorf("%s.%s is used in %v", s.seam, s.function, found)
		}
	}
	for path := range all {
		name := strings.TrimPrefix(path, module+"/")
		if within(name, "test/sim") || within(name, "test/testkit") || name == "test/fixture" {
			continue
		}
		for _, to := range reached(all, path) {
			if within(to, module+"/test/sim") {
				t.Errorf("%s reaches %s outside of its tests", name, to)
			}
		}
	}
}

// Code that opened a socket itself would leave a simulated network without notice.
func TestSocketsComeFromPackageNetwork(t *testing.T) {
	all := goList(t, true, module+"/cmd/sealmq", module+"/client/clienttest")
	delete(all, module+"/internal/sys/network")
	delete(all, module+"/bench") // It measures real sockets.
	for library, names := range map[string][]string{
		"net":        {"Dial", "DialTimeout", "DialTCP", "Dialer", "Listen", "ListenTCP", "ListenConfig"},
		"crypto/tls": {"Dial", "DialWithDialer", "Dialer", "Listen"},
	} {
		for file, syntax := range sourcesImporting(t, all, library) {
			if found := uses(syntax, library, names...); len(found) > 0 {
				t.Errorf("%s uses %v of package %s instead of package network", file, found, library)
			}
		}
	}
}

// realFiles lists the only calls, file by file, that use the real disk directly.
var realFiles = map[string][]string{
	"client/context.go":                      {"Readlink"},                       // Only real files are links.
	"internal/export/spool.go":               {"CreateTemp", "Remove", "Remove"}, // the system's temporary directory
	"internal/sys/external/program.go":       {"Stat"},                           // a program to execute
	"internal/backup/destination/files.go":   {"OpenFile", "Stat"},               // S3 credentials, possibly a pipe
	"internal/backup/destination/profile.go": {"Stat"},                           // the AWS configuration
	"internal/sys/durable/durable.go":        {"Lchown"},                         // Only real files have owners.
	"manage/local/process.go":                {"OpenFile", "Open"},               // the logs of child processes
	"raftlog/journal/fs_linux.go":            {"OpenFile"},                       // direct writes to a real file
}

// A file that a node or a client opened directly would be missing from a simulated disk, and never lose power.
func TestFilesComeFromPackageFiles(t *testing.T) {
	all := goList(t, true, module+"/client/clienttest", module+"/manage/undo", module+"/manage/renewal",
		module+"/manage/restore/rebuild", module+"/manage/bundle")
	delete(all, module+"/internal/sys/files")
	delete(all, module+"/internal/sys/process") // It reads /proc and the running executable.
	delete(all, module+"/storage/diskfs")
	needed := map[string]bool{}
	for library, names := range map[string][]string{
		"os": {"Chmod", "Chown", "Chtimes", "CopyFS", "Create", "CreateTemp", "DirFS", "Lchown", "Link", "Lstat",
			"Mkdir", "MkdirAll", "MkdirTemp", "Open", "OpenFile", "OpenInRoot", "OpenRoot", "ReadDir", "ReadFile",
			"Readlink", "Remove", "RemoveAll", "Rename", "SameFile", "Stat", "Symlink", "Truncate", "WriteFile"},
		"path/filepath":                        {"EvalSymlinks", "Glob", "Walk", "WalkDir"},
		"crypto/tls":                           {"LoadX509KeyPair"},
		"github.com/cockroachdb/pebble/v2/vfs": {"Default"},
	} {
		for file, syntax := range sourcesImporting(t, all, library) {
			found := uses(syntax, library, names...)
			if len(found) > 0 {
				needed[file] = true
			}
			if len(found) > 0 && !slices.Equal(found, realFiles[file]) {
				t.Errorf("%s uses %v of package %s instead of package files", file, found, library)
			}
		}
	}
	for file := range realFiles {
		if !needed[file] {
			t.Errorf("%s no longer needs its exception", file)
		}
	}
}

// sourcesImporting parses the packages of this module that import a package, without their tests.
func sourcesImporting(t *testing.T, all map[string]pkg, imported string) map[string]*ast.File {
	t.Helper()
	sources := map[string]*ast.File{}
	for path, p := range all {
		dir, inside := strings.CutPrefix(path, module+"/")
		if !inside || !slices.Contains(p.Imports, imported) {
			continue
		}
		files, _ := fs.Glob(os.DirFS("../.."), dir+"/*.go")
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			syntax, err := parser.ParseFile(token.NewFileSet(), "../../"+file, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			sources[file] = syntax
		}
	}
	if len(sources) == 0 {
		t.Fatalf("no package imports %s", imported)
	}
	return sources
}

// uses returns those of the names of an imported package that a file refers to.
func uses(file *ast.File, imported string, names ...string) (found []string) {
	for _, spec := range file.Imports {
		if spec.Path.Value != strconv.Quote(imported) {
			continue
		}
		local := path.Base(imported)
		if spec.Name != nil {
			local = spec.Name.Name
		}
		for node := range ast.Preorder(file) {
			s, ok := node.(*ast.SelectorExpr)
			if ok && types.ExprString(s.X) == local && slices.Contains(names, s.Sel.Name) {
				found = append(found, s.Sel.Name)
			}
		}
	}
	return found
}
