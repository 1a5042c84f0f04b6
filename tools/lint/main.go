// Command lint runs the checks of go vet and of staticcheck, and takes staticcheck's arguments. Each of those tools
// parses and type-checks every dependency, and this program does so once for both. It is a separate module, which keeps
// its dependencies out of SealMQ.
package main

import (
	"errors"
	"go/build"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/passes/buildtag"
	"golang.org/x/tools/go/analysis/passes/directive"
	"golang.org/x/tools/go/analysis/suite/vet"
	"honnef.co/go/tools/lintcmd"
	"honnef.co/go/tools/simple"
	"honnef.co/go/tools/staticcheck"
	"honnef.co/go/tools/stylecheck"
	"honnef.co/go/tools/unused"
)

func main() {
	addIgnoredFiles(buildtag.Analyzer)
	addIgnoredFiles(directive.Analyzer)
	command := lintcmd.NewCommand("lint")
	command.ParseFlags(os.Args[1:])
	command.AddAnalyzers(slices.Concat(simple.Analyzers, staticcheck.Analyzers, stylecheck.Analyzers)...)
	command.AddAnalyzers(unused.Analyzer)
	command.AddBareAnalyzers(vet.Suite...)
	command.Run()
}

// addIgnoredFiles lets an analyzer also see the files for other systems, as it does under go vet.
func addIgnoredFiles(analyzer *analysis.Analyzer) {
	run := analyzer.Run
	analyzer.Run = func(pass *analysis.Pass) (any, error) {
		if len(pass.Files) == 0 {
			return run(pass)
		}
		dir := filepath.Dir(pass.Fset.File(pass.Files[0].Pos()).Name())
		listed, err := build.ImportDir(dir, 0)
		// The generated main function of a test lies in the build cache, which is no package.
		if _, isEmpty := errors.AsType[*build.NoGoError](err); err != nil && !isEmpty {
			return nil, err
		}
		for _, name := range slices.Concat(listed.IgnoredGoFiles, listed.IgnoredOtherFiles) {
			pass.IgnoredFiles = append(pass.IgnoredFiles, filepath.Join(dir, name))
		}
		return run(pass)
	}
}
