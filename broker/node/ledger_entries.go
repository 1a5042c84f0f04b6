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

// deeds has the latest time of each deed in a ledger. Numbers do not identify deeds: they come again after a restore.
type deeds map[storage.LedgerEntry]int64

func deedOf(e storage.LedgerEntry) storage.LedgerEntry {
	e.Number, e.TimeMillis = 0, 0
	return e
}

func (d deeds) addEntry(e storage.LedgerEntry) { d[deedOf(e)] = max(d[deedOf(e)], e.TimeMillis) }

func (d deeds) lacksEntry(e storage.LedgerEntry) bool {
	last, seen := d[deedOf(e)]
	return !seen || slices.Contains(repeatable, e.Kind) && e.TimeMillis > last
}

// laterEntries returns the entries of a ledger that the rows neither have nor omit, each once, the oldest first. It
// leaves out a value of a setting that the rows have changed since.
func laterEntries(rows storage.Reader, ledger [][]byte) (later []storage.LedgerEntry, err error) {
	omitted, err := rows.Omissions()
	if err != nil {
		return nil, err
	}
	_, nowMillis, err := rows.Applied()
	if err != nil {
		return nil, err
	}
	nowMillis = min(nowMillis, time.Now().Add(time.Minute).UnixMilli())
	known := deeds{}
	changed := map[storage.LedgerEntry]int64{} // when the rows last changed each setting, unless the clock was ahead
	err = rows.Ledger(1, func(e *storage.LedgerEntry) error {
		known.addEntry(*e)
		if setting, sets := settingOf(e); sets && e.TimeMillis <= nowMillis {
			changed[setting] = e.TimeMillis
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, row := range ledger {
		if omitted[storage.LedgerIDOf(row)] {
			continue
		}
		var e storage.LedgerEntry
		if err := e.Decode(row); err != nil {
			return nil, fmt.Errorf("the ledger contains an entry that requires a newer version of SealMQ: %w", err)
		}
		if setting, _ := settingOf(&e); known.lacksEntry(e) && e.TimeMillis >= changed[setting] {
			known.addEntry(e)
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
