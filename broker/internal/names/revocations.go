package names

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// A revoked TLS key is refused like a blocked certificate. A mailbox with a revoked identity key takes no messages, and
// the signed name of that key is shown as a past statement. Clients need no rule of their own: a node that hides a
// revocation could withhold a signed one just as well.

// FindRevocation returns the revocation of a principal's identity key, or nil.
func FindRevocation(grants *machine.Grants, principal string, key [32]byte) *storage.Revocation {
	return grants.Revoked().Find(principal, storage.IdentityKey, key)
}

// CheckNotRevoked refuses a name that was signed after its key was revoked, because it would displace the successor.
func CheckNotRevoked(grants *machine.Grants, name *org.Statement) error {
	v := FindRevocation(grants, name.Subject, name.Key)
	if v == nil || name.Kind != org.Name || !name.Ended.IsZero() || name.Since.UnixMilli() <= v.TimeMillis {
		return nil
	}
	return refusal(wire.CodeBadRequest, "this identity key of %s was revoked: sign its newest key in place of it "+
		"with sealmq org sign",
		name.Subject)
}

// endIfRevoked turns the signed name of a revoked key into a past statement. Clients add the overlap to the end of such
// a statement, so it is dated back by that much. The subject itself gets no grace, so that it stops sending before
// receivers stop accepting.
func endIfRevoked(grants *machine.Grants, name *org.Statement, asker string) {
	v := FindRevocation(grants, name.Subject, name.Key)
	if v == nil || name.Kind != org.Name {
		return
	}
	last := v.LastMailMillis
	if asker == name.Subject {
		last = v.TimeMillis
	}
	if ended := time.UnixMilli(last).Add(-org.Overlap); name.Ended.IsZero() || ended.Before(name.Ended) {
		name.Ended = ended
	}
}

// IsRevokedRecord reports whether a revoked identity key of an owner has signed a key record.
func IsRevokedRecord(grants *machine.Grants, owner string, record []byte) bool {
	return slices.ContainsFunc(grants.Revoked()[owner], func(v storage.Revocation) bool {
		return v.Kind == storage.IdentityKey && lineage.SignedRecord(v.Key, record)
	})
}
