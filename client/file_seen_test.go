package client

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"
	"time"
)

func openPins(t *testing.T, path string) *Pins {
	t.Helper()
	p, err := OpenPins(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Sync() })
	return p
}

func seenSample() *pinned {
	all, at := newPinned(), time.Date(2026, 11, 23, 10, 0, 0, 0, time.UTC)
	all.put(knownName{
		Pin{Name: "billing", Key: key(1), FirstSeen: at, Principal: "billing", Blocked: true},
		pinNote{[]formerKey{{key(2), 7}}, [][32]byte{key(3)}},
	})
	stranger := knownName{Pin: Pin{Name: "shop", Key: key(4), FirstSeen: at}}
	offerOwner("billing.in", "billing", stranger)(&all, &pinWrite{})
	all.setRecord("billing.in", &newestRecord{
		cluster: "ab", owner: "billing", key: key(1), mailbox: [16]byte{5}, hash: key(6), version: 7, notAfter: at,
		policy: 1, keys: []keyUse{{[8]byte{8}, at}},
	})
	all.hold(heldName{"h1.x", stranger})
	return &all
}

func TestSeenGolden(t *testing.T) {
	all := seenSample()
	b := marshalSeen(all)
	text := fmt.Appendf(nil, "%x\n", b)
	if *update {
		os.WriteFile("testdata/pins.seen.hex", text, 0o644)
	}
	if want, err := os.ReadFile("testdata/pins.seen.hex"); !bytes.Equal(text, want) {
		t.Errorf("%s%v", text, err)
	}
	back, _ := parsePins("", marshalPins(*all))
	if _, err := back.readFront(b); err != nil || !reflect.DeepEqual(&back, all) {
		t.Errorf("read back as %+v, %v", back, err)
	}
	for i := range b {
		changed := bytes.Clone(b)
		changed[i] ^= 1
		for _, bad := range [][]byte{changed, b[:i]} {
			if _, err := back.readFront(bad); err == nil {
				t.Errorf("damage at byte %d is not found", i)
			}
		}
	}
}

func FuzzSeenEntry(f *testing.F) {
	for entry, rest, ok := cutSeen(marshalSeen(seenSample())[len(seenHead):]); ok; entry, rest, ok = cutSeen(rest) {
		f.Add(entry)
	}
	f.Fuzz(func(t *testing.T, entry []byte) {
		all := seenSample()
		if all.readAppended(entry); len(entry) < seenEntryBytes/2 && all.readEntry(entry, true) == nil {
			if _, err := seenSample().readFront(marshalSeen(all)); err != nil {
				t.Error(err)
			}
		}
	})
}

// Processes append at once, one is cut off in mid-entry, and an older program rewrites pins.toml. No pin is lost.
func TestAppendedPinsSurvive(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pins.toml")
	var running sync.WaitGroup
	for process := range 3 {
		p := openPins(t, path)
		running.Go(func() {
			for i := range 20 {
				p.Check(fmt.Sprint(process, "-", i), key(1))
			}
		})
	}
	running.Wait()
	p := openPins(t, path)
	withLock(path+".lock", func() error {
		b, _ := os.ReadFile(p.beside(seenSuffix))
		os.WriteFile(p.beside(seenSuffix), append(b, 90, seenName, 0), 0o600)
		older, _, _ := readPins(path)
		older.pins["older"] = Pin{Name: "older", Key: key(2), FirstSeen: time.Now()}
		return os.WriteFile(path, marshalPins(older), 0o600)
	})
	p.Check("last", key(3))
	p.Sync()
	if all, _, err := readPins(path); len(all.pins) != 62 {
		t.Errorf("%d pins, %v", len(all.pins), err)
	}
	os.Remove(path)
	if all, err := p.List(); len(all) != 0 || err != nil {
		t.Errorf("without pins.toml there are %d pins, %v", len(all), err)
	}
}

// BenchmarkNewPin pins new names beside 1,000 and 50,000. Run it with -benchtime 5000x.
func BenchmarkNewPin(b *testing.B) {
	for _, known := range []int{1_000, 50_000} {
		b.Run(fmt.Sprint(known), func(b *testing.B) {
			p, _ := OpenPins(filepath.Join(b.TempDir(), "pins.toml"))
			defer p.Sync()
			for i := 0; i < known || b.Loop(); i++ {
				if _, err := p.Check(fmt.Sprint("name", i), key(1)); err != nil {
					b.Skip(err)
				}
			}
		})
	}
}
