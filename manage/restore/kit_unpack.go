package restore

import (
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

// UnpackKit creates the tree of a CA machine, all or nothing. Unless successors is zero, new CAs with those keys take
// over from the kit's.
func UnpackKit(kit *backup.Kit, dir string, successors ca.KeyChoice) error {
	members, err := nodes.ParseMembers(kit.Members)
	if err != nil {
		return err
	}
	files := ca.Files(kit.CA)
	if _, err := files.Authorities(kit.Cluster); err != nil {
		return fail.Usage("--kit: its CAs cannot be used: %v", err)
	}
	scratch, err := os.MkdirTemp(filepath.Dir(dir), ".restoring-*")
	if err != nil {
		return fail.Usage("--out %s: %s", dir, fail.FileReason(err))
	}
	defer os.RemoveAll(scratch)
	treeDir := filepath.Join(scratch, filepath.Base(dir)) // The context takes its name from the directory.
	if err := files.Unpack(tree.CADir(treeDir)); err != nil {
		return err
	}
	if err := writeWebKey(tree.CADir(treeDir), kit.WebKey); err != nil {
		return err
	}
	if successors != (ca.KeyChoice{}) {
		if err := successors.ReplaceLostAuthorities(tree.CADir(treeDir)); err != nil {
			return err
		}
	}
	cluster := local.Open(treeDir, []broker.Options{{Cluster: kit.Cluster, Members: members}})
	err = provision.AddAdmin(cluster)
	if signing.IsFailure(err) && successors == (ca.KeyChoice{}) {
		return adviseOnLostKeys(err)
	} else if err != nil {
		return err
	}
	return durable.Rename(treeDir, dir)
}
