package envelope

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"os"
	"slices"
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

func TestInboxTagVectorsHoldForPiecesOfAnySize(t *testing.T) {
	var vectors []struct {
		Bytes int
		Tag   string
	}
	text, err := os.ReadFile("testdata/inbox_tags.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil || len(vectors) == 0 {
		t.Fatal("no vectors:", err)
	}
	sender, err := newIdentity("shop", bytes.Repeat([]byte{1}, 32))
	if err != nil {
		t.Fatal(err)
	}
	mailbox, id := [16]byte(bytes.Repeat([]byte{2}, 16)), [16]byte(bytes.Repeat([]byte{3}, 16))
	for _, v := range vectors {
		body := make([]byte, v.Bytes)
		for i := range body {
			body[i] = byte(i % 251)
		}
		for _, size := range []int{1000, MaxBodyBytes - 128, 2 * MaxBodyBytes} {
			var digest BodyDigest
			for piece := range slices.Chunk(body, size) {
				digest.Add(piece)
			}
			if tag := sender.DedupAt(testNow).InboxTag(mailbox, id, &digest); hex.EncodeToString(tag[:]) != v.Tag {
				t.Errorf("%d bytes in pieces of %d have the tag %x", v.Bytes, size, tag)
			}
		}
	}
}

func TestInboxTokenAndTagHaveSixteenBytes(t *testing.T) {
	sent := Options{ContentType: "text/plain", InboxToken: [16]byte{1, 15: 2}, InboxTag: [16]byte{3, 15: 4}}
	size, count := sent.encodedLen()
	encoded := sent.append(nil)
	var got Options
	r := codec.NewReader(encoded)
	err := got.read(&r, int(count))
	if err != nil || got.InboxToken != sent.InboxToken || got.InboxTag != sent.InboxTag || len(encoded) != size {
		t.Errorf("%x of %d bytes reads as %+v, %v", encoded, size, got, err)
	}
	for _, n := range []int{0, 15, 17} {
		for _, tag := range []byte{tagInboxToken, tagInboxTag} {
			if got.setOption(tag, make([]byte, n)) == nil {
				t.Errorf("option %d is accepted with %d bytes", tag, n)
			}
		}
	}
}
