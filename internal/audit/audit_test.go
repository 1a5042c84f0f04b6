package audit

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"testing"
)

var sample = Event{2, 1_800_000_000_000, [32]byte{7}, Act{"ada", DeadDiscard, "", NameHash("orders"), 5, "a\nb\x9b"}}

// Heads that people have saved rest on these bytes.
func TestVector(t *testing.T) {
	const event = "010000000000000002000001a3185c500007000000000000000000000000000000000000000000000000000000" +
		"00000000036164610c646561645f6469736361726400edbd4cf973d5804cfd845facf625f1610504613f623f"
	const hash = "cbe0804dedb6f7beeedd390d448be6c4588b391062efa4764cf29aff789c1227"
	if b := sample.Append(nil); fmt.Sprintf("%x %x", b, Hash(b)) != event+" "+hash {
		t.Errorf("%x has the hash %x", b, Hash(b))
	}
}

func TestAnyActFitsIntoAQuestion(t *testing.T) {
	long := strings.Repeat("ä", 1000)
	if n := len((&Act{long, long, long, [16]byte{}, math.MaxUint64, long}).Append(nil)); n > 1000 {
		t.Errorf("%d bytes", n)
	}
}

// An event has one form only, and so one hash.
func FuzzParse(f *testing.F) {
	f.Add(sample.Append(nil))
	f.Add(bytes.ReplaceAll(sample.Append(nil), []byte("?"), []byte("\x1b")))
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := Parse(b); err == nil && !bytes.Equal(e.Append(nil), b) {
			t.Errorf("%x is written again as %x", b, e.Append(nil))
		}
	})
}
