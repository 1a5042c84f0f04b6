package server

import (
	"encoding/binary"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

func TestSessionWindowForgetsTheOldest(t *testing.T) {
	id := func(i int) (s [16]byte) {
		binary.BigEndian.PutUint64(s[:], uint64(i))
		return s
	}
	var w sessionWindow
	if w.recordHeader(id(0)); w.hasHeader(id(0)) {
		t.Fatal("a client that remembers none is taken to know a header")
	}
	w.setCapacity(wire.SessionWindow)
	for i := range wire.SessionWindow {
		w.recordHeader(id(i))
	}
	w.recordHeader(id(0)) // it is known, and keeps its place
	if !w.hasHeader(id(0)) || w.hasHeader(id(wire.SessionWindow)) {
		t.Fatal("the window does not hold what was brought")
	}
	w.recordHeader(id(wire.SessionWindow))
	if w.hasHeader(id(0)) || !w.hasHeader(id(1)) || !w.hasHeader(id(wire.SessionWindow)) {
		t.Error("not the oldest was forgotten")
	}
	for i := range 10 * wire.SessionWindow {
		w.recordHeader(id(i))
	}
	if len(w.known) != wire.SessionWindow || len(w.order) != wire.SessionWindow {
		t.Errorf("%d are known, %d in order", len(w.known), len(w.order))
	}
	w.clear()
	if w.hasHeader(id(10*wire.SessionWindow - 1)) {
		t.Error("it is known after clear")
	}
}
