package repo

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/release"
)

// namesALevel matches the expressions that are taken for feature levels.
var namesALevel = regexp.MustCompile(`(?i)level\w*(\(\))?$`)

// otherNumbers have such names, but are the floor itself and the number of an option.
var otherNumbers = []string{"FloorLevel", "statusLevel"}

// Nodes serve mail only from the floor on. The lower levels concern the state machine, which replays them, its table of
// settings, and sealmq recover, which works on rows that no leader has raised.
func TestOnlyReplayAndRecoverKnowTheLevelsBelowTheFloor(t *testing.T) {
	exempt := regexp.MustCompile(`^(broker/machine/|broker/restore/recover|internal/schema/|test/)`)
	var constants []string
	inspectFile(t, "broker/machine/level.go", func(n ast.Node) {
		if name := findOldLevel(n, nil); name != "" && name != "Level" {
			constants = append(constants, "machine."+name)
		}
	})
	for path := range goList(t, false, module+"/...") {
		files, _ := fs.Glob(os.DirFS("../.."), strings.TrimPrefix(path, module+"/")+"/*.go")
		for _, file := range files {
			if exempt.MatchString(file) || strings.HasSuffix(file, "_test.go") {
				continue
			}
			inspectFile(t, file, func(n ast.Node) {
				if rule := findOldLevel(n, constants); rule != "" {
					t.Errorf("%s has a rule for a level below %d: %s", file, release.FloorLevel, rule)
				}
			})
		}
	}
}

func inspectFile(t *testing.T, file string, visit func(ast.Node)) {
	syntax, err := parser.ParseFile(token.NewFileSet(), "../../"+file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for n := range ast.Preorder(syntax) {
		visit(n)
	}
}

// findOldLevel returns the source of a node that compares a level with a number up to the floor, names such a number,
// or uses one of the state machine's constants for those levels.
func findOldLevel(n ast.Node, constants []string) string {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if n.Op.Precedence() == token.EQL.Precedence() && (isOldLevel(n.X, n.Y) || isOldLevel(n.Y, n.X)) {
			return types.ExprString(n)
		}
	case *ast.ValueSpec:
		for i, value := range n.Values {
			if isOldLevel(n.Names[i], value) && !slices.Contains(otherNumbers, n.Names[i].Name) {
				return n.Names[i].Name
			}
		}
	case *ast.SelectorExpr:
		if text := types.ExprString(n); slices.Contains(constants, text) {
			return text
		}
	}
	return ""
}

func isOldLevel(name, value ast.Expr) bool {
	number, err := strconv.Atoi(types.ExprString(value))
	return err == nil && number > 0 && number <= release.FloorLevel && namesALevel.MatchString(types.ExprString(name))
}
