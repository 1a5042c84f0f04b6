package doctor

import "time"

// secretsOverdue is a day more than the 7 within which an erasure has to reach all backups.
const secretsOverdue = 8 * 24 * time.Hour

// oldSecrets reports secrets at the destination that keep erasures from completing. The nodes look at each backup.
func (d *diagnosis) oldSecrets() {
	switch b := d.Status.Backups; {
	case b == nil || b.OldestSecrets.IsZero():
	case b.OldestSecrets.Unix() == 0:
		d.add(oldSecrets, "", "the nodes cannot determine the age of the secrets at the destination. Either they "+
			"lack permission to list versions, another signer was in use at the same time, or the cluster's time was "+
			"set back").
			next("grant the nodes s3:ListBucketVersions, or check the output of: sealmq backup prune --dry-run")
	case b.OldestSecrets.Before(b.Restored):
		d.add(oldSecrets, "", "the signer from before the restore has secrets at the destination, and these never "+
			"expire; sealmq backup ls --signers shows its key").
			next("sealmq backup prune --former-signer KEY --yes, then: sealmq backup create")
	case d.Now.Sub(b.OldestSecrets) > secretsOverdue:
		d.add(oldSecrets, "", "the last backup found secrets from %s at the destination",
			moment(b.OldestSecrets.UnixMilli())).next("sealmq backup prune --yes, then: sealmq backup create")
	}
}
