package atrest

import (
	"errors"
	"testing"
)

func TestRetire(t *testing.T) {
	root := newTestRoot(t)
	rings, err := NewRings(root)
	if err != nil {
		t.Fatal(err)
	}
	var file []byte
	persist := func(b []byte) error { file = b; return nil }
	ring := rings.Ring(RingKeys)
	var records [3][]byte // one under each key
	for i := range records {
		if i > 0 {
			err = errors.Join(err, rings.RotateAll(persist))
		}
		records[i], _ = ring.SealRecord(StoreID{}, "f", nil)
	}
	if err != nil || !ring.Outdated(records[1]) || ring.Outdated(records[2]) {
		t.Fatal("only files under older keys are outdated", err)
	}
	second := ring.Keys()[1].ID
	if rings.Retire(second, func([]byte) error { return errors.New("full") }) == nil || len(ring.Keys()) != 3 {
		t.Fatal("a key that is still in the file counts as retired")
	}
	if err := rings.Retire(second, persist); err != nil {
		t.Fatal(err)
	}
	again, err := OpenRings(file, root)
	if err != nil {
		t.Fatal(err)
	}
	for _, ring := range []*Ring{ring, again.Ring(RingKeys)} {
		for i, record := range records {
			if _, err := ring.OpenRecord(StoreID{}, "f", record); (err != nil) != (i == 0) {
				t.Errorf("the file under key %d: %v", i, err)
			}
		}
	}
}
