package wire

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"
)

var sampleReceipt = ClusterReceipt{
	Outcome: ReceiptDead, Mailbox: [16]byte{1}, Message: [16]byte{15: 2}, TimeMillis: 0x0102, Name: "a.b",
}

// Stored receipts and their ids must stay the same in every version.
func TestClusterReceiptBytes(t *testing.T) {
	const want = "0105000000000009" + "00000000" + "00000000000000000000000000000000" +
		"6aaa0f3fc7d53257908165fadbf4ed51" +
		"0103" + "01000000000000000000000000000000" + "00000000000000000000000000000002" + "0000000000000102" +
		"03612e62"
	header := sampleReceipt.Header(9)
	stored := sampleReceipt.Append(AppendClearHeader(nil, &header))
	if got := hex.EncodeToString(stored); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if _, err := ParseClearHeader(stored[:ClearHeaderBytes]); !errors.Is(err, ErrBodyType) {
		t.Errorf("the header of a receipt was accepted from a sender: %v", err)
	}
	h, body, err := CutClearHeader(stored)
	if got, parseErr := ParseClusterReceipt(body); err != nil || parseErr != nil || got != sampleReceipt ||
		h.Type != BodyReceipt {
		t.Errorf("got %+v, %v, %v", got, err, parseErr)
	}
}

func FuzzClusterReceipt(f *testing.F) {
	nameless, hostile := sampleReceipt, sampleReceipt
	nameless.Name, hostile.Name = "", "\x1b[2J"
	for _, c := range []ClusterReceipt{sampleReceipt, nameless, hostile} {
		f.Add(c.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := ParseClusterReceipt(b)
		if err == nil && (!bytes.Equal(c.Append(nil), b) || c.Name != "" && CheckName(c.Name) != nil) {
			t.Errorf("%x was parsed as %+v", b, c)
		}
	})
}

// Earlier releases stored options with this number without looking at them.
func TestOnlyAMailboxAsksForAReceipt(t *testing.T) {
	var h ClearHeader
	h.Options = h.Options.Set(HeaderReceipt, []byte("anything"))
	if _, ok := h.ReceiptTo(); ok || h.Needs() != 0 {
		t.Error("an option of another length asks for a receipt")
	}
	want := MailboxRef{Slot: 7, ID: [16]byte{8}}
	h.SetReceiptTo(want)
	if got, ok := h.ReceiptTo(); !ok || got != want || h.Needs() != CapReceipts {
		t.Errorf("got %v, %v, needs %x", got, ok, h.Needs())
	}
}

func TestAllDoesNotOpenReceipts(t *testing.T) {
	for text, want := range map[string]Opens{"all": 7, "all,receipts": 15, "receipts": 8} {
		if got, err := ParseOpens(text); got != want || err != nil {
			t.Errorf("%s: got %d, %v", text, got, err)
		}
	}
}
