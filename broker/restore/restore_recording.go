package restore

import (
	"fmt"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
)

// A restore turns a mailbox's access records on if the last ledger entry about them says so. It never turns them off,
// because an entry is written ahead of its change, which may have failed.

// repeatRecording returns the command that puts an entry about access records into the restored cluster's ledger.
func repeatRecording(e *storage.LedgerEntry) *machine.Audit {
	detail := "ledger: audit=none"
	if e.Recording.On {
		detail = "ledger: audit=access"
	}
	return &machine.Audit{Recording: &e.Recording, Act: audit.Act{
		Principal: e.Principal, Kind: audit.MailboxSet, Detail: fmt.Sprintf("%s id=%x", detail, e.Recording.Mailbox),
	}}
}

// recordings says for each mailbox whether the last ledger entry about its access records turns them on. The field On
// of every key is false.
type recordings map[storage.Recording]bool

// readRecordings reads the whole ledger, because a mail group can be from an earlier moment than the control group.
func readRecordings(control storage.Reader) (recordings, error) {
	recorded := recordings{}
	err := control.Ledger(1, func(e *storage.LedgerEntry) error {
		if c := e.Recording; e.Kind == storage.LedgerRecording {
			recorded[storage.Recording{Mailbox: c.Mailbox, CreatedMillis: c.CreatedMillis}] = c.On
		}
		return nil
	})
	return recorded, err
}

// needsTurningOn reports whether a mailbox should record accesses, and does not.
func (r recordings) needsTurningOn(mb *storage.Mailbox) bool {
	return r[storage.Recording{Mailbox: mb.ID, CreatedMillis: mb.CreatedMillis}] && !machine.Audited(mb)
}

// startRecording returns the command that turns a mailbox's access records on.
func startRecording(mb *storage.Mailbox) *machine.MailboxSet {
	on := []storage.Setting{{Number: machine.SettingAudit, Value: machine.AuditAccess}}
	return &machine.MailboxSet{Principal: mb.Owner, Mailbox: mb.ID, Settings: on}
}

// resumeRecording turns a restored mailbox's access records on if the ledger has them as on, and lists the mailbox in
// the result.
func (r *restorer) resumeRecording(a *amendment, mb *storage.Mailbox) {
	if r.recorded.needsTurningOn(mb) {
		a.addCommand(startRecording(mb).Append)
		r.result.Recorded = append(r.result.Recorded, mb.Name)
	}
}
