package local

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

// A restore takes too long to begin anew after every interruption. So it makes its tree in place, beside a file with
// its plan. The first node's data comes last, and nothing in the tree can start a cluster without that.

const planFile = "RESTORING"

// restorePlan records the choices that must stay the same when an interrupted restore is run again.
type restorePlan struct {
	Backup      uint64
	Run         string
	Incarnation uint64
	Members     []broker.Member
	Groups      int `json:",omitempty"` // 0 unless the restore changes the number of groups

	OperatorListener bool     `json:",omitempty"`
	Omitted          []string `json:",omitempty"` // the names of ledger entries
}

// ErrRunning means that a process is listening on an address of the cluster that is being restored.
var ErrRunning = errors.New("a process is already listening there")

// RestoreOptions describe the tree that Restore creates. The cluster ID and the groups come from From.
type RestoreOptions struct {
	Options
	From node.Restoration
	// CA is a directory from which the cluster's CAs are copied. If it is empty, they are taken from CAFiles. If
	// CAFiles is nil too, new CAs are created.
	CA      string
	CAFiles ca.Files
	// Check, if set, is called just before the first write.
	Check func() error
	// Inhabit, if set, adds identities and a context to the tree. It may be called again after an interruption.
	Inhabit func(*Cluster) error
	// Finish, if set, is the last step. It may be called again after an interruption.
	Finish func(*node.Restored) error
}

// Interrupted returns the number of the backup whose restore into dir is unfinished, or 0 if there is none.
func Interrupted(dir string) uint64 {
	var p restorePlan
	text, _ := files.ReadFile(filepath.Join(dir, planFile))
	json.Unmarshal(text, &p) // a plan that is not whole was never acted on
	return p.Backup
}

// Restore creates a cluster's tree from a backup, or resumes an interrupted restore. It restores the data to the first
// node, and the other nodes copy it from there when they start. All validation happens before the first write.
func Restore(ctx context.Context, o RestoreOptions) (*Cluster, *node.Restored, error) {
	anyPorts := o.Members == nil && o.Port == 0
	if err := CheckRestoredGroups(o.From); err != nil {
		return nil, nil, err
	}
	o.Groups = o.From.MailGroups()
	if err := o.applyDefaults(); err != nil {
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
	c := o.buildCluster(o.From.Backup.Series.Cluster)
	first := c.Nodes[0].Options
	var restored *node.Restored
	if node.Formatted(first.DataDir) { // only the plan was left. The node may have run since, so nothing is touched.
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

// CheckRestoredGroups returns an [OptionError] unless a backup can be restored into the number of groups that is asked
// for.
func CheckRestoredGroups(from node.Restoration) error {
	old, groups := from.BackupGroups(), from.MailGroups()
	if groups >= old && groups <= broker.MaxGroups && groups%old == 0 {
		return nil
	}
	return &OptionError{"groups", groups, fmt.Sprintf("the backup has %d groups, so the number must be a multiple of "+
		"%[1]d from %[1]d to %d", old, broker.MaxGroups/old*old)}
}

// checkPreconditions returns an error if the restore must not begin: the directory is neither empty nor an unfinished
// restore, the CAs are another cluster's, a node's address is in use, or [node.CheckRestore] or o.Check objects.
func (o *RestoreOptions) checkPreconditions(ctx context.Context) error {
	bytes, _ := o.From.Backup.List.Bytes()
	_, noPlan := files.Stat(filepath.Join(o.Dir, planFile))
	if noPlan == nil {
		bytes, o.Check = 0, nil
	} else if err := CheckEmpty(o.Dir); err != nil {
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
	}
	for _, m := range o.Members {
		if isListening(ctx, m.Client) {
			return fmt.Errorf("%s, the address of %s: %w", m.Client, m.Node, ErrRunning)
		}
	}
	if err := node.CheckRestore(o.From.Backup, o.Dir, bytes); err != nil || o.Check == nil {
		return err
	}
	return o.Check()
}

// lockAndApplyPlan locks the plan's file, and writes a plan if there is none. It fails if an existing plan contradicts
// the options, and otherwise takes the incarnation and the members from it. Closing the returned file releases the
// lock. With anyPorts, only the number of members has to match.
func (o *RestoreOptions) lockAndApplyPlan(anyPorts bool) (_ files.File, err error) {
	if err := durable.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, newCannotCreateError(o.Dir, err)
	}
	file, err := files.OpenFile(filepath.Join(o.Dir, planFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, newCannotCreateError(o.Dir, err)
	}
	defer func() {
		if err != nil {
			file.Close()
		}
	}()
	if err := filelock.TryLock(file); err != nil {
		return nil, fmt.Errorf("%s %w: another restore is running in it", o.Dir, nodeerr.ErrExists)
	}
	text, err := io.ReadAll(file)
	if err != nil {
		return nil, err
	}
	b := o.From.Backup
	var p restorePlan
	groups := 0
	if o.Groups != o.From.BackupGroups() {
		groups = o.Groups
	}
	var omitted []string
	for _, item := range o.From.Omit {
		omitted = append(omitted, item.ID.Name())
	}
	if json.Unmarshal(text, &p) != nil {
		// Incarnations rise, and none is later than the certificates that its restore issues.
		time.Sleep(time.Until(wire.RestoredAt(b.Summary.Incarnation).Add(time.Second)))
		p = restorePlan{
			b.List.Number, b.List.Run.String(), newIncarnation(), o.Members, groups, o.OperatorListener, omitted,
		}
		text, _ = json.Marshal(p)
		_, err := file.WriteAt(text, 0)
		if err := cmp.Or(err, file.Truncate(int64(len(text))), file.Sync(), durable.SyncDir(o.Dir)); err != nil {
			return nil, err
		}
	}
	sameNodes := slices.Equal(p.Members, o.Members) || anyPorts && len(p.Members) == len(o.Members)
	if p.Run != b.List.Run.String() || !sameNodes {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore of another backup, or to other nodes", o.Dir,
			nodeerr.ErrExists)
	}
	if p.Groups != groups {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore with --groups %d", o.Dir, nodeerr.ErrExists,
			cmp.Or(p.Groups, o.From.BackupGroups()))
	}
	if p.OperatorListener != o.OperatorListener {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore with --operator-listener=%t", o.Dir,
			nodeerr.ErrExists, p.OperatorListener)
	}
	if !slices.Equal(p.Omitted, omitted) {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore with another --omit", o.Dir, nodeerr.ErrExists)
	}
	o.incarnation, o.Members = p.Incarnation, p.Members
	return file, nil
}

// newIncarnation returns the incarnation of a cluster that is restored now: see [wire.RestoredAt].
func newIncarnation() uint64 { return uint64(time.Now().Unix())*1e9 + rand.Uint64N(1e9) }

// makeFiles creates the whole tree except the first node's data. It keeps the files of an earlier attempt that had
// already begun to restore that data.
func (o *RestoreOptions) makeFiles(c *Cluster) error {
	first := c.Nodes[0].Options
	if node.Restoring(first.DataDir) {
		return o.applyEnforcement(o.Dir)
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
	if err := o.applyEnforcement(o.Dir); err != nil {
		return err
	}
	for i, n := range c.Nodes {
		err := makeNode(n.Options, o.Dir, o.Members[i], all)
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
		return ca.CreateAuthorities(tree.CADir(o.Dir), cluster)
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
			return nil, &OptionError{"ca", dir, err.Error()}
		}
		all[kind] = a
		if a.Cluster() != cluster {
			return nil, &OptionError{"ca", dir,
				fmt.Sprintf("belongs to cluster %x, but the backup is of cluster %x", a.Cluster(), cluster)}
		}
	}
	return all, nil
}

// Rehearse restores a backup into a temporary directory under scratch, then deletes it. It opens no listener.
func Rehearse(ctx context.Context, scratch string, from node.Restoration) (*node.Restored, error) {
	if err := CheckRestoredGroups(from); err != nil {
		return nil, err
	}
	bytes, _ := from.Backup.List.Bytes()
	if from.Dry {
		bytes = 0
	}
	if err := node.CheckRestore(from.Backup, scratch, bytes); err != nil {
		return nil, err
	}
	dir, err := files.MkdirTemp(scratch, "sealmq-drill-*")
	if err != nil {
		return nil, newCannotCreateError(scratch, err)
	}
	defer files.RemoveAll(dir)
	o := broker.Options{
		Node: "drill", DataDir: filepath.Join(dir, "data"), RootKey: filepath.Join(dir, "root.key"),
		Cluster: from.Backup.Series.Cluster, Groups: from.MailGroups(),
		Members: []broker.Member{{Node: "drill", Peer: loopback(1), Client: loopback(2)}},
	}
	if err := atrest.NewKeyFile(o.RootKey); err != nil {
		return nil, err
	}
	return broker.Restore(ctx, o, from)
}
