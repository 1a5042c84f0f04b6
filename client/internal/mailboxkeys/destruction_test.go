package mailboxkeys

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
)

// If the keyring does not say whether a key was published, the record does. Only a key under whose number the record
// has another one is certainly unused.
func TestOnlyUnneededKeysAreDestroyed(t *testing.T) {
	now := time.Now()
	made := func(number uint32, from time.Time) keystore.Key {
		key, err := envelope.GenerateEpochKey(number, from, from.Add(EpochLength))
		if err != nil {
			t.Fatal(err)
		}
		return keystore.Key{EpochKey: key}
	}
	replaced := func(key keystore.Key, ago time.Duration) keystore.Key {
		key.Published, key.Replaced = 1, now.Add(-ago)
		return key
	}
	first, fourth := made(1, now.Add(-2*EpochLength)), made(4, now.Add(2*EpochLength))
	second, third := made(2, now.Add(-EpochLength/2)), made(3, now.Add(EpochLength/2))
	known := &View{Version: 5, TTL: day, Clocks: clocksAt(now), Record: &envelope.KeyRecord{
		NotAfter: now.Add(RecordLength), Epochs: []envelope.EpochPublic{second.Public(), third.Public()},
	}}
	tests := []struct {
		name      string
		key       keystore.Key
		drained   []uint32
		gone      bool
		published uint64
		replaced  bool
	}{
		{"in the record, not noted", second, nil, false, 5, false},
		{"before the record, not noted", first, nil, false, 5, true},
		{"after the record", fourth, nil, false, 0, false},
		{"another of the record's number", made(2, now), nil, true, 0, false},
		{"replaced", replaced(first, day), nil, false, 1, true},
		{"replaced and drained", replaced(first, 2*day), []uint32{1}, true, 0, false},
		{"kept for dead messages", replaced(first, 17*day), nil, false, 1, true},
		{"overdue", replaced(first, 18*day), nil, true, 0, false},
		{"overdue by its date, in the record", replaced(second, 18*day), nil, false, 1, true},
	}
	for _, tt := range tests {
		k := &keystore.Ring{Keys: []keystore.Key{tt.key}}
		next := planTidyRing(k, known, tt.drained)
		if k.Keys[0] != tt.key {
			t.Errorf("%s: the keyring that others see was changed", tt.name)
		}
		if next == nil {
			next = k
		}
		if gone := len(next.Keys) == 0; gone != tt.gone {
			t.Errorf("%s: destroyed: %v", tt.name, gone)
		} else if !gone && (next.Keys[0].Published != tt.published || next.Keys[0].Replaced.IsZero() == tt.replaced) {
			t.Errorf("%s: published in %d, replaced at %v", tt.name, next.Keys[0].Published, next.Keys[0].Replaced)
		}
		if again := planTidyRing(next, known, tt.drained); again != nil {
			t.Errorf("%s: a second look changes something: %+v", tt.name, again.Keys)
		}
	}
}

// A key is kept for messages of a long life, also after the mailbox was set to a shorter one; but not for ever.
func TestKeysOutliveALife(t *testing.T) {
	now := time.Now()
	key, err := envelope.GenerateEpochKey(1, now.Add(-100*day), now.Add(-93*day))
	if err != nil {
		t.Fatal(err)
	}
	next, err := envelope.GenerateEpochKey(2, now.Add(-day), now.Add(day))
	if err != nil {
		t.Fatal(err)
	}
	known := &View{Version: 5, TTL: 200 * day, Record: &envelope.KeyRecord{
		NotAfter: now.Add(RecordLength), Epochs: []envelope.EpochPublic{next.Public()},
	}}
	k := &keystore.Ring{Name: "box", Keys: []keystore.Key{{EpochKey: key, Published: 1, Replaced: now.Add(-50 * day)}}}
	look := func(ttl, later time.Duration) {
		t.Helper()
		known.TTL, known.Clocks = ttl, clocksAt(now.Add(later))
		if tidy := planTidyRing(k, known, nil); tidy != nil {
			if k, err = keystore.ParseRing(tidy.Marshal()); err != nil {
				t.Fatal(err)
			}
		}
	}
	look(200*day, 0)
	look(14*day, day)
	look(14*day, 160*day)
	if len(k.Keys) != 1 || k.Life != 200*day {
		t.Fatalf("%d keys are left, and a life of %v", len(k.Keys), k.Life)
	}
	look(14*day, 170*day)
	look(14*day, 220*day)
	if len(k.Keys) != 0 || k.Life != 0 || k.Marshal()[0] != 1 {
		t.Errorf("%d keys are left, and a life of %v", len(k.Keys), k.Life)
	}
}
