package backup

import (
	"fmt"
	"time"
)

// Protection returns for how long after a backup has begun a bucket's default retention keeps all of it from being
// destroyed. Its secrets are locked for SecretsLife at most, and it may build on objects whose lock is half over.
func Protection(retention time.Duration) time.Duration { return min(SecretsLife, retention/2) }

// ProtectionNote tells an operator what a default retention is worth.
func ProtectionNote(retention time.Duration) string {
	protection := Protection(retention)
	span := fmt.Sprintf("%g days", protection.Hours()/24)
	if protection < 48*time.Hour {
		span = fmt.Sprintf("%g hours", protection.Hours())
	}
	why := "mailbox secrets are locked no longer, so that erasures take effect"
	if protection < SecretsLife {
		why = "a backup builds on objects until half of their retention is over"
	}
	return fmt.Sprintf("The lock protects the backups for %s from the last backup: %s. Act on the alert "+
		"SealMQBackupLate within that time.", span, why)
}
