package machine

import (
	"encoding/hex"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

func fill[T ~[]byte](b T, from byte) T {
	for i := range b {
		b[i] = from + byte(i)
	}
	return b
}

func id16(from byte) (id [16]byte) { fill(id[:], from); return id }
func id8(from byte) (id [8]byte)   { fill(id[:], from); return id }
func id32(from byte) (id [32]byte) { fill(id[:], from); return id }

// samples returns one of every command, with a different value in every field.
func samples() []command {
	header, sealed := fill(make([]byte, 44), 0x80), fill(make([]byte, 30), 0xc0)
	sessions := []SessionItem{{id16(1), 30_000_000, []byte("sealed header")}, {id16(2), 30_000_001, nil}}
	target := storage.ReceiptTarget{Group: 3, Number: 300, ID: id16(9)}
	return []command{
		&KeyPut{id16(1), 7, id32(2)},
		&KeyDelete{id16(1)},
		&Fanout{Shared: []byte("shared body"), Sends: []Send{{
			Principal: "ada", Mailbox: id16(1), Producer: id8(2), Sessions: [][16]byte{id16(1)},
			Items: []SendItem{{Epoch: 3, NotAfterMinutes: 30_000_002, Digest: id16(5), Header: header, Sealed: sealed}},
		}}},
		&MailboxCreate{"ada", []MailboxCreateItem{{"team.box", id16(1)}, {"team.other", id16(2)}}},
		&MailboxDelete{"ada", id16(1)},
		&KeyRecordPublish{"ada", id16(1), 300, id32(2), id32(3), id32(4), []byte("signed key record")},
		&SessionPut{"ada", id16(1), sessions},
		&MailboxSet{"ada", id16(1), []storage.Setting{{Number: 1, Value: 3_600_000}, {Number: 4, Value: 0}}, nil, nil,
			nil},
		&MailboxSet{"ada", id16(1), []storage.Setting{{Number: 23, Value: 1}}, nil, []byte("consent"), nil},
		&MailboxSet{"ada", id16(1), []storage.Setting{{Number: 23, Value: 1}, {Number: 25, Value: 1}}, nil,
			[]byte("consent"), []byte("extension")},
		&Send{
			Principal: "ada", Mailbox: id16(1), Producer: id8(2), Lowest: 1000, NewSessions: sessions,
			Sessions: [][16]byte{id16(1), id16(2)},
			Items: []SendItem{
				{Counter: 1000, Epoch: 3, NotAfterMinutes: 30_000_002, Digest: id16(5), Header: header, Sealed: sealed},
				{
					Keyed: true, ID: id16(6), Tag: id16(7), Session: 1, Epoch: 4, NotAfterMinutes: 30_000_003,
					Digest:  id16(8),
					Options: []byte{1, 2, 0xaa, 0xbb, 0x7f, 0}, Header: header, Sealed: sealed,
				},
			},
		},
		&Send{
			Principal: "ada", Mailbox: id16(1), Producer: id8(2), Lowest: 1000, Sessions: [][16]byte{id16(1)},
			Items: []SendItem{
				{
					Counter: 1000, Epoch: 3, NotAfterMinutes: 30_000_002, DueMillis: 1_800_000_000_000, Digest: id16(5),
					Header: header, Sealed: sealed, Link: &Link{false, id16(7), 3, id16(8), id16(9)},
				},
				{Counter: 1001, Epoch: 3, NotAfterMinutes: 30_000_002, Digest: id16(6), Header: header, Sealed: sealed},
			},
		},
		&Lease{"ada", id16(1), id16(2), id16(3), id8(4), 300, 1 << 20, 5, 6, 30_000, 0, 0, 0, 0, KindLease},
		&Lease{"ada", id16(1), id16(2), id16(3), id8(4), 300, 1 << 20, 5, 6, 30_000, 8, 0, 0, 0, KindLeaseWorkers},
		&Lease{"ada", id16(1), id16(2), id16(3), id8(4), 300, 1 << 20, 5, 6, 30_000, 8, 2, 0, 0, KindLeaseBlame},
		&Lease{"ada", id16(1), id16(2), id16(3), id8(4), 300, 1 << 20, 5, 6, 30_000, 8, 2, 16, 0, KindLeasePerKey},
		&Lease{"ada", id16(1), id16(2), id16(3), id8(4), 300, 1 << 20, 5, 6, 30_000, 8, 2, 16, 2, KindLeaseRules},
		&LeaseReserved{
			Lease{"ada", id16(1), id16(2), id16(3), id8(4), 300, 1 << 20, 5, 6, 30_000, 8, 2, 0, 0, KindLease},
			[]MessageKey{id16(5)},
		},
		&Retake{"ada", id16(1), id8(2), 30_000, []SeqRange{{7, 2}}},
		&ForgetDedup{id16(1), 300},
		&AckReceipts{Ack{"ada", id16(1), id8(2), []SeqRange{{7, 2}}}, target, sessions[0],
			[]AckReceipt{{7, 5, 30_000_002, []byte("\x00receipt")}}},
		&ReceiptsPut{target, 2, 301, sessions[:1], []ReceiptItem{
			{1_800_000_000_000, ReceiptForm{0, 0, 30_000_002, id16(4), []byte("\x00plain"), 0}, nil},
			{1_800_000_000_001, ReceiptForm{0, 0, 30_000_003, id16(5), []byte("\x00plain"), 0},
				&ReceiptForm{0, 5, 30_000_004, id16(6), []byte("\x00sealed"), 0}},
		}},
		&ReceiptsDrop{target, 302},
		&ReceiptsSweep{300},
		&Cancel{"ada", id16(1), []SeqRange{{7, 2}}, [][16]byte{id16(2)}},
		&Purge{"ada", id16(1), PurgeStates, SeqRange{7, 300}, []uint64{400, 5}, 6},
		&ExpireGrace{Expire{id16(1), []SeqRange{{7, 2}}}, 1_800_000_000_000},
		&Prolong{"ada", id16(1), []ProlongItem{{7, 30_000_000}, {300, 30_000_001}}},
		&RetryNow{"ada", id16(1), []SeqRange{{7, 2}}},
		&UploadDiscard{"ada", id16(1), []SeqRange{{7, 2}}},
		&Ack{"ada", id16(1), id8(2), []SeqRange{{1, 64}, {300, 1}}},
		&Nack{"ada", id16(1), id8(2), NackReject, 1_000, []SeqRange{{7, 1}}},
		&NackError{Nack{"ada", id16(1), id8(2), NackReject, 1_000, []SeqRange{{7, 1}}}, 402, []byte{1, 2, 3}},
		&Extend{"ada", id16(1), id8(2), 60_000, []SeqRange{{7, 2}}, false},
		&Extend{"ada", id16(1), id8(2), 60_000, []SeqRange{{7, 2}}, true},
		&Release{"", id16(1), id16(2)},
		&Expire{id16(1), []SeqRange{{1, 65_536}}},
		&Tick{},
		&Raise{2},
		&SetTime{1_800_000_000_000, true},
		&Checksum{},
		&Discard{id16(1), []SeqRange{{7, 2}}},
		&Restored{},
		&Point{id16(1)},
		&PointAfter{Point{id16(1)}, 1_800_000_000_000},
		&Erase{"ada", 3, id16(1)},
		&Open{"operator/root"},
		&BackupsPut{id32(1), storage.Backups{
			Version: 1, Destination: "/b", Recipients: []string{"age1a", "age1b"}, Secret: id32(2), EveryMillis: 3,
			RateBytes: 4, FreshMillis: 5, AskedMillis: 6, AskedRateBytes: 7, StartedMillis: 8, EndedMillis: 9,
			Run: storage.BackupRun{Point: id16(10), Node: "n2", RateBytes: 11, Failures: 12}, Failure: "why",
			Newest:   storage.Backup{Number: 13, TimeMillis: 14, Messages: 15, Lost: 16, Bytes: 17, ShippedBytes: 18},
			Verified: 19, LedgerShipped: 20, VerifiedMillis: 21, OldestSecretsMillis: 22,
		}},
		&Move{"ada", id16(1), MoveRemoved, []SeqRange{{7, 2}}},
		&Requeue{"ada", id16(1), []SeqRange{{7, 2}}, []uint32{30_000_000, 0}},
		&GrantAdd{"operator/root", id8(1), "svc.*", ActionSend | ActionStat, "team.>"},
		&GrantLimited{GrantAdd{"operator/root", id8(1), "svc.*", ActionSend, "team.>"},
			storage.GrantLimits{Messages: storage.Rate{Count: 100, PerSeconds: 60}}},
		&GrantRemove{"operator/root", id8(1)},
		&KeyRecordProven{KeyRecordPublish{"ada", id16(1), 300, id32(2), id32(3), id32(4), []byte("record")},
			IdentityProof{[]byte("lineage"), 1_800_000_001_000}},
		&KeyringPut{"ada", id16(1), 300, []byte("sealed keys")},
		&LabelsPut{"ada", id16(1), id32(2), id32(3), []byte("labels")},
		&CreateWithKeys{"ada", id32(4), []byte("lineage"), []MailboxWithKeys{{MailboxCreateItem{"a.box", id16(1)},
			[]storage.Setting{
				{Number: SettingLife, Value: MaxLongTTLMillis}, {Number: SettingKeys, Value: KeysCluster},
			},
			[]byte("life"), id32(3), []byte("record"), []byte("sealed keys"), nil, nil}}},
		&CreateWithKeys{"ada", id32(4), nil, []MailboxWithKeys{{MailboxCreateItem{"a.box", id16(1)},
			[]storage.Setting{{Number: SettingKeysLast, Value: KeysLastTTL}},
			nil, id32(3), []byte("record"), nil, nil, []byte("extension")}}},
		&Import{"ada", id16(1), id16(2), 7, []SessionItem{{id16(3), 9, []byte("header")}},
			[]ImportItem{
				{300, 2, 30_000_000, 3, 1, 5, 1, nil, nil, id16(4), []byte("\x00body"), nil, 0, 0, 104},
			}, nil, false, false},
		&Send{Principal: "ada", Mailbox: id16(1), Sessions: [][16]byte{id16(1)}, Items: []SendItem{
			{Epoch: 3, Rules: &storage.Rules{Priority: storage.PriorityUrgent}, Header: header, Sealed: sealed},
			{Counter: 1, Epoch: 3, Rules: &storage.Rules{Key: id8(2), Ordered: true}, Header: header, Sealed: sealed},
		}},
		&Import{Principal: "ada", Mailbox: id16(1), Source: id16(2), Items: []ImportItem{
			{Seq: 1, Epoch: 2, Rules: &storage.Rules{Priority: storage.PriorityLow}, Record: []byte("\x00body")},
			{Seq: 2, Epoch: 2, Record: []byte("\x00body")},
		}},
		&Block{"operator/root", "svc.a", 1_800_000_001_000},
		&Unblock{"operator/root", "svc.a"},
		&AddressPut{"operator/root", "svc.>", prefixes("10.2.0.0/16"), prefixes("10.2.0.0/16 2001:db8::/32")},
		&QuotaPut{"operator/root", storage.Quota{Owner: "svc.a", Bytes: 1 << 30}},
		&PersonPut{"operator/root", PersonAdd, "ann", [8]byte{1}, 0, RoleViewer, [32]byte{2}},
		&PersonStore{"issuer/web", "ann", [8]byte{1}, 1, EventEnrol, "passkey", 1, []byte("sealed")},
		&IssuerPut{storage.Issuer{Principal: "issuer/web", URL: "https://a.example"}},
		&StatementPut{[]StatementItem{{id32(1), nil}, {id32(2), []byte("statement")}}},
		&TitleWithdraw{"op", "a", storage.Withdrawal{
			Title: id16(1), Signer: id32(1), Endorsement: "e", SinceMillis: 2, IssuedMillis: 3,
		}},
		&KeyRevoke{"op", storage.Revocation{
			Subject: "a", Kind: storage.IdentityKey, Key: id32(1), TimeMillis: 2, LastMailMillis: 3,
		}, []byte("statement")},
		&Forget{"operator/root", "svc.a", [][16]byte{id16(1)}},
		&Access{"svc.a", id16(1), ReadReplay, []SeqRange{{7, 3}}},
		&EraseNamed{Erase{"operator/root", 2, id16(1)}, [32]byte{7}, id16(8)},
		&Audit{Act: audit.Act{Principal: "ada", Kind: audit.DeadDiscard, Mailbox: id16(8), Count: 2}, Routine: true},
		&CertificatePut{"operator/root", id16(1), 1_800_000_001_000, []byte("certificate")},
		&CertificateSeen{id16(1), 1_800_000_001_000, []byte("certificate")},
		&Retire{id16(1)},
		&LayoutPut{storage.Layout{Version: 300, Copies: 3, RepairAfter: 1e9, MoveRate: 1 << 20,
			Nodes: []storage.LayoutNode{
				{Name: "n1", Peer: "a:2", Client: "a:1", Zone: "z", State: storage.NodeMember},
				{Name: "n2", State: storage.NodeRemoved, Destroyed: true, Floor: 8, FormerKey: [32]byte{9}},
			}, Groups: []storage.Placement{
				{Voters: []string{"n1"}, Learners: []string{"n2"}, Leaving: []string{"n2"}},
			}}},
	}
}

func nameOf(c command) string {
	if set, ok := c.(*MailboxSet); ok && set.Extension != nil {
		return "MailboxSetExtension"
	}
	if create, ok := c.(*CreateWithKeys); ok && create.Items[0].Extension != nil {
		return "CreateWithKeysExtension"
	}
	if set, ok := c.(*MailboxSet); ok && set.ReceiptConsent != nil {
		return "MailboxSetConsent"
	}
	if send, ok := c.(*Send); ok && hasRules(*send) {
		return "SendRules"
	}
	if in, ok := c.(*Import); ok && in.kind() == KindImportRules {
		return "ImportRules"
	}
	if send, ok := c.(*Send); ok && send.kind() == KindSendWithRules {
		return "SendWithRules"
	}
	if extend, ok := c.(*Extend); ok && extend.Alone {
		return "ExtendAlone"
	}
	if lease, ok := c.(*Lease); ok && lease.Rules != RulesNative {
		return "LeaseRules"
	}
	if lease, ok := c.(*Lease); ok && lease.PerKey > 0 {
		return "LeasePerKey"
	}
	if lease, ok := c.(*Lease); ok && lease.Blame > 0 {
		return "LeaseBlame"
	}
	if lease, ok := c.(*Lease); ok && lease.Workers > 0 {
		return "LeaseWorkers"
	}
	return reflect.TypeOf(c).Elem().Name()
}

// TestVectors checks the bytes of entries and commands. A changed line in its file means that the format has changed.
func TestVectors(t *testing.T) {
	datadriven.RunTest(t, "testdata/vectors/commands.txt", func(t *testing.T, td *datadriven.TestData) string {
		switch td.Cmd {
		case "entry":
			return hex.EncodeToString(AppendEntryHeader(nil, 1_800_000_000_000, 300)) + "\n"
		case "command":
			for _, c := range samples() {
				if nameOf(c) == td.CmdArgs[0].Key {
					return hex.EncodeToString(c.Append(nil)) + "\n"
				}
			}
		case "digest":
			d := RecordDigest(fill(make([]byte, 44), 0), []byte("sealed, with a tag"))
			if d != StoredDigest(append(append([]byte{SchemeSealed}, fill(make([]byte, 44), 0)...),
				"sealed, with a tag"...)) {
				td.Fatalf(t, "RecordDigest and StoredDigest differ")
			}
			return hex.EncodeToString(d[:]) + "\n"
		}
		td.Fatalf(t, "unknown vector")
		return ""
	})
}

// parse reads a command from the bytes that follow its length.
func parse(body []byte) (command, Code) {
	r := codec.NewReader(body)
	kind, code := readHead(&r)
	if code != CodeOK {
		return nil, code
	}
	c := newCommand(kind)
	if c == nil {
		return nil, CodeUnsupported
	}
	c.decode(&r, nil)
	return c, codeOf(r.Done())
}

// restore puts body records back into the items of a send, because decode returns only their addresses.
func restore(c command, fields []byte) {
	if all, ok := c.(*Fanout); ok {
		for i := range all.Sends {
			restore(&all.Sends[i], fields)
		}
	}
	send, ok := c.(*Send)
	if !ok {
		return
	}
	for i := range send.Items {
		it := &send.Items[i]
		it.Sealed = fields[it.Record.Offset+1 : it.Record.Offset+it.Record.Length]
	}
}

// Every command is read back as it was and is encoded to the same bytes again. It does not parse if bytes are missing
// or added.
func TestCommandsRoundTrip(t *testing.T) {
	seen := map[Kind]bool{}
	for _, c := range samples() {
		encoded := c.Append([]byte("before"))[len("before"):]
		r := codec.NewReader(encoded)
		body := r.Bytes(len(encoded))
		if err := r.Done(); err != nil {
			t.Fatalf("%s: %v", nameOf(c), err)
		}
		seen[Kind(body[0])] = true
		back, code := parse(body)
		if code != CodeOK {
			t.Fatalf("%s: %v", nameOf(c), code)
		}
		if send, ok := back.(*Send); ok {
			want := c.(*Send)
			for i := range send.Items {
				at := send.Items[i].Record
				record := body[2+at.Offset : 2+at.Offset+at.Length]
				if StoredDigest(record) != RecordDigest(want.Items[i].Header, want.Items[i].Sealed) {
					t.Errorf("body record %d is not at its address", i)
				}
			}
		}
		restore(back, body[2:])
		if again := back.Append(nil); string(again) != string(encoded) {
			t.Errorf("%s: encodes again to %x, want %x", nameOf(c), again, encoded)
		}
		for n := range body {
			if _, code := parse(body[:n]); code == CodeOK {
				t.Errorf("%s: its first %d bytes parse", nameOf(c), n)
			}
		}
		if _, code := parse(append(body[:len(body):len(body)], 0)); code != CodeMalformed {
			t.Errorf("%s: one byte more is %v", nameOf(c), code)
		}
	}
	for kind := range Kind(255) {
		if newCommand(kind) != nil && !seen[kind] {
			t.Errorf("no sample of kind %d", kind)
		}
	}
}

// FuzzCommand reads any bytes as a command. If they parse, the command is encoded to the same bytes again.
func FuzzCommand(f *testing.F) {
	for _, c := range samples() {
		r := codec.NewReader(c.Append(nil))
		f.Add(r.Bytes(1 << 20))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		c, code := parse(body)
		if code != CodeOK {
			return
		}
		restore(c, body[2:])
		again := c.Append(nil)
		r := codec.NewReader(again)
		if got := r.Bytes(len(again)); string(got) != string(body) {
			t.Fatalf("%s encodes again to %x, want %x", nameOf(c), got, body)
		}
	})
}

// FuzzApply applies any bytes as an entry to a machine that has a mailbox. Apply must not fail, and must return an
// outcome for every command.
func FuzzApply(f *testing.F) {
	var all []byte
	all = AppendEntryHeader(all, testNow, 1)
	for _, c := range samples() {
		f.Add(c.Append(AppendEntryHeader(nil, testNow, 1)))
		all = c.Append(all)
	}
	f.Add(all)
	f.Add([]byte(strings.Repeat("\x01", 40)))
	m := newMail(f)
	log := testLog{now: testNow}
	apply(f, m, log.entry(
		&MailboxCreate{"ada", []MailboxCreateItem{{"box", id16(1)}}},
		&SessionPut{"ada", id16(1), []SessionItem{{id16(1), minutes(testNow) + 60, nil}}},
	))
	f.Fuzz(func(t *testing.T, data []byte) {
		log.index++
		out := apply(t, m, Entry{Index: log.index, Term: 1, Data: data})[0]
		_, _, n, err := readEntry(data)
		if err != nil {
			n = 1
		}
		if len(data) > 0 && len(out) != n {
			t.Fatalf("%d outcomes, want %d", len(out), n)
		}
	})
}
