package restore

import (
	"io"
	"path/filepath"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/tree"
)

// WriteFirstNode writes the bundle and the restored data of the node in dir to w, for that node's host. It refuses any
// but the first node of a finished restore, and a node that is running.
func WriteFirstNode(w io.Writer, caDir, dir string) error {
	// The configuration may already name the paths on the node's host.
	restored := map[string]string{"data": "data", "root_key": "file:root.key", "old_root_key": ""}
	c, err := nodeconfig.Read(filepath.Join(dir, bundle.ConfigFile), nil, restored)
	if err != nil {
		return err
	}
	o := c.Options()
	hasData, err := broker.HasData(o.DataDir)
	switch {
	case err != nil:
		return err
	case rebuild.Interrupted(tree.OfCA(caDir)) > 0:
		return fail.Exists("the restore is unfinished", "run the same sealmq backup restore again")
	case !hasData || o.Incarnation <= 1 || len(o.Members) == 0 || o.Members[0].Node != o.Node:
		return fail.NotFound("only the first node of a restore needs --with-data", "%s has no restored data", dir)
	case broker.InUse(o.DataDir):
		return fail.Exists("a node is running from "+o.DataDir, "stop it, and do not start it here again")
	}
	if _, err := broker.ReadRings(o); err != nil {
		return err
	}
	b, err := bundle.PackNode(caDir, dir)
	if err != nil {
		return err
	}
	return b.WriteWithData(w, o.DataDir, c.Path("root_key"))
}
