package world

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// Members returns the names and addresses of the nodes.
func (w *World) Members() (all []broker.Member) {
	for _, n := range w.Nodes() {
		all = append(all, n.Member())
	}
	return all
}

// Hop closes all clients, shuts all nodes down, lets d pass, starts the nodes and waits until they are healthy. A hop
// of any length costs the same, because nothing runs meanwhile. Hop does not end the clock hold that follows. No fault
// may be active.
func (w *World) Hop(ctx context.Context, d time.Duration) error {
	w.Logf("hopping over %v", d)
	w.closeClients()
	var stopping sync.WaitGroup
	for _, n := range w.Nodes() {
		stopping.Go(n.Stop)
	}
	stopping.Wait()
	end := w.noteSkew(Skew{Held: true})
	w.hopEnd.Store(new(time.Now().Add(d)))
	Sleep(ctx, d)
	for _, n := range w.Nodes() {
		n.Start()
	}
	w.AwaitHealthy(ctx)
	end(HoldFor + time.Minute)
	return cmp.Or(w.Err(), ctx.Err())
}

// Destroy cuts the power of all nodes and throws their disks away. Clients stay as they are, and the addresses of the
// nodes refuse connections until [World.Restore]. No fault may be active.
func (w *World) Destroy() {
	w.Logf("all nodes are destroyed")
	CutPower(w.Nodes()...)
	for _, n := range w.Nodes() {
		n.disk.Load(simdisk.New())
		n.host.Boot()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.leaders) // A restored cluster uses the same terms again.
}

// Restore is "sealmq backup restore" after [World.Destroy]. It starts the nodes, but neither waits for them nor opens
// the cluster.
func (w *World) Restore(ctx context.Context, from restore.Restoration) error {
	dir, ca := filepath.Join(w.Scratch, "restored"), tree.CADir(w.Dir)
	defer files.RemoveAll(dir)
	created, restored, err := rebuild.Restore(ctx, rebuild.RestoreOptions{
		Options: local.Options{Dir: dir, Members: w.Members()}, From: from, CA: ca,
		Check: func() error { return from.Backup.Check(ctx) },
	})
	if err != nil {
		return err
	}
	w.Logf("operator: restored backup %d: %+v", from.Backup.List.Number, restored.Mailboxes)
	// The restored tree replaces the CA machine's, so the certificates of the lost nodes are forgotten.
	return errors.Join(files.RemoveAll(filepath.Join(ca, "issued")), w.replaceNodes(created), w.replaceOperator())
}

// replaceOperator gives the operator a new certificate, because no earlier one may open a restored cluster.
func (w *World) replaceOperator() error {
	id := w.Identity(adminName)
	return errors.Join(
		files.Remove(filepath.Join(id.Dir, "client.crt")), files.Remove(filepath.Join(id.Dir, "client.key")),
		ca.Issue(tree.CADir(w.Dir), id.Dir, id.Name, pki.Human, 0),
	)
}

// replaceNodes copies each restored node's directory to its disk, and the CAs over those in Dir. It starts the nodes.
func (w *World) replaceNodes(restored *local.Cluster) error {
	err := copyTree(tree.CADir(restored.Dir), tree.CADir(w.Dir))
	for i, n := range w.Nodes() {
		from := restored.Nodes[i]
		err = errors.Join(err, copyTree(from.Dir, n.Dir))
		n.Configure(func(o *broker.Options) {
			o.Incarnation, o.OldRootKey = from.Options.Incarnation, ""
			o.Members, o.Groups = from.Options.Members, from.Options.Groups
			o.RootKey = filepath.Join(n.Dir, filepath.Base(from.Options.RootKey))
		})
	}
	if err != nil {
		return err
	}
	w.mu.Lock()
	w.groups = restored.Nodes[0].Options.Groups
	w.mu.Unlock()
	w.Logf("the restored nodes start")
	w.noteSkew(Skew{Held: true})(HoldFor + healthyWithin)
	for _, n := range w.Nodes() {
		n.Start()
	}
	return nil
}

// copyTree durably copies the files below from into the directory to.
func copyTree(from, to string) error {
	return files.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := to + path[len(from):]
		if e.IsDir() {
			return errors.Join(files.MkdirAll(target, 0o700), durable.SyncDir(filepath.Dir(target)))
		}
		content, err := files.ReadFile(path)
		if err != nil {
			return err
		}
		return durable.Replace(target, content)
	})
}

// BackupRunning reports whether the leader of the control group has assigned a backup to a node.
func (w *World) BackupRunning() bool {
	p := w.Leader(0).serving()
	return p != nil && p.inner.Control().Backups().Run.Node != ""
}
