package schema

import "time"

const (
	// FormerBackupsKept is how long an operator has to notice that a restore has taken the wrong backup, or lacks a
	// mailbox. It leaves a day to complete the erasures from before the restore.
	FormerBackupsKept = 6 * 24 * time.Hour

	// FormerBackupsTask is the item in a restored cluster's list of tasks that refers to the former cluster's backups
	// at another destination.
	FormerBackupsTask = "former_backups"
)
