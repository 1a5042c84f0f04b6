package bundle

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

// addLaterMembers adds the nodes of a tree that cluster.members lacks. With an empty disk, the bundle's node could
// otherwise miss the running cluster, and wait without end.
func (b *Bundle) addLaterMembers(treeDir string, register *ca.Register) {
	entries, _ := files.ReadDir(tree.NodeDir(treeDir, "")) // A tree need not keep its nodes.
	for _, e := range entries {
		dir := tree.NodeDir(treeDir, e.Name())
		c, err := pki.ReadCertificate(filepath.Join(dir, "tls", "peer.crt"))
		if err != nil || c.Name.Cluster != b.Name.Cluster {
			continue
		}
		if newest := register.ForKey(c); newest != nil && newest.Retired {
			continue
		}
		other, _ := textfile.ReadFile(filepath.Join(dir, ConfigFile), textfile.MaxBytes)
		if member := findMember(string(other), e.Name()); member != nil {
			b.Files[ConfigFile] = addMember(b.Files[ConfigFile], member)
		}
	}
}

// AddMembersTo returns a configuration whose cluster.members also has the nodes that the bundle names.
func (b *Bundle) AddMembersTo(config string) string {
	for _, member := range memberLine.FindAllStringSubmatch(b.Files[ConfigFile], -1) {
		config = addMember(config, member)
	}
	return config
}

// memberLine matches a line of cluster.members as package local writes it, with the line break before it. Its groups
// are the node's name and addresses.
var memberLine = regexp.MustCompile(`\n  \{ node = "([^"]+)", peer = "([^"]+)", client = "([^"]+)" \},`)

// addMember adds a match of memberLine after the last such line of a configuration, if there is one. A node would
// refuse a list that has a name or an address twice.
func addMember(config string, member []string) string {
	isTaken := func(value string) bool {
		return strings.Contains(config, `"`+value+`"`) || strings.Contains(config, "'"+value+"'")
	}
	lines := memberLine.FindAllStringIndex(config, -1)
	if lines == nil || slices.ContainsFunc(member[1:], isTaken) {
		return config
	}
	end := lines[len(lines)-1][1]
	return config[:end] + member[0] + config[end:]
}

// findMember returns the match of memberLine for a node, or nil.
func findMember(config, node string) []string {
	for _, member := range memberLine.FindAllStringSubmatch(config, -1) {
		if member[1] == node {
			return member
		}
	}
	return nil
}
