package prove

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// allReleases has the commit of each release, from 0.1.0 on. The data of all of them must open.
var allReleases = []string{
	"5ac0023", "994fcfd", "4fd92e21", "ef7d85e6", "cd9466f3", "30cb4848", "753e9ce6", "baa0f44c",
}

// previousRelease is the only release whose programs must work with those of this source.
var previousRelease = allReleases[len(allReleases)-1]

// buildPrevious builds the previous release. Its clock is the real one unless the test sets it, so that all tests share
// the compiled packages.
func buildPrevious(t *testing.T) (binary string) {
	t.Helper()
	return buildWithClock(t, sourceOf(t, previousRelease))
}

// readReleases returns the commits in the manual's table of releases, and the feature level of each.
func readReleases() (commits []string, levels map[string]int) {
	levels = map[string]int{}
	row := regexp.MustCompile("(?m)^[|] [0-9.]+ [|] `([0-9a-f]+)` [|] ([0-9]+) [|]")
	for _, m := range row.FindAllStringSubmatch(string(read("../../docs/reference/compatibility.md")), -1) {
		commits = append(commits, m[1])
		levels[m[1]], _ = strconv.Atoi(m[2])
	}
	return commits, levels
}

// findLastRelease returns the commit of the last release whose feature level is at most the given one.
func findLastRelease(level int) (last string) {
	commits, levels := readReleases()
	for _, commit := range commits {
		if levels[commit] <= level {
			last = commit
		}
	}
	return last
}

// The tests and the pages from which users install must follow the list of releases. Otherwise CI would go on upgrading
// from an earlier one.
func TestPagesNameTheLatestRelease(t *testing.T) {
	if documented, _ := readReleases(); !slices.Equal(documented, allReleases) {
		t.Errorf("compatibility.md lists the releases %v, but allReleases has %v", documented, allReleases)
	}
	for page, want := range map[string]string{
		"README.md":                 "(commit `" + previousRelease + "`)",
		"CHANGELOG.md":              "Commit `" + previousRelease + "`",
		"docs/operating/install.md": "git checkout --detach " + previousRelease,
	} {
		if !strings.Contains(string(read("../../"+page)), want) {
			t.Errorf("%s does not name the latest release with %q", page, want)
		}
	}
}
