package restore

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// A restore and a recovery both repeat the entries that the ledger at the destination has beyond their rows.

// repeatableKinds are the kinds of ledger entries whose actions can be undone, and then done again in the same words.
var repeatableKinds = []storage.LedgerKind{storage.LedgerBlock, storage.LedgerAddresses, storage.LedgerRecording}

// ledgerActions records which actions a ledger contains. Entry numbers do not identify actions, because they repeat
// after a restore.
type ledgerActions struct {
	latestMillis map[storage.LedgerEntry]int64               // the time of each action
	inRows       map[storage.LedgerEntry]storage.LedgerEntry // the rows' last entry about each setting or block
	nowMillis    int64                                       // A later entry comes from a clock that was ahead.
}

// newLedgerActions returns an empty set for rows whose replicated time is rowsMillis.
func newLedgerActions(rowsMillis int64) ledgerActions {
	return ledgerActions{
		latestMillis: map[storage.LedgerEntry]int64{}, inRows: map[storage.LedgerEntry]storage.LedgerEntry{},
		nowMillis: min(rowsMillis, time.Now().Add(time.Minute).UnixMilli()),
	}
}

// actionOf returns a ledger entry without its number and time, so that repetitions of one action compare as equal.
func actionOf(e storage.LedgerEntry) storage.LedgerEntry {
	e.Number, e.TimeMillis = 0, 0
	return e
}

// addEntry records an entry's action with its latest time.
func (a ledgerActions) addEntry(e storage.LedgerEntry) {
	a.latestMillis[actionOf(e)] = max(a.latestMillis[actionOf(e)], e.TimeMillis)
}

// addRow records an entry that the rows have already applied. If the entry concerns a setting or a block, it also
// becomes the latest state of that subject.
func (a ledgerActions) addRow(e storage.LedgerEntry) {
	a.addEntry(e)
	if setting, _ := settingOf(&e); slices.Contains(repeatableKinds, e.Kind) && e.TimeMillis <= a.nowMillis {
		a.inRows[setting] = e
	}
}

// lacksEntry reports whether an entry is new. It is not if an operator has since set the same setting or block, as
// happens after a recovery has lost the entry.
func (a ledgerActions) lacksEntry(e storage.LedgerEntry) bool {
	setting, _ := settingOf(&e)
	if since := a.inRows[setting]; since.TimeMillis > e.TimeMillis && since.BeforeMillis >= e.BeforeMillis {
		return false
	}
	last, seen := a.latestMillis[actionOf(e)]
	return !seen || slices.Contains(repeatableKinds, e.Kind) && e.TimeMillis > last
}

// laterEntries returns the entries of a ledger that the rows neither have nor omit, each once, the oldest first.
func laterEntries(rows storage.Reader, ledger [][]byte) (later []storage.LedgerEntry, err error) {
	omitted, err := rows.Omissions()
	if err != nil {
		return nil, err
	}
	_, nowMillis, err := rows.Applied()
	if err != nil {
		return nil, err
	}
	known := newLedgerActions(nowMillis)
	err = rows.Ledger(1, func(e *storage.LedgerEntry) error {
		known.addRow(*e)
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
		if known.lacksEntry(e) {
			known.addEntry(e)
			later = append(later, e)
		}
	}
	slices.SortStableFunc(later, func(a, b storage.LedgerEntry) int { return cmp.Compare(a.TimeMillis, b.TimeMillis) })
	return later, nil
}

// settingOf returns a key that all ledger entries about the same setting or block share. sets reports whether the entry
// replaces a former value.
func settingOf(e *storage.LedgerEntry) (setting storage.LedgerEntry, sets bool) {
	setting = storage.LedgerEntry{Kind: e.Kind, Subject: e.Subject, Recording: e.Recording}
	setting.Recording.On = false
	return setting, e.Kind == storage.LedgerAddresses || e.Kind == storage.LedgerRecording
}

// Command is any command of a state machine.
type Command = interface{ Append([]byte) []byte }

// repeatCommand returns the command that repeats an entry other than an erasure.
func repeatCommand(e *storage.LedgerEntry, present *machine.Grants) Command {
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
	case storage.LedgerRevocation:
		return &machine.KeyRevoke{Principal: e.Principal, Revocation: e.Revocation, Successor: []byte(e.Successor)}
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
