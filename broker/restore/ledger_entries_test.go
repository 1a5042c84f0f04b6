package restore

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage"
)

// controlRows returns the rows of a control group that has applied a ledger's entries by the time nowMillis.
func controlRows(t *testing.T, nowMillis int64, entries []storage.LedgerEntry, omitted ...storage.LedgerEntry,
) storage.Reader {
	t.Helper()
	o := datadir.Config{DataDir: filepath.Join(t.TempDir(), "data"), RootKey: filepath.Join(t.TempDir(), "key")}
	o.Node, o.Members, o.Groups, o.JournalSegmentBytes = "n1", []membership.Member{{Node: "n1"}}, 1, 64<<10
	must(t, errors.Join(atrest.NewKeyFile(o.RootKey), datadir.Format(&o, o.Node)))
	d, err := datadir.Open(&o)
	must(t, err)
	t.Cleanup(d.Close)
	stores, err := storage.Open(d.StoreOptions(nil))
	must(t, err)
	t.Cleanup(func() { must(t, stores.Close()) })
	control, err := machine.OpenControl(stores)
	must(t, err)
	tick := new(machine.Tick).Append(machine.AppendEntryHeader(nil, nowMillis, 0))
	_, err = control.Apply([]machine.Entry{{Index: 1, Term: 1, Data: tick}}, nil, false)
	must(t, err)
	must(t, stores.PlantRows(controlGroup, func(b *storage.Batch) {
		for i, e := range entries {
			e.Number = uint64(i + 1)
			b.PutLedgerEntry(&e)
		}
		for _, e := range omitted {
			b.PutOmission(storage.LedgerIDOf(e.Append(nil)))
		}
	}))
	return stores.Reader(controlGroup)
}

// must ends the test if there is an error.
func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestWhichLedgerEntriesAreRepeated(t *testing.T) {
	type entries = []storage.LedgerEntry
	erase := func(at int64, mailbox byte) storage.LedgerEntry {
		return storage.LedgerEntry{Kind: storage.LedgerErasure, TimeMillis: at, Group: 1, Mailbox: [16]byte{mailbox}}
	}
	record := func(at int64, on bool) storage.LedgerEntry {
		return storage.LedgerEntry{Kind: storage.LedgerRecording, TimeMillis: at, Recording: storage.Recording{On: on}}
	}
	for name, test := range map[string]struct {
		rows, omitted, destination entries
		want                       []int64 // the times of the entries
	}{
		"new entries, the oldest first":    {destination: entries{erase(20, 1), erase(10, 2)}, want: []int64{10, 20}},
		"an erasure that the rows have":    {rows: entries{erase(10, 1)}, destination: entries{erase(20, 1)}},
		"a repeated erasure":               {destination: entries{erase(10, 1), erase(20, 1)}, want: []int64{10}},
		"an omitted erasure":               {omitted: entries{erase(10, 1)}, destination: entries{erase(10, 1)}},
		"a setting that was changed since": {rows: entries{record(20, false)}, destination: entries{record(10, true)}},
		"a setting that was made again": {
			rows: entries{record(10, true), record(20, false)}, destination: entries{record(30, true)},
			want: []int64{30},
		},
		"only the last value of a setting": {
			destination: entries{record(10, true), record(20, false)}, want: []int64{20},
		},
	} {
		var ledger [][]byte
		for _, e := range test.destination {
			ledger = append(ledger, e.Append(nil))
		}
		missed, err := MissedEntries(controlRows(t, 100, test.rows, test.omitted...), ledger)
		var got []int64
		for _, e := range missed {
			got = append(got, e.TimeMillis)
		}
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v: %v", name, got, test.want, err)
		}
	}
}

// A restore that skipped an entry of a later version could bring back what that entry has removed.
func TestAnUnknownLedgerEntryIsRefused(t *testing.T) {
	if _, err := laterEntries(controlRows(t, 100, nil), [][]byte{{0xff, 0xff}}); err == nil {
		t.Error("the entry is skipped")
	}
}
