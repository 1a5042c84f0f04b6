package prove

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These are the commits of the releases whose promises must be kept.
const (
	// firstRelease is 0.1.0, which has feature level 2.
	firstRelease = "5ac0023"
	// secondRelease is 0.2.0, the last one whose clients do not save the nodes that they learn of.
	secondRelease = "994fcfd"
	// thirdRelease is 0.3.0, which deletes the rows of parked messages one at a time.
	thirdRelease = "4fd92e21"
	// fourthRelease is 0.4.0, the first one with credentials files.
	fourthRelease = "ef7d85e6"
	// fifthRelease is 0.5.0, the first one with exact backups.
	fifthRelease = "cd9466f3"
	// sixthRelease is 0.6.0, the first one with steps and external keys.
	sixthRelease = "30cb4848"
	// seventhRelease is 0.7.0, which has the feature level of 0.6.0.
	seventhRelease = "753e9ce6"
)

var allReleases = []string{
	firstRelease, secondRelease, thirdRelease, fourthRelease, fifthRelease, sixthRelease, seventhRelease,
}

var lastRelease = flag.Bool("last-release", false, "tests that build each release build only the last one")

// releases returns the commits that a test should build. It fails if the manual lists other releases, so that CI
// cannot go on upgrading from an earlier one.
func releases(t *testing.T) []string {
	t.Helper()
	var documented []string
	row := regexp.MustCompile("(?m)^[|] [0-9.]+ [|] `([0-9a-f]+)` [|]")
	for _, m := range row.FindAllSubmatch(read("../../docs/reference/compatibility.md"), -1) {
		documented = append(documented, string(m[1]))
	}
	if !slices.Equal(documented, allReleases) {
		t.Fatalf("compatibility.md lists the releases %v, but allReleases has %v", documented, allReleases)
	}
	if *lastRelease {
		return allReleases[len(allReleases)-1:]
	}
	return allReleases
}

// The pages from which users install must follow the list of releases.
func TestPagesNameTheLatestRelease(t *testing.T) {
	last := allReleases[len(allReleases)-1]
	for page, want := range map[string]string{
		"README.md":                 "(commit `" + last + "`)",
		"CHANGELOG.md":              "Commit `" + last + "`",
		"docs/operating/install.md": "git checkout --detach " + last,
	} {
		if !strings.Contains(string(read("../../"+page)), want) {
			t.Errorf("%s does not name the latest release with %q", page, want)
		}
	}
}
