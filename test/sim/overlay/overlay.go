// Package overlay turns small textual edits into an overlay for the go command. A build with `-overlay` compiles the
// edited files in place of the originals, which stay untouched, so the edited code needs no hooks.
package overlay

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// An Edit replaces Old, which must occur exactly once in File, by New. If Old is empty, the edit adds the file.
type Edit struct {
	File     string // a slash-separated path below the root
	Old, New string
}

// Apply returns the edited contents of the files below root, by path. It writes nothing.
func Apply(root string, edits []Edit) (map[string]string, error) {
	edited := map[string]string{}
	for _, e := range edits {
		path := filepath.Join(root, filepath.FromSlash(e.File))
		if e.Old == "" {
			edited[path] = e.New
			continue
		}
		text, ok := edited[path]
		if !ok {
			data, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			text = string(data)
		}
		if n := strings.Count(text, e.Old); n != 1 {
			return nil, fmt.Errorf("%s contains this text %d times instead of once: %q", e.File, n, e.Old)
		}
		edited[path] = strings.Replace(text, e.Old, e.New, 1)
	}
	return edited, nil
}

// Write stores the edited files in dir, and returns the path to pass to `-overlay`. Both directories must be absolute.
// The copies do not end in ".go", so the Go tools ignore them if dir is inside a module.
func Write(dir, root string, edits []Edit) (string, error) {
	edited, err := Apply(root, edits)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for path, text := range edited {
		replace[path] = filepath.Join(dir, strings.TrimPrefix(path, root)+".edited")
		if err := writeFile(replace[path], []byte(text)); err != nil {
			return "", err
		}
	}
	index, err := json.MarshalIndent(struct{ Replace map[string]string }{replace}, "", "\t")
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, writeFile(path, index)
}

func writeFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o666)
}
