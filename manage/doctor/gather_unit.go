package doctor

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// Unit is a systemd service, as described by its unit file and drop-ins.
type Unit struct {
	Name, Path      string
	Enabled, Masked bool
	Values          map[string][]string // the words assigned to each key, in order of assignment

	LostCredentials []string // missing files without which systemd does not start the unit
}

// Last returns the last word assigned to a key, which is the effective value of a single-valued key.
func (u *Unit) Last(key string) string {
	if u == nil || len(u.Values[key]) == 0 {
		return ""
	}
	return u.Values[key][len(u.Values[key])-1]
}

// unitDirs have the units that outlast a restart of the host. An earlier one hides files of the later ones.
var unitDirs = []string{
	"etc/systemd/system", "usr/local/lib/systemd/system", "usr/lib/systemd/system", "lib/systemd/system",
}

// ReadUnit reads a service and its drop-ins from the file system under root. It needs no running systemd.
func ReadUnit(root, name string) (*Unit, error) {
	u := &Unit{Name: strings.TrimSuffix(name, ".service") + ".service", Values: map[string][]string{}}
	names := []string{u.Name}
	if template, _, ok := strings.Cut(name, "@"); ok {
		names = []string{template + "@.service", u.Name}
	}
	dropIns := map[string]string{}
	for _, name := range names {
		for _, dir := range slices.Backward(unitDirs) {
			path := filepath.Join(root, dir, name)
			if _, err := os.Lstat(path); err == nil {
				u.Path = path
			}
			found, _ := files.Glob(path+".d", "*.conf")
			for _, file := range found {
				dropIns[filepath.Base(file)] = file
			}
			u.Enabled = u.Enabled || isEnabledIn(filepath.Join(root, dir), u.Name)
		}
	}
	if u.Path == "" {
		return nil, fmt.Errorf("systemd has no unit %s; if the node's unit has a different name, pass it with --unit",
			u.Name)
	}
	u.Masked = isMasked(u.Path)
	err := u.readFile(u.Path)
	for _, name := range slices.Sorted(maps.Keys(dropIns)) {
		if err == nil {
			err = u.readFile(dropIns[name])
		}
	}
	if err != nil {
		return nil, err
	}
	u.LostCredentials = u.findLostCredentials(root)
	return u, nil
}

// findLostCredentials returns the missing files of the credentials that have no default. It skips specifiers.
func (u *Unit) findLostCredentials(root string) (lost []string) {
	paths := map[string]string{}
	for _, word := range slices.Concat(u.Values["LoadCredential"], u.Values["LoadCredentialEncrypted"]) {
		name, path, _ := strings.Cut(word, ":")
		paths[name] = path
	}
	for _, word := range slices.Concat(u.Values["SetCredential"], u.Values["SetCredentialEncrypted"]) {
		name, _, _ := strings.Cut(word, ":")
		delete(paths, name)
	}
	for _, path := range slices.Sorted(maps.Values(paths)) {
		_, err := os.Stat(filepath.Join(root, path))
		if os.IsNotExist(err) && strings.HasPrefix(path, "/") && !strings.Contains(path, "%") {
			lost = append(lost, path)
		}
	}
	return lost
}

// isEnabledIn reports whether a directory of units has a link by which another unit wants or requires the named one.
func isEnabledIn(dir, name string) bool {
	wants, _ := files.Glob(dir, "*.wants/*")
	requires, _ := files.Glob(dir, "*.requires/*")
	links := slices.Concat(wants, requires)
	return slices.ContainsFunc(links, func(link string) bool { return filepath.Base(link) == name })
}

// isMasked reports whether a systemd file is masked, that is, a link to /dev/null.
func isMasked(path string) bool {
	target, _ := os.Readlink(path)
	return target == "/dev/null"
}

const unitBytes = 1 << 20

// readFile adds the assignments in a unit file or drop-in to u.Values. An empty assignment resets its key, as in
// systemd.
func (u *Unit) readFile(path string) error {
	if isMasked(path) {
		return nil
	}
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > unitBytes) {
		return fmt.Errorf("%s is not a unit file", path)
	}
	text, err := os.ReadFile(path)
	for line := range strings.Lines(strings.NewReplacer("\\\n", " ", "\\\r\n", " ").Replace(string(text))) {
		key, value, _ := strings.Cut(line, "=") // a comment becomes a key that nobody asks for
		if key, words := strings.TrimSpace(key), strings.Fields(value); len(words) == 0 {
			delete(u.Values, key)
		} else {
			u.Values[key] = append(u.Values[key], words...)
		}
	}
	return err
}
