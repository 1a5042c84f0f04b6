package node

import (
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/restore"
)

// These names belong to other packages. They stay here only until their users import those packages.

// Formatted is [datadir.Formatted].
func Formatted(dataDir string) bool { return datadir.Formatted(dataDir) }

// Restoring is [datadir.Restoring].
func Restoring(dataDir string) bool { return datadir.Restoring(dataDir) }

// Package restore documents these types.
type (
	Restoration      = restore.Restoration
	Restored         = restore.Restored
	RestoredMailbox  = restore.RestoredMailbox
	RestoredErasure  = restore.RestoredErasure
	LedgerItem       = restore.LedgerItem
	Extract          = restore.Extract
	ExtractedMessage = restore.ExtractedMessage
)

// Package restore documents these constants.
const (
	LedgerInBackup = restore.LedgerInBackup
	LedgerApplies  = restore.LedgerApplies
	LedgerOmitted  = restore.LedgerOmitted
)

// Package restore documents this error and these functions.
var (
	ErrNoRoom    = restore.ErrNoRoom
	CheckRestore = restore.CheckRestore
	ListLedger   = restore.ListLedger
)
