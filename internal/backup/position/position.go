// Package position describes how far a backup destination has come, for programs that show it but read no backups.
package position

import "fmt"

// Head is the position of a destination: the number of its newest backup and the number of its ledger entries. Both are
// signed, so comparing with a saved head detects a destination that was rolled back.
type Head struct{ Backup, Ledger uint64 }

func (h Head) String() string { return fmt.Sprintf("%d.%d", h.Backup, h.Ledger) }
