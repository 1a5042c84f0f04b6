package machine

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func TestReceiptConsent(t *testing.T) {
	set := func(number uint8, value uint64, consent string) command {
		return &MailboxSet{Principal: "ada", Mailbox: boxID(1), ReceiptConsent: []byte(consent),
			Settings: []storage.Setting{{Number: number, Value: value}}}
	}
	m, log := newMail(t), testLog{now: 1_800_000_000_000}
	apply(t, m, log.entry(&MailboxCreate{"ada", []MailboxCreateItem{{"box", boxID(1)}}}, &Raise{3}))
	for i, step := range []struct {
		command
		accepted bool
		stored   string
	}{
		{set(SettingReceipts, ReceiptsSigned, "early"), false, ""},
		{&Raise{Level}, true, ""},
		{set(SettingReceipts, ReceiptsSigned, ""), false, ""},
		{set(SettingReceipts, ReceiptsSigned, "first"), true, "first"},
		{set(SettingFailures, 3, ""), true, "first"},
		{set(SettingFailures, 3, "stray"), false, "first"},
		{set(SettingReceipts, ReceiptsSigned, "second"), true, "second"},
		{set(SettingReceipts, 0, ""), true, ""},
	} {
		code := apply(t, m, log.entry(step.command))[0][0].Code
		row, err := written(t, m).MailboxByID(boxID(1))
		if err != nil || (code == CodeOK) != step.accepted || string(row.ReceiptConsent) != step.stored {
			t.Errorf("step %d: %v with the consent %q, %v", i, code, row.ReceiptConsent, err)
		}
	}
}

// recordUntil returns as much of a key record as the machine reads.
func recordUntil(minutes uint32) []byte {
	record := make([]byte, 200)
	record[0] = 1
	binary.BigEndian.PutUint32(record[59:], minutes)
	return record
}

// Released nodes cannot read a row with an expiry, and would compute another digest.
func TestKeysUntilNeedsItsLevel(t *testing.T) {
	m, log := newMail(t), testLog{now: testNow}
	publish := func(version byte, record []byte) command {
		return &KeyRecordPublish{"ada", boxID(1), uint64(version), [32]byte{version - 1}, [32]byte{version}, id32(4),
			record}
	}
	create := func(n uint64, name string) command {
		return &CreateWithKeys{"ada", id32(4), nil, []MailboxWithKeys{
			{MailboxCreateItem: MailboxCreateItem{name, boxID(n)}, Record: recordUntil(50)},
		}}
	}
	for i, step := range []struct {
		command
		box   uint64
		code  Code
		until uint32
	}{
		{&MailboxCreate{"ada", []MailboxCreateItem{{"box", boxID(1)}}}, 1, CodeOK, 0},
		{publish(1, recordUntil(10)), 1, CodeOK, 0},
		{&Raise{levelKeysLast - 1}, 1, CodeOK, 0},
		{publish(2, recordUntil(20)), 1, CodeOK, 0},
		{create(2, "early"), 2, CodeOK, 0},
		{&MailboxSet{Principal: "ada", Mailbox: boxID(1), Extension: []byte("early"),
			Settings: []storage.Setting{{Number: SettingKeysLast, Value: KeysLastTTL}}}, 1, CodeUnsupported, 0},
		{&Raise{levelKeysLast}, 1, CodeOK, 0},
		{publish(3, recordUntil(30)), 1, CodeOK, 30},
		{publish(9, recordUntil(40)), 1, CodePrecondition, 30},
		{publish(4, []byte("no record")), 1, CodeOK, 0},
		{create(3, "late"), 3, CodeOK, 50},
	} {
		code := apply(t, m, log.entry(step.command))[0][0].Code
		row, err := written(t, m).MailboxByID(boxID(step.box))
		if err != nil || code != step.code || row.KeysUntil != step.until || row.Extension != nil {
			t.Errorf("step %d: %v, %+v, %v", i, code, row, err)
		}
	}
}

// After any changes, a mailbox has the newest extension if and only if it has keys-last=ttl. The consent, which
// precedes the extension in commands, is independent of it.
func TestExtensionFollowsItsSetting(t *testing.T) {
	m, log, random := newMail(t), testLog{now: testNow}, rand.New(rand.NewPCG(1, 2))
	apply(t, m, log.entry(&Raise{Level}))
	// choose leaves a setting out, resets it, or turns it on with a new signature.
	choose := func(settings *[]storage.Setting, number uint8, want *string) []byte {
		switch random.IntN(3) {
		case 0:
			*settings, *want = append(*settings, storage.Setting{Number: number}), ""
		case 1:
			*settings = append(*settings, storage.Setting{Number: number, Value: 1})
			*want = string([]byte{number, byte(random.Uint32())})
			return []byte(*want)
		}
		return nil
	}
	var consent, extension string
	for i := range 300 {
		box, creates := boxID(uint64(1+i/10)), i%10 == 0
		if creates {
			consent, extension = "", ""
		}
		set := &MailboxSet{Principal: "ada", Mailbox: box, Settings: []storage.Setting{{Number: SettingFailures}}}
		set.ReceiptConsent = choose(&set.Settings, SettingReceipts, &consent)
		set.Extension = choose(&set.Settings, SettingKeysLast, &extension)
		var c command = set
		if creates {
			c = &CreateWithKeys{"ada", id32(4), nil, []MailboxWithKeys{{
				MailboxCreateItem: MailboxCreateItem{"box" + string(rune('A'+i/10)), box}, Record: recordUntil(7),
				Settings: set.Settings, ReceiptConsent: set.ReceiptConsent, Extension: set.Extension,
			}}}
		}
		wrong := *set // lacks its extension, or has a stray one
		if wrong.Extension = nil; set.Extension == nil {
			wrong.Extension = []byte("stray")
		}
		out := apply(t, m, log.entry(c, &wrong))[0]
		row, err := written(t, m).MailboxByID(box)
		if err != nil || out[0].Code != CodeOK || out[1].Code != CodeMalformed || row.KeysUntil != 7 ||
			string(row.Extension) != extension || string(row.ReceiptConsent) != consent {
			t.Fatalf("step %d: %v and %v leave %+v, %v", i, out[0].Code, out[1].Code, row, err)
		}
	}
}
