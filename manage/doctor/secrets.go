package doctor

import (
	"time"

	"github.com/sealmq/sealmq/client/admin"
)

// formerBackupsKept is how long an operator has to notice that a restore has taken the wrong backup, or lacks a
// mailbox. It leaves a day to complete the erasures from before the restore.
const formerBackupsKept = 6 * 24 * time.Hour

// secretsOverdue is a day more than the 7 within which an erasure has to reach all backups.
const secretsOverdue = 8 * 24 * time.Hour

// checkOldSecrets reports secrets at the destination that keep erasures from completing. The nodes look at each backup.
func (d *diagnosis) checkOldSecrets() {
	switch b := d.Status.Backups; {
	case b == nil || b.OldestSecrets.IsZero():
	case b.OldestSecrets.Unix() == 0:
		d.add(oldSecrets, "", "the nodes cannot determine the age of the secrets at the destination. Either they "+
			"lack permission to list versions, another signer was in use at the same time, or the cluster's time was "+
			"set back").
			advise("grant the nodes s3:ListBucketVersions, or check the output of: sealmq backup prune --dry-run")
	case b.OldestSecrets.Before(b.Restored):
		d.add(oldSecrets, "", "the signer from before the restore has secrets at the destination, and these never "+
			"expire; sealmq backup ls --signers shows its key").
			advise("%s", adviseOnFormerBackups(b, d.Now))
	case d.Now.Sub(b.OldestSecrets) > secretsOverdue:
		d.add(oldSecrets, "", "the last backup found secrets from %s at the destination",
			formatTime(b.OldestSecrets.UnixMilli())).advise("delete the old secrets and backups: sealmq backup prune " +
			"--yes, then: sealmq backup create")
	}
}

// adviseOnFormerBackups advises deleting the backups from before a restore only when others have replaced them.
func adviseOnFormerBackups(b *admin.Backups, now time.Time) string {
	switch until := b.Restored.Add(formerBackupsKept); {
	case now.Before(until):
		return "keep its backups until " + formatTime(until.UnixMilli()) +
			", in case the restored one lacks something. " +
			"Then run: sealmq doctor"
	case !b.Verified.Time.After(b.Restored), b.Damage.Objects > 0, b.Damage.Backup >= b.Verified.Number:
		return "keep its backups, which may be the only intact ones. Run sealmq backup create, then: " +
			"sealmq backup verify"
	}
	return "to delete all backups from before the restore: sealmq backup prune --former-signer KEY --yes, then: " +
		"sealmq backup create"
}
