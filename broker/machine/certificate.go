package machine

import (
	"bytes"
	"maps"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// CertificatePut stores a renewed certificate until its holder fetches it or it expires. It replaces an earlier
// certificate for the same key. Nodes verify the certificate before they propose this command.
type CertificatePut struct {
	Principal   string // who submits the certificate
	Key         [16]byte
	UntilMillis int64 // when the certificate expires
	Certificate []byte
}

// Append appends the command to an entry.
func (c *CertificatePut) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindCertificatePut)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Key[:]...)
	dst = codec.AppendU64(dst, uint64(c.UntilMillis))
	dst = codec.AppendBytes(dst, c.Certificate)
	return frame(dst, start)
}

func (c *CertificatePut) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Key = r.Array16()
	c.UntilMillis = int64(r.U64())
	c.Certificate = r.Bytes(MaxCertificateBytes)
	if c.UntilMillis <= 0 || len(c.Certificate) == 0 {
		r.Fail(errRange)
	}
}

// CertificateSeen records the certificate that a client has connected with, unless the cluster has one for the same key
// that is valid at least as long. Backups can then show which clients need a renewal.
type CertificateSeen struct {
	Key         [16]byte
	UntilMillis int64 // when the certificate expires
	Certificate []byte
}

// Append appends the command to an entry.
func (c *CertificateSeen) Append(dst []byte) []byte {
	return frame(c.AppendFields(begin(dst, KindCertificateSeen)), len(dst))
}

// AppendFields appends only the fields of the command, in the form that nodes use to forward it.
func (c *CertificateSeen) AppendFields(dst []byte) []byte {
	return codec.AppendBytes(codec.AppendU64(append(dst, c.Key[:]...), uint64(c.UntilMillis)), c.Certificate)
}

// ReadFields reads what AppendFields has written.
func (c *CertificateSeen) ReadFields(r *codec.Reader) {
	c.Key = r.Array16()
	c.UntilMillis = int64(r.U64())
	c.Certificate = r.Bytes(MaxCertificateBytes)
	if c.UntilMillis <= 0 || len(c.Certificate) == 0 {
		r.Fail(errRange)
	}
}

func (c *CertificateSeen) decode(r *codec.Reader, _ *names) { c.ReadFields(r) }

// Retire marks the certificate for a key as not to be renewed. A renewal, or a certificate that expires later, clears
// the mark.
type Retire struct{ Key [16]byte }

// Append appends the command to an entry.
func (c *Retire) Append(dst []byte) []byte {
	return frame(append(begin(dst, KindRetire), c.Key[:]...), len(dst))
}

func (c *Retire) decode(r *codec.Reader, _ *names) { c.Key = r.Array16() }

// ExpiredKeptMillis is how long a certificate is retained after it expires, from levelClientCerts on and as capacity
// allows. Without this period, the expiry warning would stop exactly when the holder is locked out.
const ExpiredKeptMillis = 30 * 24 * 60 * minuteMillis

// Renewals is an immutable snapshot of the cluster's certificates, keyed by the hash of their public key.
type Renewals map[[16]byte]storage.Certificate

// Waiting returns the pending renewal for a public key, or nil if there is none that expires after ownUntilMillis.
func (r Renewals) Waiting(publicKey []byte, ownUntilMillis int64) (der []byte) {
	kept := r[storage.Hash16(string(publicKey))]
	if !kept.IsRenewal() || kept.UntilMillis <= ownUntilMillis {
		return nil
	}
	return kept.DER
}

// Has reports whether the cluster already has a certificate for c's key that is valid at least as long.
func (r Renewals) Has(c *CertificateSeen) bool { return r[c.Key].UntilMillis >= c.UntilMillis }

// ChangesHeld reports whether c changes a renewal's state, from levelHeldRenewals on. The renewal itself makes it
// held, and an older certificate takes that back.
func (r Renewals) ChangesHeld(c *CertificateSeen) bool {
	row := r[c.Key]
	return r.Has(c) && row.IsRenewal() && bytes.Equal(row.DER, c.Certificate) != (row.State == storage.CertificateHeld)
}

// Renewals returns the certificates after the last applied entry.
func (c *Control) Renewals() Renewals { return *c.renewals.Load() }

// publishRenewals shows other goroutines a copy of all stored certificates.
func (c *Control) publishRenewals() {
	all := Renewals(maps.Clone(c.certificates))
	c.renewals.Store(&all)
}

// putRenewal stores a renewed certificate in place of the earlier one for its key. It refuses a new key if
// MaxCertificates unexpired certificates are stored.
func (c *Control) putRenewal(cmd *CertificatePut, o *Outcome) {
	row := storage.Certificate{Key: cmd.Key, UntilMillis: cmd.UntilMillis, DER: cmd.Certificate}
	if before := c.certificates[cmd.Key]; c.level >= levelHeldRenewals {
		switch {
		case before.State == storage.CertificateRenewal:
			row.ShownUntilMillis = before.ShownUntilMillis
		case before.State != storage.CertificateRetired && bytes.Equal(before.DER, row.DER):
			row.State = storage.CertificateHeld
		default:
			row.ShownUntilMillis = before.UntilMillis
		}
	}
	c.keepCertificate(row, MaxCertificates, o)
}

// recordSeenCertificate updates whether a client holds its renewal, and stores the certificate that it connected with
// unless that adds nothing new. It refuses a new key if MaxCertificatesSeen unexpired certificates are stored.
func (c *Control) recordSeenCertificate(cmd *CertificateSeen, o *Outcome) {
	if c.level >= levelHeldRenewals && Renewals(c.certificates).ChangesHeld(cmd) {
		row := c.certificates[cmd.Key]
		if row.State == storage.CertificateHeld {
			row.State, row.ShownUntilMillis = storage.CertificateRenewal, cmd.UntilMillis
		} else {
			row.State, row.ShownUntilMillis = storage.CertificateHeld, 0
		}
		c.writeCertificate(row)
	}
	if Renewals(c.certificates).Has(cmd) {
		return
	}
	row := storage.Certificate{
		Key: cmd.Key, State: storage.CertificateSeen, UntilMillis: cmd.UntilMillis, DER: cmd.Certificate,
	}
	c.keepCertificate(row, MaxCertificatesSeen, o)
}

// retireCertificate marks the certificate of a key as not to be renewed. It refuses if the key has no certificate.
func (c *Control) retireCertificate(cmd *Retire, o *Outcome) {
	row, known := c.certificates[cmd.Key]
	if !known {
		o.Code = CodeNotFound
		return
	}
	row.State, row.ShownUntilMillis = storage.CertificateRetired, 0
	c.writeCertificate(row)
}

// keepCertificate removes expired certificates, and then stores row unless the number of certificates would exceed
// limit.
func (c *Control) keepCertificate(row storage.Certificate, limit int, o *Outcome) {
	ended := c.confirmedMillis()
	if c.level >= levelClientCerts && len(c.certificates) < limit {
		ended -= ExpiredKeptMillis
	}
	for key, kept := range c.certificates {
		if kept.UntilMillis <= ended {
			delete(c.certificates, key)
			c.batch.DeleteCertificate(key)
			c.renewed = true
		}
	}
	if _, replaces := c.certificates[row.Key]; !replaces && len(c.certificates) >= limit {
		o.Code = CodeFull
		return
	}
	row.DER = bytes.Clone(row.DER)
	c.writeCertificate(row)
}

func (c *Control) writeCertificate(row storage.Certificate) {
	c.certificates[row.Key] = row
	c.renewed = true
	c.batch.PutCertificate(&row)
}

// Block revokes all certificates of a principal that were issued before BeforeMillis, regardless of what the principal
// owns or was granted. Newer certificates keep working, so the rightful holder of a stolen certificate is not locked
// out along with the thief. If the principal is already blocked, the later of the two times applies.
type Block struct {
	Principal    string // who blocks
	Subject      string // who is blocked
	BeforeMillis int64
}

// Append appends the command to an entry.
func (c *Block) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindBlock)
	dst = appendPrincipal(dst, c.Principal)
	dst = appendPrincipal(dst, c.Subject)
	dst = codec.AppendU64(dst, uint64(c.BeforeMillis))
	return frame(dst, start)
}

func (c *Block) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Subject = string(r.Bytes8())
	c.BeforeMillis = int64(r.U64())
	if c.Subject == "" || c.BeforeMillis <= 0 {
		r.Fail(errRange)
	}
}

// Unblock removes the block of a principal, so that all of its certificates work again.
type Unblock struct {
	Principal string // who unblocks
	Subject   string // who was blocked
}

// Append appends the command to an entry.
func (c *Unblock) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindUnblock)
	dst = appendPrincipal(dst, c.Principal)
	dst = appendPrincipal(dst, c.Subject)
	return frame(dst, start)
}

func (c *Unblock) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Subject = string(r.Bytes8())
}

// blockPrincipal blocks a subject or moves its block to a later time, ends the invitations that it has issued, and
// enters the block in the ledger. It refuses a new block above MaxBlocks, and a move if the audit allowance is used up.
func (c *Control) blockPrincipal(cmd *Block, o *Outcome) {
	row, blocked := c.blocks[cmd.Subject]
	switch {
	case blocked && row.BeforeMillis >= cmd.BeforeMillis:
		return
	case !blocked && len(c.blocks) >= MaxBlocks:
		o.Code = CodeFull
		return
	}
	if act := (audit.Act{Principal: cmd.Principal, Kind: audit.Block, Subject: cmd.Subject}); !blocked {
		c.audit.recordAct(act)
	} else if !c.audit.admitAct(act, o) {
		return
	}
	row = storage.Block{
		Subject: cmd.Subject, BeforeMillis: cmd.BeforeMillis, Blocker: cmd.Principal, CreatedMillis: c.now,
	}
	c.blocks = maps.Clone(c.blocks)
	c.blocks[cmd.Subject] = row
	c.changed = true
	c.batch.PutBlock(&row)
	c.endInvitations(cmd.Subject, cmd.Principal)
	c.appendToLedger(storage.LedgerEntry{
		Kind: storage.LedgerBlock, Principal: cmd.Principal, Subject: cmd.Subject, BeforeMillis: cmd.BeforeMillis,
	})
}

// unblockPrincipal removes a subject's block. It refuses if there is none, or the audit allowance is used up.
func (c *Control) unblockPrincipal(cmd *Unblock, o *Outcome) {
	if _, blocked := c.blocks[cmd.Subject]; !blocked {
		o.Code = CodeNotFound
		return
	}
	c.blocks = maps.Clone(c.blocks)
	if !c.audit.admitAct(audit.Act{Principal: cmd.Principal, Kind: audit.Unblock, Subject: cmd.Subject}, o) {
		return
	}
	delete(c.blocks, cmd.Subject)
	c.changed = true
	c.batch.DeleteBlock(cmd.Subject)
}
