package backups

import (
	"context"
	"fmt"

	"github.com/sealmq/sealmq/storage"
)

// AskPartial starts a backup that takes the lost mail groups from an earlier backup, and all others from the cluster.
// It replaces a running backup, which cannot finish.
func (b *Service) AskPartial(ctx context.Context, lost storage.GroupSet, rateBytes int64) error {
	for _, group := range lost.List() {
		if group == controlGroup || int(group) > b.o.Groups {
			return Refusal(fmt.Sprintf("there is no mail group %d", group))
		}
		if leader := b.node.Leader(group); leader == b.o.Self || leader != "" && b.o.Peers.Reachable(leader) {
			return Refusal(fmt.Sprintf("group %d is not lost: node %s leads it", group, leader))
		}
	}
	return b.updateConfiguredRow(ctx, func(row *storage.Backups) {
		b.assignRun(row, storage.BackupRun{RateBytes: rateBytes, Lost: lost})
		row.AskedMillis = row.StartedMillis
		row.AskedRateBytes = 0
	})
}

// recordBackup ends a run that has written its backup. A partial backup leaves a failure, so that the status of the
// backups is not OK while a group's newer messages are in none.
func recordBackup(row *storage.Backups) {
	if lost := row.Run.Lost; lost != 0 {
		endRun(row, fmt.Sprintf("backup %d has group %v only from an earlier backup", row.Newest.Number, lost))
		return
	}
	recordRepaired(row)
	endRun(row, "")
}
