package page

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"path"
)

// An asset is a file that pages load.
type asset struct {
	data                 []byte
	contentType, version string
}

// The system's table of types is not used, because some systems have wrong entries.
var assetTypes = map[string]string{
	".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml",
}

func (s *Site) addAssets(files fs.FS) error {
	names, err := fs.Glob(files, "assets/*")
	if err != nil {
		return err
	}
	for _, file := range names {
		data, err := fs.ReadFile(files, file)
		if err != nil {
			return err
		}
		name, contentType, sum := path.Base(file), assetTypes[path.Ext(file)], sha256.Sum256(data)
		if _, taken := s.assets[name]; taken || contentType == "" {
			return fmt.Errorf("the asset %s is in two parts, or has an unknown type", name)
		}
		s.assets[name] = asset{data, contentType, fmt.Sprintf("%x", sum[:6])}
	}
	return nil
}

// assetLink returns a URL that changes with the content, so that browsers can keep the file.
func (s *Site) assetLink(name string) (string, error) {
	a, ok := s.assets[name]
	if !ok {
		return "", fmt.Errorf("there is no asset %s", name)
	}
	return s.Link("/assets/"+name, "v", a.version), nil
}

func (s *Site) assetRoute() Route {
	return Get("/assets/{file}", func(r *Request) error {
		a, ok := s.assets[r.Get("file")]
		if !ok {
			return errNoPage
		}
		if r.Get("v") == a.version {
			r.Writer.Header().Set("Cache-Control", "max-age=31536000, immutable")
		}
		return r.Send(http.StatusOK, a.contentType, a.data)
	}, Match("file", 64, `[a-z0-9.-]+`, "the name of a file"), Match("v", 12, `[0-9a-f]+`, "a version"))
}
