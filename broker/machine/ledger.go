package machine

import (
	"fmt"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Erase records in the ledger that a mailbox must never be restored. It is a command of the control group.
type Erase struct {
	Principal string
	Group     uint16
	Mailbox   [16]byte
}

// Append appends the command to an entry.
func (c *Erase) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(begin(dst, KindErase), c.Principal)
	return frame(append(codec.AppendU16(dst, c.Group), c.Mailbox[:]...), start)
}

func (c *Erase) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Group = r.U16()
	c.Mailbox = r.Array16()
	if c.Group == controlGroup {
		r.Fail(errRange)
	}
}

func (c *Erase) act() audit.Act {
	return audit.Act{Principal: c.Principal, Kind: audit.MailboxErase, Detail: fmt.Sprintf("id=%x", c.Mailbox)}
}

func (c *Control) eraseMailbox(cmd *Erase, _ *Outcome) {
	c.audit.recordAct(cmd.act())
	c.recordErasure(cmd)
}

func (c *Control) recordErasure(cmd *Erase) {
	c.appendToLedger(storage.LedgerEntry{
		Kind: storage.LedgerErasure, Principal: cmd.Principal, Group: cmd.Group, Mailbox: cmd.Mailbox,
		Groups: c.ledger.Groups,
	})
}

// appendToLedger adds an entry to the ledger. Only erasures need one before backups are set up.
func (c *Control) appendToLedger(e storage.LedgerEntry) {
	if e.Kind != storage.LedgerErasure && c.ledger.Key == [32]byte{} {
		return
	}
	c.ledger.Entries++
	e.Number = c.ledger.Entries
	e.TimeMillis = c.now
	c.batch.PutLedgerEntry(&e)
	c.batch.PutLedger(&c.ledger)
}

// LedgerLevel returns the feature level to which a restore must raise a cluster to repeat these ledger entries, or 0 if
// the level of any backup will do.
func LedgerLevel(entries [][]byte) (level uint8) {
	for _, row := range entries {
		var e storage.LedgerEntry
		if e.Decode(row) == nil {
			level = max(level, ledgerLevels[e.Kind])
		}
	}
	return level
}

var ledgerLevels = map[storage.LedgerKind]uint8{
	storage.LedgerAddresses:  LevelAddresses,
	storage.LedgerPerson:     LevelPeople,
	storage.LedgerWithdrawal: LevelWithdrawals,
}
