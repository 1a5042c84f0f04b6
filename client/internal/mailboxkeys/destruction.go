package mailboxkeys

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/schema"
)

// This file alone decides when the private key of an epoch is destroyed: see [keyRules.mayDestroy]. All that the
// decision must remember is in the keyring, so it is the same on a host that starts empty.

const (
	// drainedAfter is how long after a key was replaced senders may still seal to it. Sessions last a day at most.
	drainedAfter = envelope.MaxSessionLifetime + time.Hour
	// delayMost is how much longer than its TTL a message may wait before a receiver gets it. The extra day covers
	// clocks that differ.
	delayMost = schema.LateOpeningMillis*time.Millisecond + 24*time.Hour
	// noteLifeEvery is how old the note of a mailbox's TTL may be.
	noteLifeEvery = 24 * time.Hour
)

// keyRules has the facts that decide about the keys of one mailbox.
type keyRules struct {
	record  *envelope.KeyRecord
	clocks  Clocks
	ttl     time.Duration // the longest that a message may have
	drained []uint32      // the epochs for which the nodes have no message in any state, nor a receipt on its way
	usable  time.Duration // the longest that an extension may let senders use a key record
}

// mayDestroy reports whether no message can need a key any more. Ages go by the local clock, so the nodes' time can
// postpone a destruction, and never hastens one.
func (r keyRules) mayDestroy(key keystore.Key) bool {
	switch e, missing := r.record.Epoch(key.Number()); {
	case missing == nil && e.ID() == key.ID():
		return false
	case key.Published == 0 && lostRace(r.record, key):
		return true
	case !r.clocks.agree():
		return r.isOverdue(key) && isPostponed(key)
	}
	return r.isOverdue(key) || isRetired(key, r.clocks.Local) && slices.Contains(r.drained, key.Number())
}

// isOverdue reports whether a key has reached its maximum age, after which the nodes' counts do not matter.
func (r keyRules) isOverdue(key keystore.Key) bool {
	return !key.Replaced.IsZero() && r.clocks.Local.Sub(key.Replaced) > drainedAfter+r.ttl+delayMost
}

// isRetired reports whether no more messages can arrive for a key.
func isRetired(key keystore.Key, now time.Time) bool {
	return !key.Replaced.IsZero() && now.Sub(key.Replaced) > drainedAfter
}

// replacedAt returns the time from which the age of a key counts, or the zero time while senders may choose the key.
func (r keyRules) replacedAt(key keystore.Key) time.Time {
	now := r.clocks.Local
	switch {
	case r.isOverdue(key) && !r.clocks.agree() && !isPostponed(key):
		// A wrong local clock looks just like nodes that lie to keep the key alive, so its age restarts only once.
		return postponedAt(now)
	case key.Replaced.IsZero(), r.clocks.agree() && key.Replaced.Sub(now) > envelope.ClockSkew:
		current, err := r.record.Choose(r.clocks.Earliest())
		if err != nil || key.Number() >= current.Number || key.Published == 0 {
			return time.Time{}
		}
		return keyringTime(r.clocks, r.usable)
	}
	return key.Replaced
}

// postponedAt returns the last millisecond of the previous hour. Such a time marks a key whose age has restarted, in a
// way that older clients read and preserve.
func postponedAt(now time.Time) time.Time {
	return now.UTC().Truncate(time.Hour).Add(-time.Millisecond)
}

// isPostponed reports whether the age of a key has been restarted; see postponedAt.
func isPostponed(key keystore.Key) bool {
	return key.Replaced.Equal(postponedAt(key.Replaced.Add(time.Millisecond)))
}

// keyringTime returns the present as a keyring notes it. A time that is too early would hasten a destruction, so nodes
// that are ahead are believed, for as long as senders can have used a key record that is valid by the local clock.
func keyringTime(t Clocks, ttl time.Duration) time.Time {
	return t.latest(max(RecordLength, ttl)).UTC().Truncate(time.Second)
}

// noteInUse notes what senders may be doing with a key record that is about to be replaced. After a restore, they may
// have returned to a key that was replaced before.
func noteInUse(k *keystore.Ring, known *View) {
	noteLife(k, known.SignedTTL, keyringTime(known.Clocks, known.SignedTTL))
	if known.Record == nil {
		return
	}
	if current, err := known.Record.Choose(known.Clocks.Local); err == nil {
		if key := k.Entry(current.ID()); key != nil {
			key.Replaced = time.Time{}
		}
	}
}

// noteLife notes that the mailbox has a TTL above 14 days, so that keys are kept for its messages even if the TTL is
// shorter later. The keyring has room for one TTL, so the longest stands for all.
func noteLife(k *keystore.Ring, ttl time.Duration, now time.Time) {
	if ttl > envelope.UsualLife && (ttl > k.Life || now.Sub(k.Seen) >= noteLifeEvery) {
		k.Life = max(k.Life, ttl)
		k.Seen = laterOf(k.Seen, now.UTC().Truncate(time.Millisecond))
	}
}

// mayForgetLife reports whether no message can have the noted TTL. The mailbox may have had it long after the owner
// last looked, but only with the keys that were published by then.
func mayForgetLife(k *keystore.Ring, t Clocks) bool {
	seen := k.Seen.Add(noteLifeEvery)
	fromThen := func(key keystore.Key) bool {
		notBefore, _ := key.Period()
		return !notBefore.After(seen.Add(EpochLength))
	}
	return k.Life > 0 && t.Earliest().Sub(seen) > drainedAfter+k.Life+delayMost &&
		!slices.ContainsFunc(k.Keys, fromThen)
}

// planTidyRing returns the keyring as it should be, or nil if nothing needs to change.
func planTidyRing(before *keystore.Ring, known *View, drained []uint32) *keystore.Ring {
	k := before.Clone()
	notePublished(k, known)
	if !known.StaleTTL {
		noteLife(k, known.TTL, keyringTime(known.Clocks, known.TTL))
	}
	ttl := max(known.TTL, k.Life)
	rules := keyRules{known.Record, known.Clocks, ttl, drained, max(ttl, extensionLength(0, notedKeysLast(k.Choices)))}
	k.Keys = slices.DeleteFunc(k.Keys, rules.mayDestroy)
	for i, key := range k.Keys {
		k.Keys[i].Replaced = rules.replacedAt(key)
	}
	if mayForgetLife(k, known.Clocks) {
		k.Life, k.Seen = 0, time.Time{}
	}
	if k.Life == before.Life && k.Seen.Equal(before.Seen) && slices.Equal(k.Keys, before.Keys) {
		return nil
	}
	return k
}
