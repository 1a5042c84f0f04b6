package wire

import (
	"reflect"
	"testing"
)

func TestOrderingOption(t *testing.T) {
	want := Ordering{Behind: 300, HeldKeys: 30, Held: []HeldKey{{false, [8]byte{1}, 7, 200}, {true, [8]byte{}, 9, 1}}}
	var c MailboxCondition
	if c.SetOrdering(Ordering{}); len(c.Options) != 0 {
		t.Errorf("a mailbox without waiting messages has the options %v", c.Options)
	}
	if c.SetOrdering(want); !reflect.DeepEqual(c.Ordering(), want) {
		t.Errorf("got %+v, want %+v", c.Ordering(), want)
	}
	value := c.Options[0].Value
	if c.Options[0].Value = value[:len(value)-1]; c.Ordering().Behind != 0 {
		t.Errorf("a truncated option means %+v", c.Ordering())
	}
}

func TestPerKeyOption(t *testing.T) {
	var m Subscribe
	if m.PerKey() != 1 {
		t.Errorf("the default is %d", m.PerKey())
	}
	for asked, want := range map[int]int{-1: 1, 0: 1, 16: 16, BatchItems + 1: BatchItems} {
		if m.SetPerKey(asked); m.PerKey() != want {
			t.Errorf("%d became %d, want %d", asked, m.PerKey(), want)
		}
	}
}
