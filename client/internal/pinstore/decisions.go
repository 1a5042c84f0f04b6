package pinstore

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
)

// distrustedMax is for how many distrusted and former keys together the file has room.
const distrustedMax = lineage.MaxSteps - 1

// decisions are what a person has decided about the earlier keys of a name.
type decisions struct {
	accepted uint32 // the minute by which a person last accepted a key, or 0
	// The messages of these keys open only with consent. The minute is 0 without that. Otherwise the consent covers
	// what was stored by the end of the overlap after that minute, which is how older programs read it too.
	distrusted []formerKey
}

func (d decisions) hasAny() bool { return d.accepted != 0 || len(d.distrusted) > 0 }

// consentFor returns by when the messages of a key must have been stored to open, or zero if there is no consent.
func (d decisions) consentFor(key [32]byte) (until time.Time, distrusted bool) {
	i := slices.IndexFunc(d.distrusted, hasKey(key))
	if i < 0 || d.distrusted[i].minute == 0 {
		return time.Time{}, i >= 0
	}
	return timeOfMinute(d.distrusted[i].minute).Add(org.Overlap), true
}

// distrustAllBut returns the decisions after a person has accepted a key.
func (k knownName) distrustAllBut(key [32]byte) decisions {
	others := slices.DeleteFunc(slices.Concat(k.distrusted, k.former, []formerKey{{key: k.Key}}), hasKey(key))
	return decisions{minuteAfter(time.Now()), withoutConsent(lastOf(others, distrustedMax))}
}

func withoutConsent(keys []formerKey) (without []formerKey) {
	for _, f := range keys {
		without = append(without, formerKey{key: f.key})
	}
	return without
}

// AllowEarlier records the consent to open the messages that a key has stored before a time, and returns that time in
// whole minutes. A zero time stands for when a person accepted another key in its place, or else for now.
func (p *Store) AllowEarlier(name string, key [32]byte, before time.Time) (until time.Time, err error) {
	if err := envelope.CheckIdentity(name, key); err != nil {
		return until, errs.New(errs.CodeBadRequest, err, "")
	}
	if !before.IsZero() && (before.After(time.Now()) || before.Year() < 2000) {
		return until, errs.New(errs.CodeBadRequest, nil, "the time must lie between the year 2000 and now")
	}
	err = p.editName(name, func(all *pinned) error {
		k, found := all.effectivePin(name)
		if !found {
			return ErrNotPinned
		}
		switch _, distrusted := k.consentFor(key); {
		case !before.IsZero():
			until = before.Truncate(time.Minute)
		case distrusted && k.accepted != 0 && key != k.Key:
			until = timeOfMinute(k.accepted)
		default:
			until = timeOfMinute(minuteAfter(time.Now()))
		}
		consent := formerKey{key, uint32(until.Add(-org.Overlap).Unix() / 60)}
		others := slices.DeleteFunc(slices.Clone(k.distrusted), hasKey(key))
		k.distrusted = lastOf(append(others, consent), distrustedMax)
		k.former = lastOf(k.former, distrustedMax-len(k.distrusted))
		all.putName(k)
		return nil
	})
	return until, err
}

// AllowImported is [Store.AllowEarlier] for a sender of imported messages that the organisation has never signed. It
// covers what the pins alone would open now, and reports whether that is any message of the sender.
func (p *Store) AllowImported(sender Claim) (opens bool, _ error) {
	var s Standing
	var consent time.Time
	sender.Unvouched = true
	err := p.readPins(func(all *pinned) {
		s, _, _ = all.judgeClaim(&sender, true)
		k, _ := all.effectivePin(sender.Name)
		consent, _ = k.consentFor(sender.Key)
	})
	before := sender.Accept(s).Until
	if err != nil || s.Trust == "" || !before.IsZero() && consent.After(before) {
		return s.Trust != "", err
	}
	if before.After(time.Now()) {
		before = time.Time{}
	}
	_, err = p.AllowEarlier(sender.Name, sender.Key, before)
	return true, err
}

// hasKey returns a predicate that matches the former key with these bytes.
func hasKey(key [32]byte) func(formerKey) bool { return func(f formerKey) bool { return f.key == key } }

// lastOf returns the last n keys, or all if there are fewer.
func lastOf(keys []formerKey, n int) []formerKey { return keys[max(0, len(keys)-n):] }

// minuteAfter returns the next whole minute after t, in minutes since 1970.
func minuteAfter(t time.Time) uint32 { return uint32(t.Unix()/60) + 1 }

func timeOfMinute(minute uint32) time.Time { return time.Unix(int64(minute)*60, 0) }
