package password

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCodesAreThoseOfRFC6238(t *testing.T) {
	seed := Seed("12345678901234567890")
	for seconds, want := range map[int64]string{59: "287082", 1111111109: "081804", 20000000000: "353130"} {
		if got := seed.Code(time.Unix(seconds, 0)); got != want {
			t.Errorf("at %d: got %s, want %s", seconds, got, want)
		}
	}
	for offset, want := range map[int64]bool{-60: false, -30: true, 0: true, 30: true, 60: false} {
		if step, ok := seed.Match("081804", time.Unix(1111111109+offset, 0)); ok != want || ok && step != 37037036 {
			t.Errorf("%d s later: got step %d, %v", offset, step, ok)
		}
	}
}

func TestHashKeepsItsCostAndIgnoresTheEncodingOfLetters(t *testing.T) {
	hash, err := NewHasher(Cost{KiB: 16, Passes: 2, Lanes: 2}).Hash(t.Context(), "caf\u00e9 au lait")
	if err != nil || !strings.HasPrefix(hash, "$argon2id$v=19$m=16,t=2,p=2$") {
		t.Fatal(hash, err)
	}
	for typed, want := range map[string]bool{"cafe\u0301 au lait": true, "cafe au lait": false, "": false} {
		if got, err := NewHasher(DefaultCost).Verify(t.Context(), hash, typed); got != want || err != nil {
			t.Errorf("%q: got %v, %v", typed, got, err)
		}
	}
}

func TestUnknownNamesCostAHashAndFourRunAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running, busy atomic.Int32
		h, release := NewHasher(DefaultCost), make(chan struct{})
		h.argon = func(_, _ []byte, passes, kiB uint32, lanes uint8, size uint32) []byte {
			if (Cost{kiB, passes, lanes}) != DefaultCost {
				t.Errorf("an unknown name costs %d KiB and %d passes", kiB, passes)
			}
			running.Add(1)
			<-release
			return make([]byte, size)
		}
		var tries sync.WaitGroup
		for range 100 {
			tries.Go(func() {
				if ok, err := h.Verify(t.Context(), "", "guess"); errors.Is(err, ErrBusy) {
					busy.Add(1)
				} else if ok || err != nil {
					t.Errorf("got %v, %v", ok, err)
				}
			})
		}
		if synctest.Wait(); running.Load() != 4 || busy.Load() != 100-4-maxWaiting {
			t.Errorf("%d hashes run, and %d were refused", running.Load(), busy.Load())
		}
		close(release)
		tries.Wait()
	})
}

func TestDelaysGrowAndEnd(t *testing.T) {
	d, from, now := NewDelays(), netip.MustParsePrefix("192.0.2.1/32"), time.Now()
	tries := 0
	for end := now.Add(24 * time.Hour); now.Before(end); tries++ {
		wait := d.Begin("ann", from, now)
		if now = now.Add(wait); wait > 15*time.Minute || wait > 0 && d.Begin("ann", from, now) != 0 {
			t.Fatalf("try %d has to wait for more than %v", tries, wait)
		}
	}
	if tries < 96 || tries > 112 {
		t.Errorf("a day allows %d tries", tries)
	}
	if d.Forget(now.Add(25 * time.Hour)); len(d.names.byKey)+len(d.networks.byKey) != 0 {
		t.Error("addresses are kept for more than a day")
	}
	for range 100 { // an outage is not the fault of whoever tries
		if d.Begin("ann", from, now) != 0 {
			t.Fatal("tries that were not checked cause a delay")
		}
		d.Cancel("ann", from)
	}
}

func TestStrangersCannotFillMemoryOrFlushAnAccount(t *testing.T) {
	d, now := NewDelays(), time.Now()
	for d.Admit("ann", now) {
	}
	for i := range maxKeys + 100 {
		from := netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})
		d.Begin(fmt.Sprint(i), netip.PrefixFrom(from, 32), now)
	}
	if len(d.names.byKey) > maxKeys || len(d.networks.byKey) > maxKeys || d.Admit("ann", now) {
		t.Errorf("there are %d names and %d networks, or the account is not delayed", len(d.names.byKey),
			len(d.networks.byKey))
	}
}
