package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/schema"
)

// secretsOverdue is a day more than the 7 within which an erasure has to reach all backups.
const secretsOverdue = 8 * 24 * time.Hour

// pruneDelay is how long a daily prune may take to notice that backups are due.
const pruneDelay = 24 * time.Hour

// hasFormerSecrets reports whether the destination has secrets from before a restore.
func hasFormerSecrets(b *admin.Backups) bool {
	return b != nil && b.OldestSecrets.Unix() > 0 && b.OldestSecrets.Before(b.Restored)
}

// askFormerKept finds out whether a prune will delete the secrets from before a restore.
func (f *Facts) askFormerKept(ctx context.Context, c *client.Client) {
	if !hasFormerSecrets(f.Status.Backups) {
		return
	}
	b, err := admin.New(c).BackupsWithFiles(ctx)
	if f.noteFailure("former backups", err); err == nil {
		f.Status.Backups.FormerKept = b.FormerKept
	}
}

// checkFormerDestination reports the backups from before a restore that no prune of this cluster reaches.
func (d *diagnosis) checkFormerDestination() {
	b := d.Status.Backups
	if b == nil || !slices.Contains(b.ToDo, schema.FormerBackupsTask) {
		return
	}
	d.add(oldSecrets, schema.FormerBackupsTask, "the backups from before the restore are at another destination, "+
		"where their secrets never expire").
		advise("after %s, and once sealmq backup verify passes, delete them there by hand, with all their versions. "+
			"Then: sealmq backup dismiss %s", formatTime(b.Restored.Add(schema.FormerBackupsKept).UnixMilli()),
			schema.FormerBackupsTask)
}

// checkOldSecrets reports secrets at the destination that keep erasures from completing. The nodes look at each backup.
func (d *diagnosis) checkOldSecrets() {
	switch b := d.Status.Backups; {
	case b == nil || b.OldestSecrets.IsZero():
	case b.OldestSecrets.Unix() == 0:
		d.add(oldSecrets, "", "the nodes cannot determine the age of the secrets at the destination. Either they "+
			"lack permission to list versions, another signer was in use at the same time, or the cluster's time was "+
			"set back").
			advise("grant the nodes s3:ListBucketVersions, or check the output of: sealmq backup prune --dry-run")
	case hasFormerSecrets(b) && d.Now.Before(b.FormerKept.Add(pruneDelay)):
	case hasFormerSecrets(b):
		d.add(oldSecrets, "", "the signer from before the restore still has secrets at the destination; "+
			"sealmq backup ls --signers shows its key").
			advise("%s", adviseOnFormerBackups(b, d.Now))
	case d.Now.Sub(b.OldestSecrets) > secretsOverdue:
		d.add(oldSecrets, "", "the last backup found secrets from %s at the destination",
			formatTime(b.OldestSecrets.UnixMilli())).advise("delete the old secrets and backups: sealmq backup prune " +
			"--yes, then: sealmq backup create")
	}
}

// adviseOnFormerBackups advises deleting the backups from before a restore only when others have replaced them.
func adviseOnFormerBackups(b *admin.Backups, now time.Time) string {
	switch until := b.Restored.Add(schema.FormerBackupsKept); {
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
