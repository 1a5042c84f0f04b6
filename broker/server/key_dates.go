package server

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// Senders cannot use a key record before its date, so one from the future would close its mailbox until then.

// recordMinutes is for how long a key record is valid from its date.
const recordMinutes = 30 * 24 * 60

// clockHoldMillis returns how far the group's time is ahead of its confirmed time. The time of a restore counts as
// confirmed, because senders may know lost key records from up to that time, and accept no earlier ones.
func (g *mailGroup) clockHoldMillis() int64 {
	held := g.TimeState().Held.Milliseconds()
	if restored := wire.RestoredAt(g.server.node.Incarnation()); held > 0 && !restored.IsZero() {
		held = min(held, max(g.NowMillis()-restored.UnixMilli(), 0))
	}
	return held
}

// latestExpiry returns the last Unix minute at which a key record can expire that is valid at a time.
func latestExpiry(nowMillis int64) uint32 {
	return uint32(nowMillis/60_000) + clockSkewMinutes + recordMinutes
}

// checkRecordDate refuses a key record that is dated after a time. Bytes that the owner has not signed have no date.
func checkRecordDate(record []byte, owner [32]byte, latestMillis int64) error {
	expiry := lineage.RecordExpiry(record)
	if expiry <= latestExpiry(latestMillis) || !lineage.SignedRecord(owner, record) {
		return nil
	}
	dated := int64(expiry) - recordMinutes
	return refusal(wire.CodeClockSkew, "the key record is dated %s, but the cluster's time is %s",
		time.Unix(dated*60, 0).UTC().Format(time.RFC3339), time.UnixMilli(latestMillis).UTC().Format(time.RFC3339))
}

// latestRecordDate returns the latest date that the next key record of a mailbox may have. During a clock hold, that is
// the confirmed time for a renewal that can wait. Older clients do not know that time, so a record that senders may
// need at once can have the unconfirmed one.
func (g *mailGroup) latestRecordDate(mb *storage.Mailbox, next *wire.KeyRecordPublish) (unixMillis int64) {
	now := g.NowMillis()
	dated := (int64(mb.KeysUntil) - recordMinutes) * 60_000
	renews := next.Version == mb.KeyVersion+1 && next.OwnerKey == mb.Identity
	if !renews || now-dated > recordMinutes/2*60_000 {
		return now
	}
	return min(max(now-g.clockHoldMillis(), dated), now)
}

// keysEndingMillis is how long before their expiry keys are a trouble. Owners renew keys with 15 days left.
const keysEndingMillis = 10 * 24 * 60 * 60_000

// keysEndingBefore returns the Unix minute before which keys expire soon.
func keysEndingBefore(nowMillis int64) uint32 { return uint32((nowMillis + keysEndingMillis) / 60_000) }

// findKeysTrouble returns [wire.TroubleKeysEnding] if the keys of a mailbox expire soon, or are not valid yet. It
// verifies nothing.
func findKeysTrouble(rows storage.Reader, mb *storage.Mailbox, now int64) (wire.Troubles, error) {
	until, err := keysUntil(rows, mb)
	if until == 0 || until >= keysEndingBefore(now) && mb.KeysUntil <= latestExpiry(now) {
		return 0, err
	}
	return wire.TroubleKeysEnding, nil
}

// keysUntil returns the Unix minute at which the keys of a mailbox expire, or 0 if that is unknown.
func keysUntil(rows storage.Reader, mb *storage.Mailbox) (uint32, error) {
	until := mb.KeysUntil
	if until == 0 && mb.KeyVersion > 0 {
		record, err := rows.KeyRecord(mb.Number, mb.KeyVersion)
		if err != nil && !errors.Is(err, storage.ErrNotFound) {
			return 0, err
		}
		until = lineage.RecordExpiry(record)
	}
	if e, ok := lineage.ParseExtension(mb.Extension); ok && e.Record == mb.KeyHash {
		until = max(until, e.Until)
	}
	return until, nil
}
