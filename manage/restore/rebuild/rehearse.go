package rebuild

import (
	"context"
	"path/filepath"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
)

// Rehearse restores a backup into a temporary directory under scratch, then deletes it. It opens no listener.
func Rehearse(ctx context.Context, scratch string, from restore.Restoration) (*restore.Restored, error) {
	if err := CheckRestoredGroups(from); err != nil {
		return nil, err
	}
	bytes, _ := from.Backup.List.Bytes()
	if from.Dry {
		bytes = 0
	}
	if err := restore.CheckRestore(from.Backup, scratch, bytes); err != nil {
		return nil, err
	}
	dir, err := files.MkdirTemp(scratch, "sealmq-drill-*")
	if err != nil {
		return nil, local.NewCannotCreateError(scratch, err)
	}
	defer files.RemoveAll(dir)
	o := broker.Options{
		Node: "drill", DataDir: filepath.Join(dir, "data"), RootKey: filepath.Join(dir, "root.key"),
		Cluster: from.Backup.Series.Cluster, Groups: from.MailGroups(),
		Members: []broker.Member{{Node: "drill", Peer: "127.0.0.1:1", Client: "127.0.0.1:2"}},
	}
	if err := atrest.NewKeyFile(o.RootKey); err != nil {
		return nil, err
	}
	return broker.Restore(ctx, o, from)
}
