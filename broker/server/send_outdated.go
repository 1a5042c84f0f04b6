package server

import (
	"cmp"
	"errors"
	"time"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// A sender seals a whole session with what it knew when the session began. If the mailbox has other keys or another TTL
// by now, the leader refuses the send with mailbox_gone, after which clients resolve the name and seal their messages
// again. They keep the IDs, so a message that an earlier attempt has stored is still found as a duplicate.

var (
	errOutdatedKey = refusal(wire.CodeMailboxGone, "the mailbox has new keys: resolve its name again")
	errOutdatedTTL = refusal(wire.CodeMailboxGone, "the mailbox has another TTL: resolve its name again")
)

// otherTTLFrom is the error in an expiry time from which another TTL is a likelier cause than a wrong clock.
const otherTTLFrom = 12 * time.Hour

// sealingTerms are what one version of a mailbox's row requires of a connection.
type sealingTerms struct {
	firstEpoch uint32 // the lowest one that it may use
	longTTL    bool   // the owner's present key has signed a TTL above 14 days
	loaded     bool
}

// checkUpToDate refuses a whole send if one of its messages is outdated, so that no other one overtakes that message.
func (c *conn) checkUpToDate(u *mailboxAccess, m *wire.Send, nowMinutes uint32) error {
	if names.FindRevocation(c.server.control.Grants(), u.mailbox.Owner, u.mailbox.Identity) != nil {
		return errRevokedOwner
	}
	if mb := u.mailbox; !u.terms.loaded {
		first, err := c.findFirstEpoch(u.group, mb)
		if err != nil {
			return err
		}
		longTTL := lineage.SignedTTL(mb.Identity, mb.ID, mb.SignedTTL)
		u.terms = sealingTerms{firstEpoch: first, longTTL: longTTL, loaded: true}
		c.rights.store(u)
	}
	ttl := sealedTTL(u.mailbox)
	for i := range m.Items {
		switch item := &m.Items[i]; {
		case item.Header.Epoch < u.terms.firstEpoch:
			return errOutdatedKey
		case hasOutdatedTTL(item, ttl, u.terms, nowMinutes):
			return errOutdatedTTL
		}
	}
	return nil
}

// hasOutdatedTTL reports whether the sender would date a message differently if it resolved the mailbox now.
func hasOutdatedTTL(item *wire.SendItem, ttl time.Duration, terms sealingTerms, nowMinutes uint32) bool {
	const tolerance = clockSkewMinutes * time.Minute
	sealedFor := time.Duration(int64(item.Header.NotAfterMinutes)-int64(nowMinutes)) * time.Minute
	isLong := sealedFor > timeToLive+tolerance
	if !isLong && !terms.longTTL {
		return false
	}
	off := (sealedFor - min(ttl, cmp.Or(item.Life(), ttl))).Abs()
	if isLong {
		return off > otherTTLFrom
	}
	return sealedFor >= timeToLive-tolerance && off > tolerance
}

// findFirstEpoch returns the lowest epoch of a mailbox's key record. It returns that of the previous record instead if
// the owner still has those keys, and the sender may be unable to follow yet.
func (c *conn) findFirstEpoch(g *mailGroup, mb *storage.Mailbox) (uint32, error) {
	if mb.KeyVersion <= 1 {
		return 0, nil
	}
	var records [2][]byte
	for age := range records {
		record, err := g.Rows().KeyRecord(mb.Number, mb.KeyVersion-uint64(age))
		if err != nil && !errors.Is(err, storage.ErrNotFound) { // Versions can be skipped.
			return 0, err
		}
		records[age] = record
	}
	first, _ := lineage.RecordEpochs(records[0])
	if names.IsRevokedRecord(c.server.control.Grants(), mb.Owner, records[1]) {
		return first, nil
	}
	before, count := lineage.RecordEpochs(records[1])
	// A clock that is behind cannot use the record of a weekly rotation at once.
	rotated := first < before+count
	// After a rekey, the owner's own hosts wait for the new key.
	waits := c.principal == mb.Owner
	if rotated || waits && count > 0 && len(mb.Lineage) > 0 && !lineage.SignedRecord(mb.Identity, records[1]) {
		return min(first, before), nil
	}
	return first, nil
}
