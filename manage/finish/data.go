package finish

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/tree"
)

// deletingSuffix marks a data directory whose deletion has begun, so that no node starts from a part of it.
const deletingSuffix = ".deleting"

// dataCopies sorts the data directories that the restore has left on this machine.
type dataCopies struct {
	unused    []string // its node answers, and has not locked it
	used      []string // a node runs from it
	uncertain []string // its node is down, and may start from it again
}

// findDataCopies looks at the locks before and after it asks the nodes, because a node may start or stop meanwhile.
func (f *finisher) findDataCopies(ctx context.Context) (copies dataCopies, err error) {
	nodesDir := tree.NodeDir(tree.OfCA(f.caDir), "")
	nodes, err := os.ReadDir(nodesDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return copies, err
	}
	wasUsed := map[string]bool{}
	for _, n := range nodes {
		wasUsed[n.Name()] = broker.InUse(filepath.Join(nodesDir, n.Name(), "data"))
	}
	now, err := ask(ctx, f, (*admin.Client).Status)
	if err != nil {
		return copies, err
	}
	for _, n := range nodes {
		dir := filepath.Join(nodesDir, n.Name(), "data")
		answers := func(s admin.NodeStatus) bool { return s.Node == n.Name() && s.Info != nil }
		switch {
		case !exists(dir) && !exists(dir+deletingSuffix):
		case wasUsed[n.Name()] || broker.InUse(dir):
			copies.used = append(copies.used, dir)
		case !exists(dir) || slices.ContainsFunc(now.Nodes, answers):
			copies.unused = append(copies.unused, dir)
		default:
			copies.uncertain = append(copies.uncertain, dir)
		}
	}
	return copies, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func (f *finisher) inspectData(ctx context.Context) (api.FinishStep, error) {
	copies, err := f.findDataCopies(ctx)
	switch {
	case err != nil:
		return api.FinishStep{}, err
	case copies.unused != nil:
		return describe(api.StepPlanned, "delete what no node runs from:\n%s", strings.Join(copies.unused, "\n")), nil
	case copies.uncertain != nil:
		dir := copies.uncertain[0]
		return describeWaiting("start the node. If it never runs from there, you can delete that directory yourself",
			"%s is down, and may run from %s", filepath.Base(filepath.Dir(dir)), shell.Quote(dir)), nil
	case copies.used != nil:
		return describe(api.StepSkipped, "nodes run from:\n%s", strings.Join(copies.used, "\n")), nil
	}
	return describe(api.StepDone, "the directory has no copy of the messages"), nil
}

// deleteData deletes the data directories whose nodes run elsewhere.
func (f *finisher) deleteData(ctx context.Context) error {
	copies, err := f.findDataCopies(ctx)
	if err != nil {
		return err
	}
	for _, dir := range copies.unused {
		if err := os.RemoveAll(dir + deletingSuffix); err != nil {
			return err
		}
		if err := durable.Rename(dir, dir+deletingSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := os.RemoveAll(dir + deletingSuffix); err != nil {
			return err
		}
	}
	return nil
}
