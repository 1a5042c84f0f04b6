// Package rebuild creates the tree of a cluster from a backup that is already open. Package restore chooses that
// backup, and checks the CAs and the recovery kit.
//
// A restore takes too long to begin anew after every interruption. So [Restore] makes its tree in place, beside a file
// with its plan, and holds a lock on that file. The first node's data comes last, and nothing in the tree can start a
// cluster without that. [Rehearse] does the same work in a temporary directory, and keeps nothing.
package rebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

// ErrRunning means that a process is listening on an address of the cluster that is being restored.
var ErrRunning = errors.New("a process is already listening there")

// RestoreOptions describe the tree that Restore creates. The cluster ID and the groups come from From.
type RestoreOptions struct {
	local.Options
	From restore.Restoration
	// CA is a directory from which the cluster's CAs are copied. If it is empty, they are taken from CAFiles. If
	// CAFiles is nil too, new CAs are created.
	CA      string
	CAFiles ca.Files
	// Check, if set, is called just before the first write.
	Check func() error
	// Inhabit, if set, adds identities and a context to the tree. It may be called again after an interruption.
	Inhabit func(*local.Cluster) error
	// Finish, if set, is the last step. It may be called again after an interruption.
	Finish func(*restore.Restored) error
}

// Restore creates a cluster's tree from a backup, or resumes an interrupted restore. It restores the data to the first
// node, and the other nodes copy it from there when they start. All validation happens before the first write.
func Restore(ctx context.Context, o RestoreOptions) (*local.Cluster, *restore.Restored, error) {
	anyPorts := o.Members == nil && o.Port == 0
	if err := CheckRestoredGroups(o.From); err != nil {
		return nil, nil, err
	}
	o.Groups = o.From.MailGroups()
	if err := o.ApplyDefaults(); err != nil {
		return nil, nil, err
	}
	if err := o.checkPreconditions(ctx); err != nil {
		return nil, nil, err
	}
	file, err := o.lockAndApplyPlan(anyPorts)
	if err != nil {
		return nil, nil, err
	}
	defer file.Close()
	c := o.BuildCluster(o.From.Backup.Series.Cluster)
	first := c.Nodes[0].Options
	var restored *restore.Restored
	if broker.Formatted(first.DataDir) { // only the plan was left. The node may have run since, so nothing is touched.
		o.From.Dry = true
		restored, err = Rehearse(ctx, o.Dir, o.From)
	} else if err = o.makeFiles(c); err == nil {
		restored, err = broker.Restore(ctx, first, o.From)
	}
	if err == nil && o.Finish != nil {
		err = o.Finish(restored)
	}
	if err != nil {
		return nil, nil, err
	}
	return c, restored, cmp.Or(file.Close(), files.Remove(file.Name()), durable.SyncDir(o.Dir))
}

// CheckRestoredGroups returns a [local.OptionError] unless a backup can be restored into the number of groups that is
// asked for.
func CheckRestoredGroups(from restore.Restoration) error {
	old, groups := from.BackupGroups(), from.MailGroups()
	if groups >= old && groups <= broker.MaxGroups && groups%old == 0 {
		return nil
	}
	reason := fmt.Sprintf("the backup has %d groups, so the number must be a multiple of %[1]d from %[1]d to %d",
		old, broker.MaxGroups/old*old)
	return &local.OptionError{Option: "groups", Value: groups, Reason: reason}
}

// checkPreconditions returns an error if the restore must not begin: the directory is neither empty nor an unfinished
// restore, the CAs are another cluster's, a node's address is in use, or [restore.CheckRestore] or o.Check objects.
func (o *RestoreOptions) checkPreconditions(ctx context.Context) error {
	bytes, _ := o.From.Backup.List.Bytes()
	_, noPlan := files.Stat(filepath.Join(o.Dir, planFile))
	if noPlan == nil {
		bytes, o.Check = 0, nil
	} else if err := local.CheckEmpty(o.Dir); err != nil {
		return err
	}
	if o.CA != "" {
		if _, err := loadAuthorities(o.CA, o.From.Backup.Series.Cluster); err != nil {
			return err
		}
	} else if o.CAFiles != nil {
		if _, err := o.CAFiles.Authorities(o.From.Backup.Series.Cluster); err != nil {
			return err
		}
	} else if err := o.Keys.Probe(); err != nil {
		return err
	}
	for _, m := range o.Members {
		if isListening(ctx, m.Client) {
			return fmt.Errorf("%s, the address of %s: %w", m.Client, m.Node, ErrRunning)
		}
	}
	if err := restore.CheckRestore(o.From.Backup, o.Dir, bytes); err != nil || o.Check == nil {
		return err
	}
	return o.Check()
}

// makeFiles creates the whole tree except the first node's data. It keeps the files of an earlier attempt that had
// already begun to restore that data.
func (o *RestoreOptions) makeFiles(c *local.Cluster) error {
	first := c.Nodes[0].Options
	if broker.Restoring(first.DataDir) {
		return nil
	}
	for _, dir := range []string{tree.CADir(o.Dir), tree.NodeDir(o.Dir, ""), tree.IdentityDir(o.Dir, "")} {
		if err := files.RemoveAll(dir); err != nil {
			return err
		}
	}
	all, err := o.installAuthorities(first.Cluster)
	if err != nil {
		return err
	}
	for i, n := range c.Nodes {
		err := local.WriteNode(n.Options, o.Dir, o.Members[i], all)
		if err == nil && i > 0 {
			_, err = broker.Reseed(n.Options)
		}
		if err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	if o.Inhabit == nil {
		return nil
	}
	return o.Inhabit(c)
}

// isListening reports whether an address accepts a connection within a second.
func isListening(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := network.Dial(ctx, address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
