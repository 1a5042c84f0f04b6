package wire

import (
	"bytes"
	"reflect"
	"testing"
)

func TestLastErrorsOfAnExport(t *testing.T) {
	var page PeekReply
	want := map[uint64]*LastError{}
	for seq := uint64(1); ; seq++ {
		e := &LastError{402, uint32(seq), bytes.Repeat([]byte{byte(seq)}, NackDetailBytes)}
		if !page.AddLastError(seq, e) {
			break
		}
		want[seq] = e
	}
	var sent, got Import
	sent.SetLastErrors(&page)
	if err := got.Decode(sent.Append(nil)); err != nil || len(want) != 3 || !reflect.DeepEqual(got.LastErrors(), want) {
		t.Errorf("%d of %d errors arrive: %v", len(got.LastErrors()), len(want), err)
	}
	got.Options[0].Value = got.Options[0].Value[:2000]
	if all := got.LastErrors(); all != nil {
		t.Errorf("a truncated option has %d errors", len(all))
	}
}
