package repo

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
)

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	codeSpan  = regexp.MustCompile("`[^`]*`")
	link      = regexp.MustCompile(`\[[^\]]*\]\(([^)\s]+)\)`)
	heading   = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	// namedPage is a page of the manual to which a program, a package or a manifest sends its users.
	namedPage = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// isShipped matches the sources whose text reaches users.
var isShipped = regexp.MustCompile(`^(broker|client|cmd|deploy|internal|manage|outbox|sidecar|tools/release|web)/.*\.` +
	`(go|ts|py|html|ya?ml|txt|sh|service|timer)$`)

// TestLinks checks every link in a Markdown file of this repository that leads to another file or to a heading, and
// every page that a program names. It does not check links to other sites.
func TestLinks(t *testing.T) {
	files := os.DirFS("../..")
	pages := map[string]page{}
	var named []string
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (len(name) > 1 && strings.HasPrefix(d.Name(), ".") || isInstalled(d)):
			return fs.SkipDir
		case path.Ext(name) == ".md":
			text, err := fs.ReadFile(files, name)
			pages[name] = pageOf(string(text))
			return err
		case isShipped.MatchString(name) && !strings.Contains(name, "test"):
			text, err := fs.ReadFile(files, name)
			named = append(named, namedPage.FindAllString(string(text), -1)...)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range pages {
		inIndex := slices.Contains(pages["docs/README.md"].links, strings.TrimPrefix(name, "docs/"))
		if strings.HasPrefix(path.Dir(name), "docs/") && !inIndex {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
	pages["a program"] = page{links: named}
	followed := 0
	for name, p := range pages {
		for _, target := range p.links {
			if strings.Contains(target, ":") {
				continue
			}
			followed++
			file, anchor, _ := strings.Cut(target, "#")
			to := name
			if file != "" {
				to = path.Join(path.Dir(name), file)
			}
			if _, err := fs.Stat(files, to); err != nil {
				t.Errorf("%s leads to %s, which is not there", name, target)
			} else if anchor != "" && !pages[to].anchors[anchor] {
				t.Errorf("%s leads to %s, and %s has no such heading", name, target, to)
			}
		}
	}
	if followed == 0 {
		t.Error("no page has a link")
	}
}

// page has the links of a Markdown file and the anchors that links can lead to.
type page struct {
	links   []string
	anchors map[string]bool
}

func pageOf(text string) page {
	text = codeBlock.ReplaceAllString(text, "")
	p := page{anchors: map[string]bool{}}
	for _, h := range heading.FindAllStringSubmatch(text, -1) {
		anchor := anchorOf(h[1])
		for n := 1; p.anchors[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", anchorOf(h[1]), n)
		}
		p.anchors[anchor] = true
	}
	for _, l := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(text, ""), -1) {
		p.links = append(p.links, l[1])
	}
	return p
}

// anchorOf returns the anchor that GitHub makes of a heading.
func anchorOf(heading string) string {
	return strings.Map(func(c rune) rune {
		switch {
		case c == ' ':
			return '-'
		case c == '-' || c == '_' || unicode.IsLetter(c) || unicode.IsDigit(c):
			return unicode.ToLower(c)
		}
		return -1
	}, heading)
}
