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
	// keptAnchor keeps the links to a heading working after the heading has moved or changed.
	keptAnchor = regexp.MustCompile(`<a id="([^"]+)"></a>`)
)

// releasedLinks are the places that released programs, packages and manifests send their users to.
var releasedLinks = []string{
	"docs/CONCEPTS.md", "docs/FORMATS.md#sealing", "docs/INSTALL.md", "docs/NAMES.md#no-first-contact",
	"docs/PROTOCOL.md", "docs/WORKERS.md#fair-shares", "docs/deploy/Containerfile", "docs/guides/receipts.md",
	"docs/operating/backups.md#the-recovery-kit", "docs/operating/install.md", "docs/operating/organisation.md",
	"docs/operating/security-audit.md", "docs/operating/sidecar.md", "docs/operating/web-deploy.md",
	"docs/reference/compatibility.md", "docs/reference/limits.md",
	"docs/operating/access-control.md#a-lost-identity", "docs/operating/access-control.md#a-stolen-credentials-file",
	"docs/operating/access-control.md#revoke-access", "docs/operating/ca-machine.md", "docs/operating/console.md",
	"docs/operating/disaster-recovery.md#a-lost-group", "docs/operating/hsm.md", "docs/operating/kubernetes.md",
	"docs/reference/addresses.md", "docs/reference/backups.md#requests-and-memory", "docs/reference/errors.md",
	"docs/reference/exports.md#move-an-identity", "docs/reference/hosts.md#the-first-start", "docs/reference/outbox.md",
	"docs/reference/restore.md", "docs/reference/root-keys.md#credentials", "docs/reference/tracing.md",
}

// TestLinks checks every link in a Markdown file of this repository that leads to another file or to a heading. It does
// not check links to other sites.
func TestLinks(t *testing.T) {
	files := os.DirFS("../..")
	pages := map[string]page{}
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (len(name) > 1 && strings.HasPrefix(d.Name(), ".") || isInstalled(d)):
			return fs.SkipDir
		case d.IsDir() || path.Ext(name) != ".md":
			return nil
		}
		text, err := fs.ReadFile(files, name)
		pages[name] = pageOf(string(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range pages {
		inIndex := slices.Contains(pages["docs/README.md"].links, strings.TrimPrefix(name, "docs/"))
		if strings.HasPrefix(path.Dir(name), "docs/") && !inIndex && !slices.Contains(releasedLinks, name) {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
	pages["released programs"] = page{links: releasedLinks}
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
	for _, a := range keptAnchor.FindAllStringSubmatch(text, -1) {
		p.anchors[a[1]] = true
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
