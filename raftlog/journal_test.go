package raftlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// plainRoot is a root key that does not encrypt.
type plainRoot struct{}

func (plainRoot) ID() string                         { return "plain" }
func (plainRoot) Wrap(key, _ []byte) ([]byte, error) { return append([]byte(nil), key...), nil }
func (plainRoot) Unwrap(wrapped, _ []byte) ([]byte, error) {
	return append([]byte(nil), wrapped...), nil
}

// disks are the journals of a testNet on file systems that can lose power.
type disks struct {
	c    *testNet
	ring *atrest.Ring
	fs   map[string]*crashfs.FS
}

func newDisks(t *testing.T, c *testNet) *disks {
	rings, err := atrest.NewRings(plainRoot{})
	must(t, err)
	d := &disks{c: c, ring: rings.Ring(atrest.RingJournal), fs: make(map[string]*crashfs.FS)}
	for _, name := range testNodes {
		d.fs[name] = crashfs.New()
		must(t, journal.Create(d.options(name)))
		d.open(name)
	}
	return d
}

func (d *disks) options(name string) journal.Options {
	return journal.Options{
		Dir: "journal", FS: d.fs[name], Ring: d.ring, Store: atrest.StoreID{1},
		SegmentBytes: 256 << 10, SpareSegments: 1,
	}
}

func (d *disks) open(name string) {
	j, err := journal.Open(d.options(name))
	must(d.c.t, err)
	d.c.nodes[name].journal = j
}

// powerCut cuts nodes off the network and cuts their power: what they wrote and did not sync may be lost.
func (d *disks) powerCut(names ...string) {
	for _, name := range names {
		d.c.net.cut(name, testNodes...)
	}
	after := make(map[string]*crashfs.FS)
	for _, name := range names {
		after[name] = d.fs[name].PowerCut(rand.New(rand.NewPCG(rand.Uint64(), 1)), rand.IntN(101))
	}
	d.c.stop(names...)
	d.c.net.heal()
	for _, name := range names {
		n := d.c.nodes[name]
		must(d.c.t, n.journal.Close())
		for g, m := range n.machines {
			n.machines[g] = m.crash()
		}
		d.fs[name] = after[name]
		d.open(name)
	}
	d.c.start(names...)
}

// TestPowerCuts cuts the power of one node or of all, while clients propose. The nodes use the real journal. Nothing
// that was acknowledged is lost.
func TestPowerCuts(t *testing.T) {
	cuts := 12
	if testkit.Long(t) {
		cuts = 500
	}
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0, 1)
		d := newDisks(t, c)
		c.start(testNodes...)
		h := &history{acked: make(map[string]uint64), refused: make(map[string]bool)}
		for i := range cuts {
			stop := make(chan struct{})
			done := make(chan struct{})
			go func() {
				defer close(done)
				h.clients(c, fmt.Sprint(i), stop)
			}()
			time.Sleep(time.Duration(500+rand.IntN(3000)) * time.Millisecond)
			if rand.IntN(2) == 0 {
				for _, n := range testNodes {
					c.nodes[n].machines[uint16(rand.IntN(2))].flush()
				}
			}
			switch rand.IntN(3) {
			case 0:
				close(stop)
				d.powerCut(testNodes...)
			case 1:
				close(stop)
				d.powerCut(testNodes[rand.IntN(3)])
			default:
				victim := testNodes[rand.IntN(3)]
				c.net.cut(victim, c.others(victim)...)
				time.Sleep(2 * time.Second)
				c.net.heal()
				close(stop)
			}
			<-done
		}
		texts := append(c.agree(0), c.agree(1)...)
		h.check(t, c, texts)
		c.stop(testNodes...)
		for _, n := range c.nodes {
			must(t, n.journal.Close())
		}
	})
}

// countedLog counts the reads of bodies.
type countedLog struct {
	Log
	reads int
}

func (l *countedLog) ReadAt(index, term uint64, off, n int) ([]byte, error) {
	l.reads++
	return l.Log.ReadAt(index, term, off, n)
}

func (l *countedLog) ReadPart(index, term uint64, part int) ([]byte, error) {
	l.reads++
	return l.Log.ReadPart(index, term, part)
}

// The journal decrypts 32 KiB for any read, so the bodies of a backlog must not each have a read of their own.
func TestNeighbouringBodiesShareARead(t *testing.T) {
	const size, bodies = 1000, 200
	data := make([]byte, size*bodies)
	for i := range data {
		data[i] = byte(rand.Uint32())
	}
	rings, err := atrest.NewRings(plainRoot{})
	must(t, err)
	d := &disks{ring: rings.Ring(atrest.RingJournal), fs: map[string]*crashfs.FS{"a": crashfs.New()}}
	o := d.options("a")
	must(t, journal.Create(o))
	j, err := journal.Open(o)
	must(t, err)
	defer j.Close()
	log := &countedLog{Log: j.Group(4)}
	must(t, log.SetTerm(1))
	must(t, log.Append([]journal.Entry{{Index: 1, Term: 1, Data: data}}))
	s, _ := newStores(nil)
	s.log = log
	read := func(off, n int, want []byte) {
		t.Helper()
		if got, err := s.readBody(1, 1, off, n); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%d bytes at %d are wrong: %v", n, off, err)
		}
	}
	for off := 0; off < len(data); off += size {
		read(off, size, data[off:][:size])
	}
	last, _ := journal.PartOf(len(data) - 1)
	if log.reads != last+1 {
		t.Errorf("%d reads for %d parts", log.reads, last+1)
	}
	for off := range len(data) - 2 { // across every boundary
		read(off, 3, data[off:][:3])
	}
	for _, wrong := range [][3]int{{1, len(data) - 1, 2}, {1, len(data), 1}, {1, 2 * len(data), 1}, {2, 0, 1}} {
		if _, err := s.readBody(1, uint64(wrong[0]), wrong[1], wrong[2]); err == nil {
			t.Errorf("there is a body with the term, offset and size %v", wrong)
		}
	}
	// The log's next entry at this index has another term, and other data.
	must(t, log.SetTerm(2))
	must(t, log.Append([]journal.Entry{{Index: 1, Term: 2, Data: data[1:]}}))
	if got, err := s.readBody(1, 2, 0, size); err != nil || !bytes.Equal(got, data[1:][:size]) {
		t.Errorf("the body of a replaced entry is wrong: %v", err)
	}
}
