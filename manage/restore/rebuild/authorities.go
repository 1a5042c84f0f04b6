package rebuild

import (
	"cmp"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

// installAuthorities puts the CAs into the tree and returns them. It copies them from o.CA or o.CAFiles, or else
// creates new ones.
func (o *RestoreOptions) installAuthorities(cluster [16]byte) (ca.Authorities, error) {
	var err error
	switch {
	case o.CA != "":
		err = o.copyAuthorities()
	case o.CAFiles != nil:
		err = o.CAFiles.WriteDir(tree.CADir(o.Dir))
	default:
		return o.Keys.CreateAuthorities(tree.CADir(o.Dir), cluster)
	}
	if err != nil {
		return nil, err
	}
	return loadAuthorities(tree.CADir(o.Dir), cluster)
}

// copyAuthorities copies the directory o.CA into the tree, without the certificates of the lost nodes.
func (o *RestoreOptions) copyAuthorities() error {
	return fs.WalkDir(files.DirFS(o.CA), ".", func(name string, entry fs.DirEntry, err error) error {
		if durable.IsLostAndFound(entry) {
			return fs.SkipDir
		}
		from, to := filepath.Join(o.CA, name), filepath.Join(tree.CADir(o.Dir), name)
		if err != nil || entry.IsDir() {
			return cmp.Or(err, durable.MkdirAll(to, 0o700))
		}
		if c, err := ca.ReadCertificate(from); err == nil && c.Name.Role == pki.Node {
			return nil
		}
		content, err := files.ReadFile(from)
		if err != nil {
			return err
		}
		return durable.Create(to, content, 0o600)
	})
}

// loadAuthorities loads the three CAs in a directory. It fails unless they belong to the given cluster.
func loadAuthorities(dir string, cluster [16]byte) (ca.Authorities, error) {
	all := ca.Authorities{}
	for _, kind := range ca.Kinds {
		a, err := pki.LoadAuthority(dir, kind)
		if err != nil {
			return nil, &local.OptionError{Option: "ca", Value: dir, Reason: err.Error()}
		}
		all[kind] = a
		if a.Cluster() != cluster {
			return nil, &local.OptionError{Option: "ca", Value: dir,
				Reason: fmt.Sprintf("belongs to cluster %x, but the backup is of cluster %x", a.Cluster(), cluster)}
		}
	}
	return all, nil
}
