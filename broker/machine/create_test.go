package machine

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// Backups, seeds and erasure need not know how a mailbox was made. Items that collide with it change nothing.
func TestCreateWithKeysLeavesTheRowsOfItsSteps(t *testing.T) {
	box := MailboxWithKeys{
		MailboxCreateItem: MailboxCreateItem{"a.box", boxID(1)},
		Settings: []storage.Setting{
			{Number: SettingLife, Value: MaxLongTTLMillis}, {Number: SettingKeys, Value: KeysCluster},
			{Number: SettingReceipts, Value: ReceiptsSigned}, {Number: SettingKeysLast, Value: KeysLastTTL},
		},
		SignedTTL: []byte("life"), Hash: id32(3), Record: recordUntil(7), Keyring: []byte("keys"),
		ReceiptConsent: []byte("consent"), Extension: []byte("extension"),
	}
	other := func(name string, id uint64) MailboxWithKeys {
		return MailboxWithKeys{MailboxCreateItem: MailboxCreateItem{name, boxID(id)}, Record: []byte("other")}
	}
	create := func(by string, items ...MailboxWithKeys) command { return &CreateWithKeys{by, id32(4), nil, items} }
	bare := &MailboxCreate{"ada", []MailboxCreateItem{{"bare", boxID(9)}}}
	renew := &KeyringPut{"ada", box.ID, 2, []byte{2}}
	rows := func(commands ...command) (digest [32]byte, codes []Code) {
		m, log := newMail(t), testLog{now: 1_800_000_000_000}
		out := apply(t, m, log.entry(create("ada", box), bare, &Raise{Level}), log.entry(commands...))
		if out[0][0].Code != CodeUnsupported {
			t.Errorf("before the raise: %v", out[0][0].Code)
		}
		for _, o := range out[1] {
			for _, run := range o.Codes {
				codes = append(codes, slices.Repeat([]Code{run.Code}, int(run.Count))...)
			}
		}
		digest, err := written(t, m).Digest()
		if err != nil {
			t.Fatal(err)
		}
		return digest, codes
	}
	for _, then := range []command{bare, renew} {
		want, _ := rows(&MailboxCreate{"ada", []MailboxCreateItem{box.MailboxCreateItem}},
			&MailboxSet{"ada", box.ID, box.Settings, box.SignedTTL, box.ReceiptConsent, box.Extension},
			&KeyringPut{"ada", box.ID, 1, box.Keyring},
			&KeyRecordPublish{"ada", box.ID, 1, [32]byte{}, box.Hash, id32(4), box.Record}, then)
		got, codes := rows(
			create("ada", box, other("a.box", 1), other("a.box", 2), other("b.box", 1), other("bare", 9)),
			create("bob", other("a.box", 1)), then)
		if got != want ||
			!slices.Equal(codes[:6], []Code{CodeOK, CodeOK, CodeExists, CodeExists, CodeExists, CodeExists}) {
			t.Errorf("the same rows: %v; codes %v", got == want, codes)
		}
	}
}
