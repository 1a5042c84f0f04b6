package envelope

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

func TestHeadersVectors(t *testing.T) {
	text, err := os.ReadFile("testdata/headers.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors []struct {
		What    string
		Value   hexed
		Headers map[string]string
	}
	if err := json.Unmarshal(text, &vectors); err != nil || len(vectors) == 0 {
		t.Fatal(len(vectors), err)
	}
	p := newParties(t, testNow, PolicySealed)
	s := p.open(t)
	r := p.mustAccept(t, s.Init())
	for _, v := range vectors {
		option := codec.AppendBytes([]byte{7}, v.Value)
		inside := append(append([]byte{0, 1}, option...), 0)
		o, err := r.Open(nil, testHeader, s.sealer.sealInside(testHeader, inside), 0)
		switch {
		case v.Headers == nil:
			if !errors.Is(err, ErrBadSeal) {
				t.Errorf("%s: %v", v.What, err)
			}
		case err != nil || !maps.Equal(o.Headers, v.Headers):
			t.Errorf("%s: %v, %v", v.What, o, err)
		case !bytes.Equal(o.Options.append(nil), option):
			t.Errorf("%s is written as %x", v.What, o.Options.append(nil))
		}
	}
}

// The first release skips an option that it does not know if it is not critical and has at most 1,024 bytes.
func TestHeadersCanBeSkipped(t *testing.T) {
	o := Options{Headers: map[string]string{"a": strings.Repeat("v", 1020)}}
	if b := o.append(nil); o.check() != nil || b[0]&0x80 != 0 || len(b) != 3+1024 {
		t.Errorf("tag %#x, %d bytes, %v", b[0], len(b), o.check())
	}
	if o.Headers["a"] += "v"; !errors.Is(o.check(), ErrTooLarge) {
		t.Errorf("a byte more: %v", o.check())
	}
}
