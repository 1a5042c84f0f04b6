package nodes

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
)

const updateAgain = "the cluster has the change. Correct that, and run this command again"

// updateOperatorFiles makes the operator's context, and the Prometheus targets beside it, list the present nodes. The
// context keeps its address of each node but the one that has moved, because the operator may reach the nodes in
// another way. A failure does not stop the command, because the cluster has changed in any case.
func (c *Change) updateOperatorFiles(ctx context.Context, moved string) {
	l, err := c.fetchLayout(ctx)
	var path string
	if err == nil {
		path, err = filepath.EvalSymlinks(c.Context)
	}
	if err != nil {
		c.Leave(fail.UnfinishedBy(err, updateAgain, "cannot update the context and the Prometheus targets"))
		return
	}
	present := map[string]string{}
	for _, n := range l.Nodes {
		if n.State != admin.NodeRemoved {
			present[n.Name] = n.Client
		}
	}
	c.editContext(path, func(nodes map[string]string) {
		maps.DeleteFunc(nodes, func(name, _ string) bool { return present[name] == "" || name == moved })
		for name, address := range present {
			if nodes[name] == "" {
				nodes[name] = address
			}
		}
	})
	targets := local.TargetsFile(filepath.Dir(path))
	if changed, err := local.WriteTargets(targets, present, l.Settings); err != nil {
		c.Leave(fail.UnfinishedBy(err, updateAgain, "cannot update the Prometheus targets"))
	} else if changed {
		c.Say("updated %s. If Prometheus reads a copy of it, copy it again", targets)
	}
}

// editContext changes the nodes in a context, if that exists and lists any. A failure does not stop the command,
// because clients find the nodes through each other.
func (c *Change) editContext(path string, edit func(nodes map[string]string)) {
	real, err := filepath.EvalSymlinks(path)
	var file *client.Context
	if err == nil {
		file, err = client.LoadContext(real)
	}
	if err == nil && len(file.Nodes) > 0 {
		before := maps.Clone(file.Nodes)
		edit(file.Nodes)
		if !maps.Equal(file.Nodes, before) {
			err = file.Save(real)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.Leave(fail.UnfinishedBy(err, updateAgain, "cannot update the nodes in %s", path))
	}
}
