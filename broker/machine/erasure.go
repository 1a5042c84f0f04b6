package machine

import (
	"fmt"
	"strings"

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

// eraseMailbox records the erasure of a mailbox in the audit log and the ledger. It deletes nothing, and never refuses.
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

// EraseNamed is an [Erase] that also stores a hash of the mailbox's name. A node can then confirm the erasure to a
// caller who supplies the name, long after the mailbox was deleted.
type EraseNamed struct {
	Erase
	NameHash [32]byte
	Audited  [16]byte // the pseudonym of the name in the audit log
}

// Append appends the command to an entry.
func (c *EraseNamed) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendU16(appendPrincipal(begin(dst, KindEraseNamed), c.Principal), c.Group)
	dst = append(append(dst, c.Mailbox[:]...), c.NameHash[:]...)
	return frame(append(dst, c.Audited[:]...), start)
}

func (c *EraseNamed) decode(r *codec.Reader, n *names) {
	c.Erase.decode(r, n)
	c.NameHash = r.Array32()
	c.Audited = r.Array16()
}

// eraseNamedMailbox records the erasure of a mailbox in the audit log and the ledger, and stores the hash of its name.
// It refuses if the audit allowance is used up.
func (c *Control) eraseNamedMailbox(cmd *EraseNamed, o *Outcome) {
	act := cmd.act()
	act.Mailbox = cmd.Audited
	if !c.audit.admitAct(act, o) {
		return
	}
	c.recordErasure(&cmd.Erase)
	c.batch.PutErasedName(cmd.Group, cmd.Mailbox, cmd.NameHash)
}

// Forget is the last step of erasing the metadata of a principal. It deletes what no other command deletes: the
// principal's certificates and statements, and the URL of an issuer.
type Forget struct {
	Principal    string // who erases
	Subject      string
	Certificates [][16]byte // the hashes of their keys
}

// Append appends the command to an entry.
func (c *Forget) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(appendPrincipal(begin(dst, KindForget), c.Principal), c.Subject)
	dst = codec.AppendUvarint(dst, uint64(len(c.Certificates)))
	for i := range c.Certificates {
		dst = append(dst, c.Certificates[i][:]...)
	}
	return frame(dst, start)
}

func (c *Forget) decode(r *codec.Reader, n *names) {
	*c = Forget{Principal: n.read(r), Subject: string(r.Bytes8())}
	for range r.Count(MaxCertificates, 16) {
		c.Certificates = append(c.Certificates, r.Array16())
	}
}

// forgetPrincipal deletes a subject's statements and the listed certificates, and clears its row if it is an issuer. It
// refuses if the audit allowance is used up.
func (c *Control) forgetPrincipal(cmd *Forget, o *Outcome) {
	if !c.audit.admitAct(audit.Act{Principal: cmd.Principal, Kind: audit.MetadataErase, Subject: cmd.Subject}, o) {
		return
	}
	for _, key := range cmd.Certificates {
		delete(c.certificates, key)
		c.batch.DeleteCertificate(key)
		c.renewed = true
	}
	c.batch.DeleteStatements(cmd.Subject)
	if strings.HasPrefix(cmd.Subject, IssuerPrefix) {
		c.batch.PutIssuer(&storage.Issuer{Principal: cmd.Subject})
	}
}
