package page

import (
	"embed"
	"fmt"
	"html/template"
	"io/fs"
	"path"
	"strings"
)

//go:embed templates assets
var files embed.FS

// A Frame is what surrounds the content of a page. Without Nav, the content stands in a narrow card, as for signing in.
// The content has the page's h1.
type Frame struct {
	Title   string
	Nav     []Link
	User    string   // who is signed in
	Role    string   // stands below the user
	Account []Link   // stand below the role
	Scripts []string // the names of assets, which are loaded as modules
	Styles  []string // the names of further style sheets
}

// A Link leads to another page.
type Link struct {
	Text, URL string
	Icon      string // the id of a symbol in assets/icons.svg
	Current   bool
	Post      bool // in [Frame.Account]: it is a button that posts an empty form
}

// addPages parses the templates of a part.
func (s *Site) addPages(part Part) error {
	const sharedFiles = "templates/shared*.html"
	common := template.FuncMap{"link": s.Link, "asset": s.assetLink, "once": renderOnceField}
	shared := template.New("").Funcs(common).Funcs(part.Funcs)
	for _, from := range []fs.FS{files, part.Files} {
		if found, _ := fs.Glob(from, sharedFiles); len(found) == 0 {
			continue
		}
		if _, err := shared.ParseFS(from, sharedFiles); err != nil {
			return err
		}
	}
	names, err := fs.Glob(part.Files, "templates/*.html")
	if err != nil {
		return err
	}
	for _, file := range names {
		if isShared, _ := path.Match(sharedFiles, file); isShared {
			continue
		}
		name := strings.TrimSuffix(path.Base(file), ".html")
		if s.pages[name] != nil {
			return fmt.Errorf("two parts have the template %s", name)
		}
		t, err := template.Must(shared.Clone()).ParseFS(part.Files, file)
		if err != nil {
			return err
		}
		s.pages[name] = t.Lookup(path.Base(file))
	}
	return nil
}
