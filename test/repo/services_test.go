package repo

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// operatorNames are the identities in the manual that are not services, and so have a directory.
var operatorNames = []string{"admin", "prometheus", "rescue", "siem", "verify", "alice", "NAME"}

var (
	// selectedIdentity matches what selects an identity directory in a command, Go or JavaScript.
	selectedIdentity = regexp.MustCompile(`(?:\s--?as[ =]|\.As\("?|\bas: '|context new \S+ --for )([*$\w.]+)`)
	createdIdentity  = regexp.MustCompile("sealmq (?:-\\S+ \\S+ )*id new [^`\n#;&|]+")
	// otherPurpose matches the flags with which "id new" creates no service, or replaces the keys of a lost file.
	otherPurpose = regexp.MustCompile(`--(operator|viewer|verifier|monitor|replace)\b`)
)

// findDirectoryServices returns the places where a text gives a service an identity directory.
func findDirectoryServices(text string) (found []string) {
	for _, m := range selectedIdentity.FindAllStringSubmatch(text, -1) {
		if !slices.Contains(operatorNames, m[1]) {
			found = append(found, strings.TrimSpace(m[0]))
		}
	}
	for _, command := range createdIdentity.FindAllString(strings.ReplaceAll(text, "\\\n", ""), -1) {
		if !otherPurpose.MatchString(command) {
			found = append(found, command)
		}
	}
	return found
}

func TestDirectoryServicesAreFound(t *testing.T) {
	for text, want := range map[string]int{
		"sealmq --as shop send a b":                       1,
		"worker -as $name":                                1,
		"`sealmq --context c.toml id new shop` --monitor": 1,
		`FromContext(f).As("shop") and o.As(*as)`:         2,
		"connect({ as: 'shop' })":                         1,
		"sealmq context new a.toml --for shop":            1,
		"sealmq --as admin id new ann \\\n --operator":    0,
		"sealmq --context shop.creds recv a, as shop":     0,
	} {
		if got := findDirectoryServices(text); len(got) != want {
			t.Errorf("%q: found %q", text, got)
		}
	}
}

// A reader who mixes both forms creates a second identity, and stops the service's mail. So the manual and the examples
// show services only with credentials files, and leave the other form to the last section of one page.
func TestPagesTeachCredentialsFiles(t *testing.T) {
	exempt := []string{
		"docs/reference/cli.md", // It has the help of the commands for directories.
	}
	repository := os.DirFS("../..")
	for _, pattern := range []string{
		"README.md", "docs/start/*.md", "docs/guides/*.md", "docs/operating/*.md", "docs/concepts/*.md",
		"docs/reference/*.md", "client/examples/README.md", "client/examples/*/*.go", "client/typescript/README.md",
		"client/typescript/examples/*.js",
	} {
		names, err := fs.Glob(repository, pattern)
		if len(names) == 0 {
			t.Errorf("no file matches %s: %v", pattern, err)
		}
		for _, name := range names {
			if slices.Contains(exempt, name) || strings.HasSuffix(name, "_test.go") {
				continue
			}
			text := readFile(t, path.Join("../..", name))
			if name == "docs/reference/identities.md" {
				text, _, _ = strings.Cut(text, "\n## Identity directories\n")
			}
			for _, place := range findDirectoryServices(text) {
				t.Errorf("%s: use a credentials file, or list the name in operatorNames: %s", name, place)
			}
		}
	}
}
