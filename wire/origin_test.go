package wire

import (
	"bytes"
	"reflect"
	"testing"
)

func TestOriginsOfStoredSessions(t *testing.T) {
	ann, bob := Origin{"ann", bytes.Repeat([]byte{1}, 1500)}, Origin{"", bytes.Repeat([]byte{2}, 1500)}
	all := []Origin{ann, {}, bob, ann}
	m := &PeekReply{Inits: make([][]byte, len(all))}
	if !m.SetOrigins(all) || m.SetOrigins(append(all, Origin{"other", ann.Lineage})) {
		t.Fatal("there must be room for two of these origins, and not for three")
	}
	if got := m.Origins(); !reflect.DeepEqual(got, all) {
		t.Errorf("origins: %v", got)
	}
	whole := m.Options[0].Value
	for _, value := range [][]byte{nil, {1}, {9, 9, 9, 9}, whole[:len(whole)-1]} {
		m.Options[0].Value = value
		if got := m.Origins(); !reflect.DeepEqual(got, make([]Origin, len(all))) {
			t.Errorf("a malformed option of %d bytes gives %v", len(value), got)
		}
	}
}

func TestEndOfADeliveredItem(t *testing.T) {
	item := DeliverItem{Header: ClearHeader{NotAfterMinutes: 100}}
	if item.SetEnd(101); item.End() != 100 {
		t.Error("a node has extended a sealed expiry time")
	}
	item.SetEnd(50)
	m := &Deliver{Items: []DeliverItem{item, item}}
	m.SetOrigin(0, Origin{Principal: "ann"})
	if m.Origin(0).Principal != "ann" || m.Items[0].End() != 50 || m.Items[1].End() != 50 {
		t.Errorf("items: %+v", m.Items)
	}
}
