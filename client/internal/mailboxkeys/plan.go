package mailboxkeys

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const (
	// EpochLength is how long messages are sealed to one key.
	EpochLength = 7 * 24 * time.Hour
	// RecordLength is how long a key record is valid. Others can send to an owner that has been away for up to that
	// long.
	RecordLength = envelope.MaxValidity
	// CheckEvery is how often an owner that receives checks whether its keys are due for renewal.
	CheckEvery = time.Hour
	// RetryAfter is how soon it tries again after a failure to load or renew the keys.
	RetryAfter = 10 * time.Second
	// takeOverAfter is how long a client leaves a key record alone that was made with another keyring. Without that
	// delay, two keyrings that share a mailbox by mistake would replace each other's records for ever.
	takeOverAfter = 24 * time.Hour
	// recordLeftLeast is for how long senders must still be able to use a key record during a clock hold.
	recordLeftLeast = 24 * time.Hour
)

// keyPlan says which epochs the next key record has.
type keyPlan struct {
	epochs  []envelope.EpochPublic
	missing []epochSpan // later epochs, whose keys must still be generated
	highest uint32      // the highest number ever used
	date    time.Time   // of the record
	due     bool        // a new record must be published
	waits   bool        // the record is of another keyring, and is left alone for now
}

type epochSpan struct{ from, until time.Time }

// planKeys decides what the next key record holds, and how it is dated.
func (v *View) planKeys(ring *keystore.Ring) keyPlan {
	now, running := v.Clocks.Earliest(), v.Clocks.Running()
	date, misdated := now, v.Clocks.Misdates(v.Record)
	if v.Record != nil && !misdated {
		// Senders take a record that is dated before the previous one for a rollback.
		date = laterOf(now, v.Record.Signed())
		now = laterOf(now, v.Record.Epochs[0].NotBefore)
		if !v.reclaims && isYoungAndForeign(v.Record, ring, now) {
			return keyPlan{waits: true}
		}
	}
	plan := planEpochs(v.Record, ring, now)
	plan.date = date
	needed := running.Add(recordLeftLeast)
	switch {
	case misdated, v.Record == nil, v.Record.UsableUntil().Before(needed), ring.Noted().Policy&^v.Record.Policy != 0:
		plan.due = true
	case date.After(now.Add(EpochLength)) && !v.Clocks.agree():
		plan.due = v.reclaims || isForeign(v.Record, ring, now) // The record was made for this clock hold, as below.
	}
	if date.Add(RecordLength).Before(needed) {
		// The clock hold is so long that a record of the confirmed time would have expired. This one serves whichever
		// time is right. Its keys are new, or nodes could have old ones signed for ever by claiming a hold.
		plan.date = running
		plan.epochs = nil
		plan.missing = []epochSpan{epochFrom(now), epochFrom(running)}
	}
	return plan
}

// epochFrom returns the span of an epoch that begins in the minute of t.
func epochFrom(t time.Time) epochSpan {
	begin := t.Truncate(time.Minute)
	return epochSpan{begin, begin.Add(EpochLength)}
}

// isYoungAndForeign reports whether a record was made with another keyring, and must be left alone for now.
func isYoungAndForeign(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time) bool {
	return ring != nil && len(ring.Keys) > 0 && isForeign(record, ring, now) &&
		now.Before(record.Signed().Add(takeOverAfter)) && !ring.PublishedAfter(record.Version)
}

// planEpochs decides what the next key record holds: the current epoch and the next one, both with keys in this
// keyring. Epoch numbers go up and are never reused.
func planEpochs(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time) keyPlan {
	var plan keyPlan
	usable, highest := usableEpochs(record, ring, now)
	plan.highest = highest
	current := -1
	for i := range usable {
		if !usable[i].NotBefore.After(now) {
			current = i
		}
	}
	if current < 0 {
		// No epoch covers the present. A later one may exist, but a new epoch for the present would get a higher number
		// than that one, so both are made anew.
		plan.missing = []epochSpan{epochFrom(now), epochFrom(now.Add(EpochLength))}
	} else {
		plan.epochs = []envelope.EpochPublic{usable[current]}
		// A key that begins only after a gap was made by a wrong clock, and is passed over.
		end, later := usable[current].NotAfter, usable[current+1:]
		if i := slices.IndexFunc(later, func(e envelope.EpochPublic) bool { return !e.NotBefore.After(end) }); i >= 0 {
			plan.epochs = append(plan.epochs, later[i])
		} else {
			plan.missing = []epochSpan{epochFrom(end)}
		}
	}
	plan.due = len(plan.missing) > 0 || record == nil || record.NotAfter.Sub(now) < RecordLength/2 ||
		!hasEpochs(record, plan.epochs)
	return plan
}

// usableEpochs returns the epochs that have not ended, in ascending order: those in the record whose private keys are
// in the keyring, and those whose keys were generated but not published yet. highest is the highest number ever used.
func usableEpochs(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time,
) (usable []envelope.EpochPublic, highest uint32) {
	if record != nil {
		highest = record.Epochs[len(record.Epochs)-1].Number
		for _, e := range record.Epochs {
			if e.NotAfter.After(now) && ring.Present(e.ID()) != nil {
				usable = append(usable, e)
			}
		}
	}
	if ring == nil {
		return usable, highest
	}
	for _, key := range ring.Keys {
		_, notAfter := key.Period()
		if key.Number() > highest && key.Published == 0 && key.Former == ([32]byte{}) && notAfter.After(now) {
			usable = append(usable, key.Public())
		}
	}
	if n := len(ring.Keys); n > 0 {
		highest = max(highest, ring.Keys[n-1].Number())
	}
	return usable, highest
}

// isForeign reports whether a record has an epoch that has not ended and whose private key is not in the keyring.
func isForeign(record *envelope.KeyRecord, ring *keystore.Ring, now time.Time) bool {
	return slices.ContainsFunc(record.Epochs, func(e envelope.EpochPublic) bool {
		return e.NotAfter.After(now) && ring.Find(e.ID(), e.Number) == nil
	})
}

// hasEpochs reports whether a record holds all these epochs.
func hasEpochs(record *envelope.KeyRecord, epochs []envelope.EpochPublic) bool {
	for _, e := range epochs {
		if _, err := record.Epoch(e.Number); err != nil {
			return false
		}
	}
	return true
}

// generateKeys generates the missing keys and adds them to the keyring.
func (p *keyPlan) generateKeys(k *keystore.Ring) error {
	for _, span := range p.missing {
		p.highest++
		key, err := envelope.GenerateEpochKey(p.highest, span.from, span.until)
		if err != nil {
			return err
		}
		k.Keys = append(k.Keys, keystore.Key{EpochKey: key})
		p.epochs = append(p.epochs, key.Public())
	}
	p.missing = nil
	return nil
}

// NextRecord returns the record that follows the known one, without its signature.
func NextRecord(name string, known *View, epochs []envelope.EpochPublic, now time.Time, policy envelope.Policy,
) *envelope.KeyRecord {
	r := &envelope.KeyRecord{
		MailboxID: known.Ref.ID, Name: name, Version: known.Version + 1, NotAfter: now.Add(RecordLength),
		Policy: policy, Epochs: epochs,
	}
	if known.Record != nil {
		r.Previous = known.Record.Hash()
		r.Policy = known.Record.Policy
	}
	if known.Behind && known.Newest.Mailbox == known.Ref.ID {
		r.Policy = known.Newest.Policy
	}
	return r
}

// notePublished notes which keys are in a record. It assumes that keys with lower numbers were in an earlier record,
// because a process may have ended before it noted that: keeping a useless key costs less than losing one that messages
// wait for.
func notePublished(k *keystore.Ring, known *View) {
	if known.Record == nil {
		return
	}
	highest := known.Record.Epochs[len(known.Record.Epochs)-1].Number
	for i := range k.Keys {
		key := &k.Keys[i]
		if key.Published == 0 && key.Number() <= highest && !lostRace(known.Record, *key) {
			key.Published = known.Version
		}
	}
}

// lostRace reports whether a record has a different key under the number of this key. Only then is it certain that two
// processes made a key for the same epoch, that the other one was published, and that nobody ever sealed to this one.
func lostRace(record *envelope.KeyRecord, key keystore.Key) bool {
	e, missing := record.Epoch(key.Number())
	return missing == nil && e.ID() != key.ID()
}

// isDue reports whether a visit of the owner replaces or extends the key record, which must exist.
func (v *View) isDue() bool {
	return v.lacksExtension() || isDueAtVisit(v.Record, v.Record.UsableUntil(), v.Clocks.Running())
}

// isUrgent reports whether senders may soon be unable to use the key record, which must exist.
func (v *View) isUrgent() bool {
	return v.Behind || v.lacksExtension() || v.Clocks.Misdates(v.Record) ||
		!halfLeft(v.Record.Signed(), v.Record.UsableUntil(), v.Clocks.Local)
}

// IsAging reports whether a key record has no key for next week, or half of its time behind it.
func IsAging(record *envelope.KeyRecord, now time.Time) bool {
	return record.NotAfter.Sub(now) < RecordLength/2 ||
		!slices.ContainsFunc(record.Epochs, func(e envelope.EpochPublic) bool { return e.NotBefore.After(now) })
}

// A restore loses the key records that were published after the backup, but senders remember them and take no older
// one. So the owner publishes a record whose version is above all that can have been lost. It need not know them: the
// version is the time of the restore.

// LostRenewals is more than the key records without a new key that can follow one with a new key. A keyring does not
// note them.
const LostRenewals = 100

// lostRecord stands for the hash of the record before, in the first one that a restored cluster gets for a mailbox.
// Only version 1 may name none.
var lostRecord = [32]byte{31: 1}

// FirstVersion returns the lowest version of key records that are made in an incarnation. It ignores a restore that is
// said to be in the future: no honest node would take the records that follow such a version.
func FirstVersion(incarnation uint64) uint64 {
	at := wire.RestoredAt(incarnation)
	if at.IsZero() || time.Until(at) > transport.SkewMost {
		return 0
	}
	return uint64(at.UnixMilli())
}

// leastVersion returns the version that the mailbox's key record must have, so that every sender takes it.
func (v *View) leastVersion(ring *keystore.Ring) uint64 {
	least := max(FirstVersion(v.Incarnation), v.minVersion)
	if ring.PublishedAfter(v.Version) {
		least = max(least, ring.LastPublished()+LostRenewals)
	}
	if v.Behind {
		least = max(least, v.Newest.Version+LostRenewals)
	}
	return least
}
