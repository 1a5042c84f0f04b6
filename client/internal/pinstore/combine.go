package pinstore

import (
	"cmp"
	"slices"
)

// This file has the rule that combines the pin in a credentials file with the pin that a host has for the same name.
// The Node.js client follows it too, and testdata/combine.json has the vectors for both.

// noKey is the key of a name that was blocked before it had a pin. Older programs require a key there, and nobody can
// sign with this one.
var noKey = [32]byte([]byte("sealmq: blocked without any key."))

// combinePins returns the pin that counts. A block in either place holds, and conflicting decisions block the name.
func combinePins(file, host knownName) knownName {
	k, other := host, file
	fromFile, conflict := chooseKey(file, host)
	if fromFile {
		k, other = file, host
	}
	k.former = combineFormer(k, other)
	if k.Key == other.Key && other.FirstSeen.After(k.FirstSeen) {
		k.FirstSeen = other.FirstSeen
	}
	switch {
	case k.isAdded() && other.isAdded():
		conflict = conflict || k.Principal != "" && other.Principal != "" && k.Principal != other.Principal
		k.Principal = cmp.Or(file.Principal, host.Principal)
	case other.isAdded():
		k.Principal = other.Principal
	}
	k.marks |= other.marks & (markAdded | markOlder)
	k.Blocked, k.conflict = file.Blocked || host.Blocked || conflict, conflict
	k.forked = host.forked && !file.Blocked && !conflict
	k.decisions = decisions{max(file.accepted, host.accepted), combineDistrusted(file, host)}
	if conflict {
		k.distrusted = withoutConsent(k.distrusted)
	}
	return k.withOffersOf(other)
}

// chooseKey says whose key counts, and whether people have decided for different keys.
func chooseKey(file, host knownName) (fromFile, conflict bool) {
	switch {
	case file.Key == host.Key, file.Key == noKey:
		return false, false
	case host.Key == noKey:
		return true, false
	case file.overrules(host) != host.overrules(file):
		return file.overrules(host), false
	case host.succeeds(file):
		return false, false
	case file.succeeds(host):
		return true, false
	}
	return file.isManual(), file.isManual() && host.isManual()
}

func (k knownName) isAdded() bool { return k.marks&markAdded != 0 }

// isManual reports whether a person has added or accepted the pin.
func (k knownName) isManual() bool { return k.isAdded() || k.accepted != 0 }

// overrules reports whether a person has accepted k in the place of the other pin's key, after that pin was made.
func (k knownName) overrules(other knownName) bool {
	return slices.ContainsFunc(k.distrusted, hasKey(other.Key)) && other.FirstSeen.Before(timeOfMinute(k.accepted))
}

// succeeds reports whether k has moved on from the other pin's key, in a way that the other pin allows.
func (k knownName) succeeds(other knownName) bool {
	return slices.ContainsFunc(k.former, hasKey(other.Key)) &&
		(!other.isAdded() || k.marks&(markAdded|markFollowed) != 0)
}

// combineFormer returns the former keys that count if the key of k does.
func combineFormer(k, other knownName) []formerKey {
	former := k.formerDespite(other)
	if k.Key != other.Key {
		return former
	}
	if others := other.formerDespite(k); len(others) > len(former) {
		return others
	}
	return former
}

// formerDespite returns the former keys of k, without those in which a later acceptance has ended the trust.
func (k knownName) formerDespite(other knownName) (former []formerKey) {
	trusted := other.accepted <= k.accepted
	for _, f := range k.former {
		trusted = trusted || f.key == other.Key
		if trusted || slices.ContainsFunc(other.former, hasKey(f.key)) {
			former = append(former, f)
		}
	}
	return former
}

// combineDistrusted returns the distrusted keys of both pins. The earlier of two consents counts. A single one does not
// count against the other place's block or later acceptance.
func combineDistrusted(file, host knownName) (both []formerKey) {
	for _, pair := range [][2]knownName{{file, host}, {host, file}} {
		k, other := pair[0], pair[1]
		for _, d := range k.distrusted {
			if i := slices.IndexFunc(other.distrusted, hasKey(d.key)); i >= 0 && other.distrusted[i].minute != 0 {
				d.minute = min(d.minute, other.distrusted[i].minute)
			} else if other.Blocked || other.accepted > k.accepted {
				d.minute = 0
			}
			if i := slices.IndexFunc(both, hasKey(d.key)); i >= 0 {
				both[i].minute = max(both[i].minute, d.minute)
			} else {
				both = append(both, d)
			}
		}
	}
	return both
}

// withOffersOf returns k with those keys of another pin that a person can still accept.
func (k knownName) withOffersOf(other knownName) knownName {
	for _, key := range append(slices.Clone(other.offers), other.Key) {
		if key != k.Key && key != noKey && !slices.ContainsFunc(slices.Concat(k.former, k.distrusted), hasKey(key)) {
			k.offers = withOffer(k.offers, key)
			if !k.Changed() {
				k.Offered, k.OfferedAt = key, cmp.Or(other.OfferedAt, other.FirstSeen)
			}
		}
	}
	return k
}

// storeLearned stores on the host what a rule has changed in a pin. It leaves out the decisions of the credentials, so
// that the next file can take them back.
func (all *pinned) storeLearned(next knownName) {
	if _, carried := all.file.ownPin(next.Name); !carried {
		all.putName(next)
		return
	}
	before, _ := all.effectivePin(next.Name)
	host, found := all.ownPin(next.Name)
	k := host
	if !found || next.Key != before.Key {
		k = next
		k.decisions = host.decisions
		k.marks = next.marks&^markAdded | host.marks&markAdded
		if next.isAdded() {
			k.marks |= markFollowed
		}
	} else if next.Changed() && next.Offered != k.Key {
		k = k.withRefusedKey(next.Offered)
	}
	if next.accepted != before.accepted {
		k.accepted = next.accepted
	}
	k.Blocked = next.Blocked && (host.Blocked || !before.Blocked)
	k.forked = next.forked
	all.putName(k)
}
