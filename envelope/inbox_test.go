package envelope

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

// Another implementation has computed these vectors from the format's description.
func TestStepVectors(t *testing.T) {
	var vectors []struct {
		Name, Mailbox, Sender, ID, Token, Body, Step, Source string

		LargeBytes     uint64 `json:"large_bytes"`
		InboxKey       string `json:"inbox_key"`
		StepToken      string `json:"step_token"`
		IdempotencyKey string `json:"idempotency_key"`
	}
	text, err := os.ReadFile("testdata/steps.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil || len(vectors) == 0 {
		t.Fatal("no vectors:", err)
	}
	for _, v := range vectors {
		var id, token [16]byte
		hex.Decode(id[:], []byte(v.ID))
		hex.Decode(token[:], []byte(v.Token))
		body, _ := hex.DecodeString(v.Body)
		key := InboxKey(v.Mailbox, v.Sender, id, token)
		source := NewStepSource(key, v.Token != "", body, v.LargeBytes)
		step := source.DeriveToken(v.Step)
		if key != v.InboxKey || hex.EncodeToString(source[:]) != v.Source ||
			hex.EncodeToString(step[:]) != v.StepToken || TokenKey(step) != v.IdempotencyKey {
			t.Errorf("%s: %q, %x, %x", v.Name, key, source, step)
		}
	}
}

func TestInboxTokenHasSixteenBytes(t *testing.T) {
	sent := Options{ContentType: "text/plain", InboxToken: [16]byte{1, 15: 2}}
	size, count := sent.encodedLen()
	encoded := sent.append(nil)
	var got Options
	r := codec.NewReader(encoded)
	if err := got.read(&r, int(count)); err != nil || got.InboxToken != sent.InboxToken || len(encoded) != size {
		t.Errorf("%x of %d bytes reads as %+v, %v", encoded, size, got, err)
	}
	for _, n := range []int{0, 15, 17} {
		if got.setOption(tagInboxToken, make([]byte, n)) == nil {
			t.Errorf("a token of %d bytes is accepted", n)
		}
	}
}
