package server

import (
	"slices"
	"strconv"
	"testing"
)

// fakeTaker asks for want messages when it is offered some.
type fakeTaker struct {
	name  string
	want  uint64
	round uint64
	asked *[]string
}

func (f *fakeTaker) startRound(round, _ uint64) uint64 {
	if f.round == round {
		return 0
	}
	f.round = round
	*f.asked = append(*f.asked, f.name)
	return f.want
}

func TestWakeTakesTurns(t *testing.T) {
	w := newWaitList[*fakeTaker]()
	box := [16]byte{1}
	var asked []string
	takers := map[string]*fakeTaker{}
	for _, name := range []string{"a", "b", "c"} {
		takers[name] = &fakeTaker{name: name, want: 1, asked: &asked}
		if !w.join(box, takers[name]) {
			t.Fatal("the list is closed")
		}
	}
	expect := func(what string, want ...string) {
		t.Helper()
		if !slices.Equal(asked, want) {
			t.Errorf("%s: asked were %v, not %v", what, asked, want)
		}
		asked = nil
	}
	w.wake(box, 1)
	expect("one message", "a")
	w.wake(box, 1)
	expect("the same message", "a")
	w.noteLease(box, takers["a"], 0, true)
	w.wake(box, 2)
	expect("two messages", "b", "c")
	w.noteLease(box, takers["b"], 0, true)
	w.noteLease(box, takers["c"], 0, false)
	w.wake(box, 10)
	expect("many messages", "c", "a", "b")
	w.noteLease(box, takers["c"], 0, true)
	takers["a"].want = 0 // no credit
	w.wake(box, 1)
	expect("the first has no credit", "a", "b")
	// A message that b could not take is offered to the takers that were not asked yet, once to each.
	w.passOn(box, 1)
	expect("b could not take it", "c")
	w.passOn(box, 1)
	expect("nobody is left")
	w.wake([16]byte{2}, 5)
	expect("another mailbox")
	w.leave(box, takers["b"])
	w.leave(box, takers["b"])
	w.wake(box, 10)
	expect("without b", "a", "c")
	w.forEachOf(box, func(f *fakeTaker) { asked = append(asked, f.name) })
	expect("all on the mailbox", "a", "c")
}

func TestWaitListClosed(t *testing.T) {
	w := newWaitList[*fakeTaker]()
	box := [16]byte{1}
	var asked []string
	f := &fakeTaker{name: "a", want: 1, asked: &asked}
	w.join(box, f)
	var ended []string
	w.close(func(f *fakeTaker) {
		ended = append(ended, f.name)
		w.leave(box, f) // as a receiver does when it ends
	})
	if !slices.Equal(ended, []string{"a"}) || w.join(box, f) {
		t.Errorf("ended were %v; a closed list takes more", ended)
	}
	w.wake(box, 1)
	w.open()
	if !w.join(box, f) {
		t.Error("an open list takes nobody")
	}
	w.wake(box, 1)
	if !slices.Equal(asked, []string{"a"}) {
		t.Errorf("asked were %v", asked)
	}
	w.leave(box, f)
	if len(w.by) != 0 {
		t.Error("a mailbox that nobody waits on costs something")
	}
}

// When all subscriptions of a busy mailbox end, the line must not be copied once for each of them.
func TestManyLeaveWithFewCopies(t *testing.T) {
	w := newWaitList[*fakeTaker]()
	box := [16]byte{1}
	takers := make([]fakeTaker, 4000)
	allocations := testing.AllocsPerRun(1, func() {
		for i := range takers {
			w.join(box, &takers[i])
		}
		for i := range takers {
			if !w.hasTakers(box) {
				t.Fatalf("the mailbox is not listed after %d of %d takers have left", i, len(takers))
			}
			w.leave(box, &takers[i])
			w.leave(box, &takers[i]) // A receiver leaves when it ends, and again when it closes.
		}
		if w.hasTakers(box) {
			t.Fatal("the mailbox is still listed after all takers have left")
		}
	})
	if allocations > float64(len(takers)/10) {
		t.Errorf("%d takers joined and left with %v allocations", len(takers), allocations)
	}
}

// No reader of a long line sees the takers that have left it, and a taker that returns goes to the end.
func TestLongLineOmitsTakersThatLeft(t *testing.T) {
	box := [16]byte{1}
	var asked []string
	ask := func(f *fakeTaker) { asked = append(asked, f.name) }
	for reader, read := range map[string]func(*waitList[*fakeTaker]){
		"wake":  func(w *waitList[*fakeTaker]) { w.wake(box, 1) },
		"pass":  func(w *waitList[*fakeTaker]) { w.passOn(box, 1) },
		"on":    func(w *waitList[*fakeTaker]) { w.forEachOf(box, ask) },
		"each":  func(w *waitList[*fakeTaker]) { w.forEach(ask) },
		"close": func(w *waitList[*fakeTaker]) { w.close(ask) },
	} {
		for _, leaving := range []int{1, 30} {
			w := newWaitList[*fakeTaker]()
			var takers []*fakeTaker
			for i := range 100 {
				takers = append(takers, &fakeTaker{name: strconv.Itoa(i), asked: &asked})
				w.join(box, takers[i])
			}
			w.leave(box, takers[0])
			w.join(box, takers[0])
			for _, f := range takers[1 : 1+leaving] {
				w.leave(box, f)
			}
			var want []string
			for _, f := range append(takers[1+leaving:], takers[0]) {
				want = append(want, f.name)
			}
			asked = nil
			if read(w); !slices.Equal(asked, want) {
				t.Errorf("after %d takers left, %s saw %v, want %v", leaving, reader, asked, want)
			}
		}
	}
}

func TestWakeWaitsForTheLeaseOnItsWay(t *testing.T) {
	for name, tt := range map[string]struct {
		taken   int
		left    uint64
		asked   []string
		drained bool
	}{
		"it takes the message":  {1, 0, nil, true},
		"it takes several":      {2, 0, nil, false},
		"it leaves the message": {0, 1, []string{"a"}, false},
		"it fails":              {0, readyUnknown, []string{"a"}, false},
	} {
		w, box := newWaitList[*fakeTaker](), [16]byte{1}
		var asked []string
		for _, name := range []string{"a", "b", "c"} {
			w.join(box, &fakeTaker{name: name, want: 1, asked: &asked})
		}
		l := w.beginLease(box)
		w.wakeAfterLease(box, 1)
		if len(asked) > 0 {
			t.Errorf("%s: %v were asked before the lease had ended", name, asked)
		}
		w.endLease(box, l, tt.taken, tt.left)
		if !slices.Equal(asked, tt.asked) || w.isDrained(box) != tt.drained {
			t.Errorf("%s: %v were asked, and drained is %v", name, asked, w.isDrained(box))
		}
		asked = nil
		w.wakeAfterLease(box, 1)
		if len(asked) != 1 || w.isDrained(box) {
			t.Errorf("%s: the next wake has asked %v, and drained is %v", name, asked, w.isDrained(box))
		}
	}
}
