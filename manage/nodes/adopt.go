package nodes

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Adopt checks that the directories have the files of present members, and lists their certificates. If all pass
// and the operator has confirmed them, it takes them into the tree of r.CA.
func Adopt(ctx context.Context, r *renewal.Renewal, dirs []string, confirmed bool) (*api.CertificateList, error) {
	register := ca.OpenRegister(r.CA)
	var nodes []*ca.NodeFiles
	for _, dir := range dirs {
		withoutKeys := map[string]string{"root_key": "file:-", "old_root_key": ""}
		config, err := nodeconfig.Read(filepath.Join(dir, bundle.ConfigFile), nil, withoutKeys)
		if err != nil {
			return nil, err
		}
		n, err := register.ReadNodeFiles(dir, config.Text("node"))
		if err != nil {
			return nil, fail.Usage("%v", err)
		}
		if slices.ContainsFunc(nodes, func(other *ca.NodeFiles) bool { return other.Name == n.Name }) {
			return nil, fail.Usage("%s: another directory also has the files of node %s", dir, n.Name)
		}
		nodes = append(nodes, n)
	}
	if err := r.CheckMembers(ctx, nodes); err != nil {
		return nil, err
	}
	d := &api.CertificateList{Kind: "CertificateList"}
	for _, n := range nodes {
		if confirmed {
			if err := adoptNode(r.CA, n); err != nil {
				return nil, err
			}
		}
		for _, c := range n.Certificates {
			d.Items = append(d.Items, api.CertificateItem{
				Name: c.Name.Principal(), Files: c.Files, Until: api.Time(c.Until), Unconfirmed: !confirmed,
			})
		}
	}
	return d, nil
}

// adoptNode copies a node's configuration, certificates and TLS keys into the tree of a CA directory.
func adoptNode(caDir string, n *ca.NodeFiles) error {
	file := filepath.Join(n.Dir, bundle.ConfigFile)
	config, err := parse.SmallFile(file)
	if err != nil {
		return err
	}
	return bundle.AdoptNode(caDir, n, string(config), nodeconfig.RootKeyKind(file))
}
