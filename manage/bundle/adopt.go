package bundle

import (
	"path/filepath"
	"regexp"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

var rootKeyLines = regexp.MustCompile(`(?m)^[ \t]*(old_)?root_key[ \t]*=.*\n`)

// AdoptNode writes a node's directory into the tree of a CA directory, so that it gets renewals and bundles. config is
// the text of its configuration. The root key stays on the host, so a bundle asks for a new one of the same kind.
func AdoptNode(caDir string, n *ca.NodeFiles, config, rootKeyKind string) error {
	dir := tree.NodeDir(tree.OfCA(caDir), n.Name)
	contents, err := n.CollectTLSFiles(caDir)
	if err != nil {
		return err
	}
	contents[ConfigFile] = []byte("root_key = \"file:root.key\"\n" + rootKeyLines.ReplaceAllString(config, ""))
	if tree.IsOperatorProvidedKind(rootKeyKind) {
		contents[tree.RootKeyKindFile] = []byte(rootKeyKind)
	}
	if _, err := files.Stat(filepath.Join(dir, ConfigFile)); err == nil {
		delete(contents, ConfigFile) // An operator may have edited it, or a node may run from it.
	}
	if err := durable.MakeDir(filepath.Join(dir, "tls")); err != nil {
		return err
	}
	for name, content := range contents {
		if err := durable.Replace(filepath.Join(dir, name), content); err != nil {
			return err
		}
	}
	return ca.OpenRegister(caDir).CopyAll()
}
