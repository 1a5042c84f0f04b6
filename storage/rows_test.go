package storage

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/sealmq/sealmq/internal/codec"
)

func fill(b []byte, from byte) {
	for i := range b {
		b[i] = from + byte(i)
	}
}

func id8(from byte) (id [8]byte)   { fill(id[:], from); return id }
func id16(from byte) (id [16]byte) { fill(id[:], from); return id }
func id32(from byte) (id [32]byte) { fill(id[:], from); return id }

// record has the methods that the type of every row has.
type record interface {
	append(dst []byte) []byte
	decode(row []byte) error
}

// appliedRow, configRow and numberRow are types for rows that have none.
type appliedRow struct {
	Applied
	TimeMillis int64
}

func (a *appliedRow) append(dst []byte) []byte { return appendApplied(dst, a.Applied, a.TimeMillis) }

func (a *appliedRow) decode(row []byte) (err error) {
	a.TimeMillis, err = decodeApplied(row, &a.Applied)
	return err
}

type configRow struct{ Applied }

func (c *configRow) append(dst []byte) []byte { return appendConfig(dst, c.Applied) }
func (c *configRow) decode(row []byte) error  { return decodeConfig(row, &c.Applied) }

type numberRow struct{ number uint64 }

func (n *numberRow) append(dst []byte) []byte { return appendNumber(dst, n.number) }

func (n *numberRow) decode(row []byte) (err error) {
	n.number, err = decodeNumber(row)
	return err
}

// keyedBundles is the row of a partition of keyed ids.
type keyedBundles struct{ bundles [][]KeyedRow }

func (p *keyedBundles) append(dst []byte) []byte {
	for _, rows := range p.bundles {
		order := make([]uint32, len(rows))
		for i := range order {
			order[i] = uint32(i)
		}
		dst = appendKeyedBundle(dst, rows, order)
	}
	return dst
}

func (p *keyedBundles) decode(row []byte) error {
	p.bundles = nil
	ids := keyedReader{Reader: codec.NewReader(row)}
	var one KeyedRow
	for first := true; ids.next(&one); first = ids.left == 0 {
		if first {
			p.bundles = append(p.bundles, nil)
		}
		last := &p.bundles[len(p.bundles)-1]
		*last = append(*last, one)
	}
	return eachKeyed(keyedKey(nil, 1, 0, 0, 0), row, func(*KeyedRow) error { return nil })
}

var (
	_ record = (*keyedBundles)(nil)
	_ record = (*Mailbox)(nil)
	_ record = (*MailboxState)(nil)
	_ record = (*GroupState)(nil)
	_ record = (*addressRow)(nil)
	_ record = (*body)(nil)
	_ record = (*relocated)(nil)
	_ record = (*Expiry)(nil)
	_ record = (*Page)(nil)
	_ record = (*Producer)(nil)
	_ record = (*Session)(nil)
	_ record = (*LiveSessions)(nil)
	_ record = (*Grant)(nil)
	_ record = (*Block)(nil)
	_ record = (*AddressRule)(nil)
	_ record = (*Quota)(nil)
	_ record = (*Person)(nil)
	_ record = (*Issuer)(nil)
	_ record = (*Certificate)(nil)
	_ record = (*Keyring)(nil)
)

func sampleAddresses() []Address {
	const index, stored = 1 << 40, 1_800_000_000_000
	return []Address{
		{index, 7, stored, 100, 1200, 3, 30_000_000, id16(1), Extent{}, false},
		{index, 7, stored, 1350, 900, 3, 30_000_000, id16(2), Extent{}, false},
		{index, 7, stored, 2260, 1, 4, 30_000_001, id16(3), Extent{}, false},
		{index + 1, 7, stored, 30, 1200, 4, 30_000_001, id16(4), Extent{}, false},
		{index + 300, 9, stored + 5_000, 64, 1201, 3, 30_000_002, id16(5), Extent{}, false},
	}
}

func samplePage() Page {
	return Page{
		Leases: []PageLease{
			{ID: id8(1), Principal: id16(2), Receiver: id16(3), Attempt: id16(4), DeadlineMillis: 1_800_000_030_000},
			{ID: id8(1), Principal: id16(2), Receiver: id16(3), DeadlineMillis: 1_800_000_060_000},
			{ID: id8(5), Principal: id16(6), Receiver: id16(3), DeadlineMillis: 1_800_000_030_000},
		},
		Acked: [][8]byte{id8(7), id8(8)},
		Spans: []Span{
			{First: 0, Last: 9, State: SpanDone, Ref: NoRef},
			{First: 10, Last: 20, State: SpanDone, Ref: 0},
			{First: 21, Last: 21, State: SpanDone, Ref: 1},
			{First: 22, Last: 30, State: SpanLeased, Ref: 0, Attempts: 1},
			{First: 31, Last: 40, State: SpanLeased, Ref: 1, Attempts: 2, Failures: 1},
			{First: 50, Last: 50, State: SpanReturned, Attempts: 0},
			{First: 60, Last: 70, State: SpanDelayed, Attempts: 3, Failures: 2, Due: 1_800_000_040_000},
			{First: 80, Last: 80, State: SpanDead, Reason: DeadBadSeal, Attempts: 1},
			{First: 255, Last: 255, State: SpanLeased, Ref: 2, Attempts: 300, Failures: 19},
		},
	}
}

func sampleProducer() Producer {
	return Producer{Floor: 1000, Runs: []ProducerRun{{1000, 64, 5}, {1064, 1, 70}, {2000, 3, 300}}}
}

func sampleParked(s Span) *Parked {
	s.First, s.Last = 44, 44
	a := &Parked{Address: sampleAddresses()[0], Page: Page{Spans: []Span{s}}}
	if s.State == SpanLeased {
		a.Page.Leases = samplePage().Leases[:1]
	}
	return a
}

// samples has a row of every table.
func samples() map[string]record {
	ranges := []netip.Prefix{netip.MustParsePrefix("10.2.0.0/16"), netip.MustParsePrefix("2001:db8::/32")}
	addresses, page, producer := addressRow(sampleAddresses()), samplePage(), sampleProducer()
	state := NewMailboxState()
	return map[string]record{
		"applied": &appliedRow{Applied{Index: 300, Term: 2}, 1_800_000_000_000},
		"config":  &configRow{Applied{ConfigIndex: 299, Config: []byte("members")}},
		"group": &GroupState{
			NextMailbox: 9, DedupWindow: 1, SessionDay: 2, ExpiryBucket: 3, ExpiryMailbox: 4, Bytes: 5,
		},
		"group with ended messages": &GroupState{NextMailbox: 9, Ended: Ended{Expired: 6, Dropped: 7}},
		"number":                    &numberRow{300},
		"mailbox": &Mailbox{
			ID: id16(1), Name: "team.box", Owner: "ada", CreatedMillis: 1_800_000_000_000, KeyVersion: 2,
			KeyHash: id32(2), Identity: id32(3),
		},
		"mailbox without keys": &Mailbox{ID: id16(1), Name: "team.box", Owner: "ada", CreatedMillis: 1_800_000_000_000},
		"mailbox that was imported": &Mailbox{
			ID: id16(1), Name: "team.box", Owner: "ada", Imported: Imported{id16(2), 300, 7},
		},
		"mailbox with a new identity key": &Mailbox{
			ID: id16(1), Name: "team.box", Owner: "ada", Imported: Imported{id16(2), 300, 7},
			IdentityMillis: 1_800_000_000_000, Lineage: []byte("lineage"),
		},
		"mailbox with settings": &Mailbox{
			ID: id16(1), Name: "team.box", Owner: "ada", CreatedMillis: 1_800_000_000_000,
			Settings: []Setting{{1, 3_600_000}, {4, 1000}, {200, 1<<64 - 1}},
		},
		"mailbox with signed life": &Mailbox{
			ID: id16(1), Name: "team.box", Owner: "ada", CreatedMillis: 1_800_000_000_000,
			Settings: []Setting{{1, 3_600_000_000}}, SignedTTL: []byte("signed"),
		},
		"mailbox with consent": &Mailbox{
			ID: id16(1), Name: "team.box", Owner: "ada", CreatedMillis: 1_800_000_000_000,
			Settings: []Setting{{23, 1}}, ReceiptConsent: []byte("consent"), Lineage: []byte("lineage"),
		},
		"mailbox with an expiry": &Mailbox{ID: id16(1), Name: "team.box", Owner: "ada", KeysUntil: 30_000_000},
		"mailbox with an extension": &Mailbox{
			ID: id16(1), Name: "team.box", Owner: "ada", Settings: []Setting{{23, 1}, {25, 1}},
			ReceiptConsent: []byte("consent"), KeysUntil: 30_000_000, Extension: []byte("extension"),
		},
		"group with shared bodies": &GroupState{NextMailbox: 9, Bytes: 5000, Shared: 4000},
		"mailbox state with shared bodies": &MailboxState{
			Base: 1, Head: 1, Next: 3, Bytes: 4300, Shared: 4000, Inline: []Address{
				{Index: 7, Term: 2, Offset: 4500, Length: 4150, Digest: id16(1), Shared: Extent{20, 4000}},
				{Index: 7, Term: 2, Offset: 4700, Length: 150, Digest: id16(2)},
			},
		},
		"mailbox state with pieces": &MailboxState{
			Base: 3, Head: 3, Next: 3, Bytes: 900, Parked: ParkedCounts{Pieces: 2, UploadBytes: 900},
		},
		"mailbox state with priorities": &MailboxState{
			Base: 9, Head: 9, Next: 9, Bytes: 900, Parked: ParkedCounts{Ready: 7},
			Epochs:   []EpochState{{3, 7, 7, 7, 9}},
			Features: FeatureCounts{Low: 1, High: 2, Urgent: 3}, Passed: PassedOver{High: 4, Normal: 5, Low: 6},
		},
		"parked message with a priority": &Parked{
			Address: sampleAddresses()[0], Rules: Rules{Priority: PriorityHigh},
			Page: Page{Spans: []Span{{First: 44, Last: 44, State: SpanReturned}}},
		},
		"new mailbox state": &state,
		"mailbox state with ended messages": &MailboxState{
			Base: 60, Head: 62, Next: 67, Bytes: 5000, Ended: Ended{Expired: 300, Dropped: 1},
		},
		"mailbox state with messages aside": &MailboxState{
			Base: 60, Head: 67, Next: 67, Leased: 2, Delayed: 1, Dead: 300, Bytes: 5000,
			Parked: ParkedCounts{Ready: 5, Leased: 2, Delayed: 1, Dead: 300}, Epochs: []EpochState{{3, 308, 5, 5, 67}},
		},
		"ready message aside": sampleParked(Span{State: SpanReturned}),
		"leased message aside": sampleParked(Span{
			State: SpanLeased, Attempts: 1, Failures: 2, FirstFailed: 1_800_000_000, LastFailed: 1_800_000_300,
		}),
		"page with workers": &Page{
			Leases: []PageLease{{ID: id8(1), Principal: id16(2), DeadlineMillis: 1_800_000_030_000, Workers: 8}},
			Spans:  []Span{{First: 1, Last: 2, State: SpanLeased, Attempts: 1}},
		},
		"delayed message aside": &Parked{
			Address: sampleAddresses()[0], ID: id16(9),
			Page: Page{Spans: []Span{{First: 44, Last: 44, State: SpanDelayed, Due: 1_800_000_000_000}}},
		},
		"handed back message aside": &Parked{
			Address: Address{Index: 1, Term: 1, Length: 100, SenderTTL: true}, Wait: Wait{1_700_000_000_000, true},
			Page: Page{Spans: []Span{{First: 44, Last: 44, State: SpanDelayed, Attempts: 1, Due: 1_800_000_000_000}}},
		},
		"ordering key": &OrderKey{First: 300, Count: 2},
		"message behind its key": &Parked{
			Address: Address{Index: 1, Term: 1, Length: 100}, Rules: Rules{Ordered: true, Key: id8(1)},
			Page: Page{Spans: []Span{{First: 44, Last: 44, State: SpanBehind}}},
		},
		"dead letter holding its key": &Parked{
			Address: Address{Index: 1, Term: 1, Length: 100}, Rules: Rules{Ordered: true, Key: id8(1)},
			Page: Page{Spans: []Span{{First: 44, Last: 44, State: SpanDead, Reason: DeadVerdict, Attempts: 1}}},
			Turn: DeadHolding,
		},
		"piece": &Parked{
			Address: sampleAddresses()[0], ID: id16(9), Link: Link{40, 3, 3 << 20, id16(7)},
			Page: Page{Spans: []Span{{First: 44, Last: 44, State: SpanPiece}}},
		},
		"dead message aside": sampleParked(Span{State: SpanDead, Reason: DeadBadSeal, Attempts: 1,
			FirstFailed: 1_800_000_000, LastFailed: 1_800_000_000}),
		"mailbox state": &MailboxState{
			Base: 60, Head: 62, Next: 67, Leased: 1, Delayed: 2, Dead: 3, Returned: 4, Bytes: 5000,
			Bucket: 3_000_000, BucketFirst: 60, BucketLast: 66,
			Epochs:    []EpochState{{3, 4, 2, 0, 64}, {9, 1, 0, 0, 66}},
			Producers: []InlineProducer{{id16(1), id8(2), 3_000_000, producer}},
			Inline:    sampleAddresses(),
			Page:      page,
		},
		"addresses": &addresses,
		"page":      &page,
		"expiry":    &Expiry{1, 0},
		"body":      &body{7, []byte("body record")},
		"settlement": &relocated{
			{300, 1 << 40, Address{Index: 1 << 40, Offset: 30, Length: 1200}},
			{1, 1, Address{Index: 1 << 40, Offset: 1230, Length: 70}},
			{300, 1<<40 + 1, Address{Index: 1<<40 + 200, Offset: 30, Length: 1}},
		},
		"producer": &producer,
		"keyed ids": &keyedBundles{bundles: [][]KeyedRow{
			{
				{KeyedID{0, 0, 300, id16(1), id16(2)}, Keyed{1 << 40, id16(3)}},
				{KeyedID{0, 0, 1, id16(1), id16(5)}, Keyed{1, id16(6)}},
				{KeyedID{0, 0, 1, id16(4), id16(5)}, Keyed{2, id16(6)}},
			},
		}},
		"kept id":           &Keyed{1 << 40, id16(3)},
		"session":           &Session{id16(1), 30_000_000, []byte("sealed header")},
		"live sessions":     &LiveSessions{[]uint32{30_000_000, 30_000_060}},
		"grant with limits": &Grant{Subject: "a", Resource: "b", Actions: 1, Limits: GrantLimits{Bytes: Rate{9, 60}}},
		"grant": &Grant{
			Subject: "svc.*", Resource: "team.>", Grantor: "operator/root", Actions: 5,
			CreatedMillis: 1_800_000_000_000,
		},
		"restored": &Restored{true, 300},
		"layout": &layoutRow{Layout{300, 3, 1e9, 1 << 20, []LayoutNode{
			{Name: "n1", Peer: "a:2", Client: "a:1", Zone: "z", State: NodeMember},
			{Name: "n2", State: NodeRemoved, Destroyed: true, Floor: 8, FormerKey: [32]byte{9}},
		}, []Placement{{Voters: []string{"n1"}, Learners: []string{"n2"}, Leaving: []string{"n2"}}}, 0, ""}},
		"ledger":         &Ledger{300, [32]byte{1, 2}, 0, 0},
		"ledger divided": &Ledger{300, [32]byte{1, 2}, 4, 12},
		"ledger of more": &LedgerEntry{Number: 1, Kind: LedgerErasure, Group: 7, Mailbox: [16]byte{4}, Groups: 12},
		"ledger erasure": &LedgerEntry{Number: 1, Kind: LedgerErasure, TimeMillis: 2, Group: 3, Mailbox: [16]byte{4}},
		"ledger grant":   &LedgerEntry{Number: 1, Kind: LedgerGrant, Principal: "ada", Grant: [8]byte{4}},
		"address rule":   &AddressRule{"svc.>", ranges, "ada", 300},
		"ledger ranges": &LedgerEntry{
			Number: 1, Kind: LedgerAddresses, Subject: "eve", Ranges: string(AppendIPRanges(nil, ranges)),
		},
		"quota":  &Quota{"svc", 300},
		"issuer": &Issuer{"issuer/web", "https://a.example"},
		"person": &Person{"ann", [8]byte{1}, 2, 1, [32]byte{3}, 300, "", "ada", 4, 5, 6, []byte{7}},
		"ledger person": &LedgerEntry{
			Number: 1, Kind: LedgerPerson, Subject: "ann", Person: [8]byte{1}, Version: 300, Role: 2,
		},
		"ledger block": &LedgerEntry{Number: 1, Kind: LedgerBlock, Subject: "eve", BeforeMillis: 300},
		"keyring":      &Keyring{300, []byte("sealed keys")},
		"block":        &Block{"svc.a", 1_800_000_001_000, "operator/root", 1_800_000_000_300},
		"certificate":  &Certificate{UntilMillis: 1_800_000_001_000, DER: []byte("certificate")},
		"audit head":   &AuditHead{1, 300, [32]byte{7}, 9, []uint64{2, 200}},
		"receipt":      &Receipt{ReceiptExpired, id16(1), id16(2), 1_800_000_000_000, nil},
		"sealed receipt": &Receipt{ReceiptAcknowledged, id16(1), id16(2), 1_800_000_000_000,
			&SealedReceipt{id16(3), 30_000_000, []byte("header"), 4, 30_000_001, []byte("record")}},
		"receipt queue":   &ReceiptQueue{300, 302, 5},
		"receipts taken":  &ReceiptsTaken{[]ReceiptCursor{{1, 300}, {3, 7}}, 9},
		"receipt request": &ReceiptRequest{ReceiptTarget{3, 300, id16(1)}, id16(2), true},
		"owed receipts":   &OwedReceipts{id16(1), 300, 1_800_000_000_000, 7},
		"audit account":   &AuditAccount{1_800_000_000_000, 5, 1, 2},
		"erased name":     &ErasedName{7},
		"retained messages": &RetainedBlock{Messages: []Retained{
			{1, sampleAddresses()[0], 30_000_000, nil}, {2, sampleAddresses()[1], 30_000_000, nil},
			{63, sampleAddresses()[4], 29_999_999, &Link{40, 3, 3 << 20, id16(7)}},
		}},
		"mailbox state with retained messages": &MailboxState{
			Base: 67, Head: 67, Next: 67, Bytes: 900, Epochs: []EpochState{{3, 2, 0, 0, 67}},
			Features: FeatureCounts{Retained: RetainedCounts{2, 900, 65, 30_000_000, 64, 1_800_000_000_000, 66}},
		},
		"requeued message aside": &Parked{
			Address: sampleAddresses()[0], SealedMinutes: 29_000_000,
			Page: Page{Spans: []Span{{First: 44, Last: 44, State: SpanReturned, Attempts: 1}}},
		},
	}
}

type layoutRow struct{ Layout }

func (l *layoutRow) append(dst []byte) []byte { return l.Append(dst) }
func (l *layoutRow) decode(row []byte) error  { return l.Decode(row) }

// openRows end in a field that takes all remaining bytes, so their beginnings are valid rows, too.
var openRows = map[string]bool{"body": true, "config": true, "session": true, "live sessions": true, "keyring": true,
	"certificate": true}

// TestRowVectors compares the bytes of rows with a file. A changed line in that file means a changed format.
func TestRowVectors(t *testing.T) {
	seen := 0
	datadriven.RunTest(t, "testdata/rows.txt", func(t *testing.T, td *datadriven.TestData) string {
		if td.Cmd == "refused" {
			return refusal(t, td)
		}
		r := samples()[strings.ReplaceAll(td.Cmd, "-", " ")]
		if r == nil {
			td.Fatalf(t, "no such row")
		}
		seen++
		return hex.EncodeToString(r.append(nil)) + "\n"
	})
	if seen != len(samples()) {
		t.Errorf("%d rows of %d have a vector", seen, len(samples()))
	}
}

// refusal returns why a row of an older version is refused.
func refusal(t *testing.T, td *datadriven.TestData) string {
	var name string
	td.ScanArgs(t, "row", &name)
	row, err := hex.DecodeString(td.Input)
	if err != nil {
		td.Fatalf(t, "%v", err)
	}
	r := map[string]record{"state": new(MailboxState), "addresses": new(addressRow), "group": new(GroupState)}[name]
	return fmt.Sprintln(r.decode(row))
}

func TestRowsRoundTrip(t *testing.T) {
	for name, want := range samples() {
		row := want.append(nil)
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface().(record)
		if err := got.decode(row); err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if again := got.append(nil); string(again) != string(row) {
			t.Errorf("%s: encodes again to %x, want %x", name, again, row)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: came back as %+v, want %+v", name, got, want)
		}
		for n := range row {
			if err := got.decode(row[:n]); !errors.Is(err, ErrDamaged) && !(openRows[name] && n > 0 && err == nil) {
				t.Errorf("%s: its first %d bytes: %v", name, n, err)
			}
		}
		if !openRows[name] {
			if err := got.decode(append(row[:len(row):len(row)], 0)); !errors.Is(err, ErrDamaged) {
				t.Errorf("%s: one byte more: %v", name, err)
			}
		}
		row[0]++
		if err := got.decode(row); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: of another version: %v", name, err)
		}
	}
}

// FuzzRows reads any bytes as any row. What parses must encode to the same bytes.
func FuzzRows(f *testing.F) {
	names := []string{}
	for name := range samples() {
		names = append(names, name)
	}
	for i, name := range names {
		f.Add(name, samples()[names[i]].append(nil))
	}
	f.Fuzz(func(t *testing.T, name string, row []byte) {
		sample := samples()[name]
		if sample == nil {
			return
		}
		r := reflect.New(reflect.TypeOf(sample).Elem()).Interface().(record)
		if r.decode(row) != nil {
			return
		}
		if again := r.append(nil); string(again) != string(row) {
			t.Fatalf("%s encodes again to %x, want %x", name, again, row)
		}
	})
}

// TestDoneSpanHasNoFlags: a span of messages that are done with has no counts, so flags for them would be a second
// encoding of the same span.
func TestDoneSpanHasNoFlags(t *testing.T) {
	page := Page{Acked: [][8]byte{id8(1)}, Spans: []Span{{First: 3, Last: 5, State: SpanDone}}}
	row := page.append(nil)
	at := strings.LastIndexByte(string(row), byte(SpanDone))
	if at != len(row)-4 {
		t.Fatalf("the span is not where it was: %x", row)
	}
	for _, flags := range []byte{spanFailures, spanAttempts, spanFailures | spanAttempts} {
		row[at] = byte(SpanDone) | flags
		if err := new(Page).decode(row); !errors.Is(err, ErrDamaged) {
			t.Errorf("%x: %v", row, err)
		}
	}
}

// TestPageNormalize: a page in memory may have its leases in any order, and some that no span refers to. Normalize must
// bring it into its only valid form.
func TestPageNormalize(t *testing.T) {
	p := Page{
		Leases: []PageLease{{ID: id8(1)}, {ID: id8(2)}, {ID: id8(3)}},
		Acked:  [][8]byte{id8(4), id8(5), id8(6)},
		Spans: []Span{
			{First: 1, Last: 1, State: SpanLeased, Ref: 2, Attempts: 1}, {First: 2, Last: 2, State: SpanDone, Ref: 1},
			{First: 3, Last: 3, State: SpanLeased, Ref: 0, Attempts: 1},
			{First: 4, Last: 4, State: SpanLeased, Ref: 2, Attempts: 1},
			{First: 5, Last: 5, State: SpanDone, Ref: NoRef},
		},
	}
	if !p.Normalize() || p.Normalize() {
		t.Error("Normalize does not say what it changed")
	}
	want := Page{
		Leases: []PageLease{{ID: id8(3)}, {ID: id8(1)}},
		Acked:  [][8]byte{id8(5)},
		Spans: []Span{
			{First: 1, Last: 1, State: SpanLeased, Ref: 0, Attempts: 1}, {First: 2, Last: 2, State: SpanDone, Ref: 0},
			{First: 3, Last: 3, State: SpanLeased, Ref: 1, Attempts: 1},
			{First: 4, Last: 4, State: SpanLeased, Ref: 0, Attempts: 1},
			{First: 5, Last: 5, State: SpanDone, Ref: NoRef},
		},
	}
	if !reflect.DeepEqual(p, want) {
		t.Errorf("is %+v, want %+v", p, want)
	}
}

func (e *LedgerEntry) append(dst []byte) []byte { return e.Append(dst) }
func (e *LedgerEntry) decode(row []byte) error  { return e.Decode(row) }
