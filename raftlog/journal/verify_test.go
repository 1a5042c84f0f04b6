package journal

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/internal/atrest"
)

// If a state block lists entries that an older segment does not hold, that segment is damaged.
func TestRunsMustBeInTheirSegment(t *testing.T) {
	rings, err := atrest.NewRings(testRoot{})
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Dir: filepath.Join(t.TempDir(), "journal"), Ring: rings.Ring(atrest.RingJournal)}
	if err := Create(o); err != nil {
		t.Fatal(err)
	}
	if err := o.applyDefaults(); err != nil {
		t.Fatal(err)
	}
	first, err := openSegment(&o, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer first.file.Close()
	r, err := startReplay(first, false)
	if err != nil {
		t.Fatal(err)
	}
	state := newLogState()
	state.ensureGroup(1).runs = []run{{segment: 1, first: 1, last: 5}}
	b := segmentBuilder{
		o: &o, number: 2, prev: r.lastTag, closed: []closedSegment{{number: 1, end: r.confirmed}}, state: state,
	}
	if b.spare, err = reserveSpare(&o, 1, firstPlace); err != nil {
		t.Fatal(err)
	}
	second, err := b.build()
	if err != nil {
		t.Fatal(err)
	}
	defer second.file.Close()
	_, err = Open(o)
	var d *DamagedError
	if !errors.As(err, &d) || d.File != first.path {
		t.Errorf("%v, want damage of %s", err, first.path)
	}
}
