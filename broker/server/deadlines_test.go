package server

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
)

func TestHoldsKeepTheEarliestDeadline(t *testing.T) {
	a, b := [16]byte{1}, [16]byte{2}
	h := new(deadlines)
	h.push(a, 100)
	h.push(a, 200) // later, so not kept: expireMailbox pushes it again after 100
	h.push(b, 150)
	h.push(b, 50)

	if got := h.popDue(49, 10); got != nil {
		t.Fatalf("due at 49: %v", got)
	}
	if got := h.popDue(99, 10); !slices.Equal(got, [][16]byte{b}) {
		t.Fatalf("due at 99: %v, want b", got)
	}
	if got := h.popDue(1000, 10); !slices.Equal(got, [][16]byte{a}) {
		t.Fatalf("due at 1000: %v, want a once and b not again", got)
	}
	h.push(a, 300)
	h.clear()
	if got := h.popDue(1000, 10); got != nil {
		t.Fatalf("due after clear: %v", got)
	}
}

// A mailbox that has nothing leased any more is not due, and one that has leased something again is due only with that.
func TestHoldsOfMailboxesThatHoldNothing(t *testing.T) {
	a, b, c := [16]byte{1}, [16]byte{2}, [16]byte{3}
	h := new(deadlines)
	for _, mailbox := range [][16]byte{a, b, c} {
		h.push(mailbox, 100)
		h.noteSettlement(&machine.Outcome{Mailbox: mailbox, Held: 1}) // one of several messages
		h.noteSettlement(&machine.Outcome{Mailbox: mailbox})
	}
	h.push(b, 200)
	h.noteSettlement(&machine.Outcome{Mailbox: c, Held: 1, Deadline: 50})
	h.noteSettlement(&machine.Outcome{Mailbox: [16]byte{4}}) // had nothing leased before

	if got := h.popDue(60, 10); !slices.Equal(got, [][16]byte{c}) {
		t.Fatalf("due at 60: %v, want c", got)
	}
	if got := h.popDue(199, 10); got != nil {
		t.Fatalf("due at 199: %v", got)
	}
	if got := h.popDue(200, 10); !slices.Equal(got, [][16]byte{b}) {
		t.Fatalf("due at 200: %v, want b", got)
	}
	if len(h.heap) != 0 || len(h.nearest) != 0 {
		t.Errorf("left: %v, %v", h.heap, h.nearest)
	}
}

func TestHoldsDueIsBounded(t *testing.T) {
	h := new(deadlines)
	for i := range 10 {
		h.push([16]byte{byte(i)}, int64(i))
	}
	if got := h.popDue(100, 4); len(got) != 4 || got[0] != ([16]byte{0}) {
		t.Fatalf("first four: %v", got)
	}
	if got := h.popDue(100, 100); len(got) != 6 {
		t.Fatalf("the rest: %v", got)
	}
}
