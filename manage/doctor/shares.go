package doctor

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/shell"
)

// checkRequiredPaths finds paths without which systemd does not start a node, although the node needs nothing in them.
// A backup share is the same on all hosts, so it would keep all nodes down.
func (d *diagnosis) checkRequiredPaths(h *Host) {
	if len(h.Paths) == 0 {
		return
	}
	// The first two are the package's directories. The unit may name more that the start needs, such as a credential.
	needed := append([]string{"/etc/sealmq", "/var/lib/sealmq"}, h.Paths...)
	for _, key := range []string{
		"ExecStart", "Environment", "EnvironmentFile", "LoadCredential", "LoadCredentialEncrypted",
	} {
		for _, word := range h.Unit.Values[key] {
			if i := strings.Index(word, "/"); i >= 0 {
				needed = append(needed, strings.Trim(word[i:], `"'`))
			}
		}
	}
	needed = withLinkTargets(needed...)
	const wants = "list its mount unit in Wants= and After= instead"
	const dash = `put "-" before the path`
	for _, setting := range []struct{ key, cure string }{
		{"RequiresMountsFor", wants}, {"Requires", wants}, {"Requisite", wants}, {"BindsTo", wants},
		{"ReadWritePaths", dash}, {"ReadOnlyPaths", dash}, {"BindPaths", dash},
		{"AssertPathIsMountPoint", wants}, {"ConditionPathIsMountPoint", wants},
	} {
		for _, word := range h.Unit.Values[setting.key] {
			if path := requiredPath(word); path != "" && !pathsOverlap(withLinkTargets(path), needed) {
				d.add(unitNeedsShare, h.Unit.Name, "%s=%s prevents the node from starting while %s is unavailable",
					setting.key, word,
					path).advise("%s: systemctl edit %s", setting.cure, shell.Quote(h.Unit.Name))
			}
		}
	}
}

// requiredPath returns the path that a word of a unit requires: a path without "-", or that of a mount unit.
func requiredPath(word string) string {
	word = strings.TrimPrefix(strings.Trim(word, `"'`), "+")
	if strings.HasPrefix(word, "/") {
		source, _, _ := strings.Cut(word, ":")
		return source
	}
	name, ok := strings.CutSuffix(word, ".mount")
	if !ok {
		return ""
	}
	path, _ := strconv.Unquote(`"/` + strings.ReplaceAll(name, "-", "/") + `"`) // systemd escapes as \x2d
	return path
}

// withLinkTargets returns the paths in absolute form, and where their links lead.
func withLinkTargets(paths ...string) (all []string) {
	for _, path := range paths {
		path, _ = filepath.Abs(path)
		all = append(all, path)
		if target, err := filepath.EvalSymlinks(path); err == nil {
			all = append(all, target)
		}
	}
	return all
}

// pathsOverlap reports whether a path of one list is, or lies in, a path of the other.
func pathsOverlap(these, those []string) bool {
	within := func(dir, path string) bool {
		rest, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(rest)
	}
	return slices.ContainsFunc(these, func(a string) bool {
		return slices.ContainsFunc(those, func(b string) bool { return within(a, b) || within(b, a) })
	})
}
