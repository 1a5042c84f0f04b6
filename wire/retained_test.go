package wire

import (
	"errors"
	"maps"
	"testing"
)

// A program that does not know retained messages must refuse them, or it would deliver them again.
func TestAckedIsCritical(t *testing.T) {
	page := &PeekReply{Items: []StoredItem{{Seq: 3, Body: []byte{1}}, {Seq: 5, Body: []byte{1}}}}
	if page.SetAcked(map[uint64]uint32{4: 9}); len(page.Options) > 0 {
		t.Fatalf("a page without retained messages has the options %v", page.Options)
	}
	want := map[uint64]uint32{5: 30_000_000}
	page.SetAcked(want)
	var got PeekReply
	if err := got.Decode(page.Append(nil)); err != nil || !maps.Equal(got.Acked(), want) || !got.Options[0].Critical() {
		t.Fatalf("%+v, %v", got, err)
	}
	short := &Import{Source: [16]byte{1}, Items: page.Items[:1], Options: page.Options}
	if err := new(Import).Decode(short.Append(nil)); !errors.Is(err, ErrForm) {
		t.Errorf("an option for two items with one item: %v", err)
	}
}
