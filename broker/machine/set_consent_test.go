package machine

import (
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
