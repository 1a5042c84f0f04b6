package repo

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var runClaims = flag.Bool("claims", false, "run the tests that docs/reference/threat-model.md names")

// A claim is a sentence about what an adversary cannot do.
type claim struct {
	adversary, sentence string
	tests               []string // package.Test, or package.Test/subtest
}

var (
	testName  = regexp.MustCompile("`(\\w+\\.Test[\\w/-]+)`")
	testNames = regexp.MustCompile(` ?\((` + testName.String() + `,? ?)+\)`)
)

// claimsOf returns, of each paragraph and list item, the first sentence that begins with "Cannot" and all after it.
func claimsOf(page string) (all []claim) {
	var adversary string
	for paragraph := range strings.SplitSeq(strings.NewReplacer("**", "", "\n- ", "\n\n").Replace(page), "\n\n") {
		if heading, is := strings.CutPrefix(paragraph, "## "); is {
			adversary = heading
		}
		cannot := false
		for sentence := range strings.SplitAfterSeq(strings.Join(strings.Fields(paragraph), " "), ". ") {
			if cannot = cannot || strings.HasPrefix(sentence, "Cannot"); !cannot {
				continue
			}
			c := claim{adversary: adversary, sentence: strings.TrimSpace(testNames.ReplaceAllString(sentence, ""))}
			for _, m := range testName.FindAllStringSubmatch(sentence, -1) {
				c.tests = append(c.tests, m[1])
			}
			all = append(all, c)
		}
	}
	return all
}

// innerLayers are the packages on which clients and nodes are built. Their tests can pass while a promise is broken,
// for example by a cache above them.
var innerLayers = []string{
	"envelope", "wire", "org", "pinstore", "keystore", "transport", "pki", "machine", "storage", "sealedfs", "journal",
	"token", "mailboxkeys",
}

// reachesTheProduct reports whether the claim names a test outside the inner layers.
func (c claim) reachesTheProduct() bool {
	return slices.ContainsFunc(c.tests, func(test string) bool {
		pkg, _, _ := strings.Cut(test, ".")
		return !slices.Contains(innerLayers, pkg)
	})
}

func TestInnerLayersProveNoClaim(t *testing.T) {
	for tests, want := range map[string]bool{
		"envelope.TestA": false, "envelope.TestA pinstore.TestB": false, "envelope.TestA client.TestB": true,
	} {
		if got := (claim{tests: strings.Fields(tests)}).reachesTheProduct(); got != want {
			t.Errorf("%s: %v", tests, got)
		}
	}
}

func TestClaimsAreFound(t *testing.T) {
	got := claimsOf("## Eve\n\n**Cannot** read\n(`a.TestB`, `c.TestD/e`). Nor write.\n\n**Can** see. Cannot fly.\n" +
		"\n- **Cannot** swim.\n- **Can** walk.\n- **Cannot** dig\n  (`f.TestG`).\n")
	const want = "[{Eve Cannot read. [a.TestB c.TestD/e]} {Eve Nor write. []} {Eve Cannot fly. []} " +
		"{Eve Cannot swim. []} {Eve Cannot dig. [f.TestG]}]"
	if fmt.Sprint(got) != want {
		t.Error(got)
	}
}

// Every claim of docs/reference/threat-model.md names a test, and every test that this page or the security overview
// names exists. With -claims, the tests of the claims are run.
func TestClaims(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/threat-model.md")
	if err != nil {
		t.Fatal(err)
	}
	overview, err := os.ReadFile("../../docs/reference/security-overview.md")
	if err != nil {
		t.Fatal(err)
	}
	tests, dirs := testDirs(t), map[string]string{}
	for _, m := range testName.FindAllStringSubmatch(string(page)+string(overview), -1) {
		pkg, name, _ := strings.Cut(m[1], ".")
		name, _, _ = strings.Cut(name, "/")
		if i := slices.IndexFunc(tests[name], func(dir string) bool { return path.Base(dir) == pkg }); i >= 0 {
			dirs[m[1]] = tests[name][i]
		} else {
			t.Errorf("%s does not exist, or is always skipped", m[1])
		}
	}
	claims := claimsOf(string(page))
	for _, c := range claims {
		if len(c.tests) == 0 {
			t.Errorf("this sentence needs its test, as in (`client.TestKeys`): %s", c.sentence)
		} else if !c.reachesTheProduct() {
			t.Errorf("this sentence needs a test through a real client or node, besides %s: %s", c.tests, c.sentence)
		}
	}
	if len(claims) == 0 {
		t.Error("the page claims nothing")
	}
	if *runClaims && !t.Failed() {
		report(t, claims, passing(t, claims, dirs))
	}
}

// passing runs the tests of claims, and returns those that pass. One that is skipped does not.
func passing(t *testing.T, claims []claim, dirs map[string]string) map[string]bool {
	patterns, passed := map[string][]string{}, map[string]bool{}
	for _, c := range claims {
		for _, test := range c.tests {
			_, name, _ := strings.Cut(test, ".")
			patterns[dirs[test]] = append(patterns[dirs[test]], "^"+strings.ReplaceAll(name, "/", "$/^")+"$")
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(patterns)) {
		run := strings.Join(patterns[dir], "|")
		out, err := exec.Command("go", "test", "-json", "-vet=off", "-count=1", "-run", run, dir).Output()
		var said strings.Builder
		for line := range bytes.Lines(out) {
			var event struct{ Action, Test, Output string }
			if json.Unmarshal(line, &event) == nil && event.Action == "pass" {
				passed[path.Base(dir)+"."+event.Test] = true
			}
			said.WriteString(event.Output)
		}
		if err != nil {
			t.Errorf("%s: %v\n%s", dir, err, &said)
		}
	}
	return passed
}

func report(t *testing.T, claims []claim, passed map[string]bool) {
	for i, c := range claims {
		if i == 0 || c.adversary != claims[i-1].adversary {
			fmt.Printf("\n%s\n", c.adversary)
		}
		fmt.Printf("  %s\n", c.sentence)
		for _, test := range c.tests {
			if passed[test] {
				fmt.Printf("      ok    %s\n", test)
			} else {
				fmt.Printf("      FAIL  %s\n", test)
				t.Fail()
			}
		}
	}
}
