package restore

import (
	"errors"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
)

const damageHint = "if the cluster is running, create a full backup with: sealmq backup create --full\notherwise, " +
	"try an older backup; sealmq backup ls lists their numbers"

const kitHint = "use another copy of the kit. If the cluster is running, create a new kit with: sealmq backup kit"

// backupFailures are the exit codes and the advice for what can be wrong with backups. The first that fits counts.
var backupFailures = []fail.Error{
	{Err: backup.ErrKitPassphrase, Exit: fail.ExitLocked, Code: "passphrase",
		Hint: "use the passphrase that the kit was created with. If the passphrase is correct, the start of the file " +
			"is damaged"},
	{Err: backup.ErrNoKit, Exit: fail.ExitIntegrity, Code: "kit_damaged", Hint: kitHint},
	{Err: backup.ErrKitDamaged, Exit: fail.ExitIntegrity, Code: "kit_damaged", Hint: kitHint},
	{Err: backup.ErrKitVersion, Exit: fail.ExitIntegrity, Code: "kit_version",
		Hint: "use the version of sealmq that created the kit"},
	{Err: backup.ErrLedger, Exit: fail.ExitIntegrity, Code: "ledger",
		Hint: "a restore might undo erasures, blocks or grant removals. To restore anyway, add --despite-ledger"},
	{Err: backup.ErrDamaged, Exit: fail.ExitIntegrity, Code: "damaged", Hint: damageHint},
	{Err: backup.ErrMissing, Exit: fail.ExitIntegrity, Code: "missing", Hint: damageHint},
	{Err: backup.ErrForeign, Exit: fail.ExitIntegrity, Code: "foreign",
		Hint: "check the address, the mount and any --signer: a cluster gets a new signer after each restore"},
	{Err: backup.ErrOlder, Exit: fail.ExitIntegrity, Code: "older",
		Hint: "backups were deleted, or this is an old copy of the destination. To accept this, pass a lower head " +
			"with --expect"},
	{Err: backup.ErrVersion, Exit: fail.ExitIntegrity, Code: "version",
		Hint: "use the version of sealmq that the cluster ran"},
	{Err: backup.ErrUnread, Exit: fail.ExitUnreachable, Code: "unread", Again: true,
		Hint: "this does not mean that the backup is damaged: check the address and the credentials, and try again"},
	{Err: backup.ErrNoBackup, Exit: fail.ExitNotFound, Code: "not_found", Hint: "sealmq backup ls lists the backups"},
	{Err: backup.ErrRecipient, Exit: fail.ExitLocked, Code: "no_key",
		Hint: "pass the key of one of these recipients; --key may be repeated"},
	{Err: rebuild.ErrRunning, Exit: fail.ExitConflict, Code: "running",
		Hint: "stop the remaining nodes of the old cluster, or choose other addresses. Nothing was written"},
	{Err: noderestore.ErrNoRoom, Exit: fail.ExitUsage, Code: "no_room",
		Hint: "choose a larger disk. Nothing was written"},
}

// ExplainFailure gives an error about backups or a kit its exit code and advice. It returns other errors unchanged.
func ExplainFailure(err error) error {
	for _, f := range backupFailures {
		if errors.Is(err, f.Err) {
			f.Message, f.Err = err.Error(), err
			return &f
		}
	}
	return err
}
