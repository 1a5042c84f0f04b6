package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// A restore and a recovery both repeat the entries that the ledger at the destination has beyond their rows.

// repeatable are the kinds of ledger entries whose deeds can be undone, and then done again in the same words.
var repeatable = []storage.LedgerKind{storage.LedgerBlock, storage.LedgerAddresses, storage.LedgerRecording}

// laterEntries returns the entries of a ledger that the rows do not have, each once, the oldest first. Numbers do not
// tell: they come again after a restore. It leaves out a value of a setting that the rows have changed since.
func laterEntries(rows storage.Reader, ledger [][]byte) (later []storage.LedgerEntry, err error) {
	known := map[storage.LedgerEntry]int64{} // the latest time of each deed
	note := func(e storage.LedgerEntry) (fresh bool) {
		at := e.TimeMillis
		e.Number, e.TimeMillis = 0, 0
		last, seen := known[e]
		known[e] = max(last, at)
		return !seen || slices.Contains(repeatable, e.Kind) && at > last
	}
	_, nowMillis, err := rows.Applied()
	if err != nil {
		return nil, err
	}
	nowMillis = min(nowMillis, time.Now().Add(time.Minute).UnixMilli())
	changed := map[storage.LedgerEntry]int64{} // when the rows last changed each setting, unless the clock was ahead
	err = rows.Ledger(1, func(e *storage.LedgerEntry) error {
		note(*e)
		if setting, sets := settingOf(e); sets && e.TimeMillis <= nowMillis {
			changed[setting] = e.TimeMillis
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, row := range ledger {
		var e storage.LedgerEntry
		if err := e.Decode(row); err != nil {
			return nil, fmt.Errorf("the ledger contains an entry that requires a newer version of SealMQ: %w", err)
		}
		if setting, _ := settingOf(&e); note(e) && e.TimeMillis >= changed[setting] {
			later = append(later, e)
		}
	}
	slices.SortStableFunc(later, func(a, b storage.LedgerEntry) int { return cmp.Compare(a.TimeMillis, b.TimeMillis) })
	return later, nil
}

// settingOf returns what all entries about the same setting have in common, if the entry replaces a setting's value.
func settingOf(e *storage.LedgerEntry) (setting storage.LedgerEntry, sets bool) {
	setting = storage.LedgerEntry{Kind: e.Kind, Subject: e.Subject, Recording: e.Recording}
	setting.Recording.On = false
	return setting, e.Kind == storage.LedgerAddresses || e.Kind == storage.LedgerRecording
}

// appender is any command of a state machine.
type appender = interface{ Append([]byte) []byte }

// repeatEntry returns the command that repeats an entry other than an erasure.
func repeatEntry(e *storage.LedgerEntry, present *machine.Grants) appender {
	switch e.Kind {
	case storage.LedgerGrant:
		return &machine.GrantRemove{Principal: e.Principal, ID: e.Grant}
	case storage.LedgerBlock:
		return &machine.Block{Principal: e.Principal, Subject: e.Subject, BeforeMillis: e.BeforeMillis}
	case storage.LedgerAddresses:
		return &machine.AddressPut{
			Principal: e.Principal, Subject: e.Subject, Former: present.Addresses().Ranges(e.Subject),
			Ranges: e.IPRanges(),
		}
	case storage.LedgerWithdrawal:
		return &machine.TitleWithdraw{Principal: e.Principal, Subject: e.Subject, Withdrawal: e.Withdrawal}
	case storage.LedgerRecording:
		return repeatRecording(e)
	case storage.LedgerPerson:
		return &machine.PersonPut{
			Principal: e.Principal, Action: machine.PersonRevoke, Name: e.Subject, ID: e.Person, Version: e.Version,
			Role: machine.Role(e.Role),
		}
	}
	panic(fmt.Sprintf("no command repeats a ledger entry of kind %d", e.Kind))
}
