package machine

import (
	"fmt"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// KeyRevoke revokes a key of a principal. Unlike a [Block], it cannot be undone.
type KeyRevoke struct {
	Principal  string // who revokes
	Revocation storage.Revocation
	// Successor is the signed name of the next identity key, or empty. The ledger keeps it, because a backup from
	// before the revocation has only the signed name of the revoked key.
	Successor []byte
}

// Append appends the command to an entry.
func (c *KeyRevoke) Append(dst []byte) []byte {
	start := len(dst)
	dst = c.Revocation.Append(appendPrincipal(begin(dst, KindKeyRevoke), c.Principal))
	return frame(codec.AppendBytes(dst, c.Successor), start)
}

func (c *KeyRevoke) decode(r *codec.Reader, n *names) {
	*c = KeyRevoke{n.read(r), storage.ReadRevocation(r), r.Bytes(MaxStatementBytes)}
}

// Revocations is an immutable snapshot of the revoked keys, by principal.
type Revocations map[string][]storage.Revocation

// IndexRevocations returns the snapshot of some rows.
func IndexRevocations(rows []storage.Revocation) Revocations {
	all := Revocations{}
	for _, row := range rows {
		all[row.Subject] = append(all[row.Subject], row)
	}
	return all
}

// Find returns the earliest revocation of a principal's key, or nil.
func (all Revocations) Find(principal string, kind storage.KeyKind, key [32]byte) (first *storage.Revocation) {
	rows := all[principal]
	for i := range rows {
		if v := &rows[i]; v.Kind == kind && v.Key == key && (first == nil || v.TimeMillis < first.TimeMillis) {
			first = v
		}
	}
	return first
}

func (all Revocations) countKeys() (n int) {
	for _, rows := range all {
		n += len(rows)
	}
	return n
}

// revokeKey records a subject's key as revoked, also in the audit log and the ledger. It retires the certificate of a
// TLS key, and stores the successor's statement if there is one. It refuses a new revocation above MaxRevocations.
func (c *Control) revokeKey(cmd *KeyRevoke, o *Outcome) {
	row := cmd.Revocation
	if slices.Contains(c.revoked[row.Subject], row) {
		return
	}
	if c.revoked.countKeys() >= MaxRevocations {
		o.Code = CodeFull
		return
	}
	c.audit.recordAct(audit.Act{
		Principal: cmd.Principal, Kind: audit.KeyRevoke, Subject: row.Subject,
		Detail: fmt.Sprintf("kind=%s key=%x", row.Kind, row.Key),
	})
	c.revoked = maps.Clone(c.revoked)
	c.revoked[row.Subject] = append(slices.Clip(c.revoked[row.Subject]), row)
	c.changed = true
	c.batch.PutRevocation(&row)
	if row.Kind == storage.TLSKey { // The cluster need not know a certificate for the key.
		c.retireCertificate(&Retire{Key: [16]byte(row.Key[:])}, new(Outcome))
	}
	if len(cmd.Successor) > 0 {
		c.batch.PutStatement(storage.NewStatementID(row.Subject, cmd.Successor), cmd.Successor)
	}
	c.appendToLedger(storage.LedgerEntry{
		Kind: storage.LedgerRevocation, Principal: cmd.Principal, Subject: row.Subject, Revocation: row,
		Successor: string(cmd.Successor),
	})
}
