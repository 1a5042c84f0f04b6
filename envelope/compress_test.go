package envelope

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"runtime"
	"testing"
)

func TestBodyVectors(t *testing.T) {
	var vectors []struct {
		Name, Inside, Body string
		Large              uint64
		Bad                bool
	}
	text, err := os.ReadFile("testdata/bodies.json")
	if err = errors.Join(err, json.Unmarshal(text, &vectors)); err != nil {
		t.Fatal(err)
	}
	for _, v := range vectors {
		var o Opened
		inside, _ := hex.DecodeString(v.Inside)
		if err := o.readPlaintext(inside, len(inside)); v.Bad {
			wantError(t, v.Name, err, ErrBadSeal)
		} else if err != nil || string(o.Body) != v.Body || o.LargeBytes != v.Large {
			t.Errorf("%s: %+v, %v", v.Name, o, err)
		}
	}
}

func TestCompressedBombIsRefused(t *testing.T) {
	bomb := []byte{0x28, 0xb5, 0x2f, 0xfd, 0, 0x50}                                         // does not say its length
	bomb = append(append(bomb, bytes.Repeat([]byte{0x02, 0, 0x10, 'a'}, 8192)...), 1, 0, 0) // 1 GiB
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, size := range []uint64{1, MaxBodyBytes, 1 << 30} {
		_, err := Decompress(bomb, size)
		wantError(t, "a bomb", err, ErrBadSeal)
	}
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 32<<20 {
		t.Errorf("it took %d bytes", after.TotalAlloc-before.TotalAlloc)
	}
}

func FuzzCompress(f *testing.F) {
	f.Add([]byte("short"), uint32(5))
	f.Add(make([]byte, 100_000), uint32(0))
	f.Add(Compress(make([]byte, 100)), uint32(100))
	f.Fuzz(func(t *testing.T, b []byte, size uint32) {
		if body, err := Decompress(b, uint64(size)); err == nil && len(body) != int(size) {
			t.Fatalf("%d bytes for %d", len(body), size)
		}
		if packed := Compress(b); packed != nil && len(b) <= MaxBodyBytes {
			if body, err := Decompress(packed, uint64(len(b))); !bytes.Equal(body, b) || len(packed) >= len(b) {
				t.Fatalf("%d bytes of %d: %v", len(packed), len(b), err)
			}
		}
	})
}
