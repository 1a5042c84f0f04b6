package pinstore

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/store"
)

func TestPinsGolden(t *testing.T) {
	at := time.Date(2026, 11, 23, 10, 0, 0, 0, time.UTC)
	all := newPinned()
	all.pins["billing"] = Pin{Name: "billing", Key: key(1), FirstSeen: at}
	all.pins[`quo"te`] = Pin{Name: `quo"te`, Key: key(2), FirstSeen: at, Offered: key(3), OfferedAt: at.Add(time.Hour)}
	all.owners["team.box"] = owner{name: "billing"}
	all.owners["team.other"] = owner{name: "billing", offered: "mallory"}
	got := marshalPins(all)
	if *update {
		if err := os.WriteFile("../../testdata/pins.toml", got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile("../../testdata/pins.toml")
	if err != nil || string(got) != string(want) {
		t.Errorf("%v\n%s", err, got)
	}
	back, err := parsePins("pins.toml", got)
	if err != nil || !maps.Equal(back.pins, all.pins) || !maps.Equal(back.owners, all.owners) {
		t.Errorf("read back as %+v, %v", back, err)
	}
}

func TestPinsFileIsStrict(t *testing.T) {
	const good = "version = 1\n[pin.a]\nkey = \"" + "0101010101010101010101010101010101010101010101010101010101010101" +
		"\"\nfirst_seen = \"2026-11-23T10:00:00Z\"\n"
	for _, text := range []string{good, strings.Replace(good, "T10", " 10", 1)} {
		if _, err := parsePins("pins.toml", []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct{ old, new, want string }{
		{"version = 1", "version = 2", "pins.toml: format version 2"},
		{"version = 1\n", "", "version is missing"},
		{"version = 1", "version = 1\nextra = 2", `pins.toml:2: unknown key "extra"`},
		{"[pin.a]", "[nip.a]", `pins.toml:2: unknown key "nip"`},
		{"[pin.a]", "[pin.a.b]", `pins.toml:2: unknown key "b"`},
		{"key = \"01", "key = \"0z", "pins.toml:3: key must be"},
		{"key = \"01", "key = \"", "pins.toml:3: key must be"},
		{"key =", "yek =", `:3: unknown key "yek"`},
		{"2026-11-23T10:00:00Z", "yesterday", "first_seen must be a time"},
		{"first_seen = ", "offered = \"00\"\nfirst_seen = ", "offered must be"},
		{"[pin.a]", "[pin.a]\nx = 1", `unknown key "x"`},
		{"[pin.a]", "[mailbox.b]\nowner = \"\"\n[pin.a]", "pins.toml:3: owner is empty"},
		{"[pin.a]", "[mailbox.b]\nowner = \"a\"\noffered = \"a\"\n[pin.a]", "pins.toml:2: owner and offered must be"},
		{"[pin.a]", "[mailbox.b]\n[pin.a]", "owner is missing"},
	} {
		_, err := parsePins("pins.toml", []byte(strings.Replace(good, tt.old, tt.new, 1)))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q for %q: %v, want %q", tt.new, tt.old, err, tt.want)
		}
	}
	path := filepath.Join(t.TempDir(), "pins.toml")
	if err := os.WriteFile(path, []byte("nonsense"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := open(path); err == nil {
		t.Error("a file that is none was opened")
	}
	if err := errors.Join(os.WriteFile(path, []byte(good), 0o600), os.Chmod(path, 0o644)); err != nil {
		t.Fatal(err)
	}
	if _, err := open(path); err == nil {
		t.Error("a file that others may read was opened")
	}
}

func FuzzPins(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00=\x001\x00"))
	f.Add([]byte("version = 1\r\n[pin.\"a b\"]\r\nkey = \"\\u00e4\\\"\"\r\n"))
	f.Add(marshalPins(*seenSample()))
	f.Fuzz(func(t *testing.T, b []byte) {
		if pins, err := parsePins("f", b); err == nil {
			back, err := parsePins("f", marshalPins(pins))
			if err != nil || len(back.pins) != len(pins.pins) || len(back.owners) != len(pins.owners) {
				t.Errorf("%q does not survive being written: %v", b, err)
			}
		}
	})
}

func seenSample() *pinned {
	all, at := newPinned(), time.Date(2026, 11, 23, 10, 0, 0, 0, time.UTC)
	all.putName(knownName{
		Pin{Name: "billing", Key: key(1), FirstSeen: at, Principal: "billing", Blocked: true},
		pinNote{former: []formerKey{{key(2), 7}}, offers: [][32]byte{key(3)}},
	})
	stranger := knownName{Pin: Pin{Name: "shop", Key: key(4), FirstSeen: at}}
	offerOwner("billing.in", "billing", stranger)(&all, &pinWrite{})
	all.setRecord("billing.in", &Record{
		cluster: "ab", Owner: "billing", Key: key(1), Mailbox: [16]byte{5}, hash: key(6), Version: 7, notAfter: at,
		Policy: 1, keys: []keyUse{{[8]byte{8}, at}},
	})
	all.holdSender(heldName{"h1.x", stranger})
	return &all
}

func TestSeenGolden(t *testing.T) {
	all := seenSample()
	b := marshalSeen(all)
	text := fmt.Appendf(nil, "%x\n", b)
	if *update {
		os.WriteFile("../../testdata/pins.seen.hex", text, 0o644)
	}
	if want, err := os.ReadFile("../../testdata/pins.seen.hex"); !bytes.Equal(text, want) {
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
	new(store.Lock).With(path+".lock", func() error {
		b, _ := os.ReadFile(p.siblingPath(seenSuffix))
		os.WriteFile(p.siblingPath(seenSuffix), append(b, 90, seenName, 0), 0o600)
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
			p, _ := open(filepath.Join(b.TempDir(), "pins.toml"))
			defer p.Sync()
			for i := 0; i < known || b.Loop(); i++ {
				if _, err := p.Check(fmt.Sprint("name", i), key(1)); err != nil {
					b.Skip(err)
				}
			}
		})
	}
}

func FuzzStoredPins(f *testing.F) {
	vector := surely(hex.DecodeString("010107" + strings.Repeat("00", 31) + "eb94bf7a"))
	if h, err := parsePinsHead(vector); err != nil || !h.knownOnly || h.base != [32]byte{7} {
		f.Fatal(h, err)
	}
	f.Add(vector, surely(marshalPinsBase(seenSample())))
	f.Fuzz(func(t *testing.T, head, base []byte) {
		h, _ := parsePinsHead(head)
		h.parseWithBase(base)
	})
}
