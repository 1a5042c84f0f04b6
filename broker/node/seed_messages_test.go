package node

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/sealmq/sealmq/storage"
)

// The bytes that nodes exchange about a seed. They are in docs/reference/formats.md too, and a line here must never
// change.
func TestSeedMessageVectors(t *testing.T) {
	page := append(make([]byte, seedPageHeadBytes), "\x01k\x01v"...)
	sealSeedPage(page, []byte("question"), true)
	for _, v := range []struct {
		name, text string
		b          []byte
	}{
		{"begin", "0101" + "07000000000000000000000000000000",
			(&seedQuestion{what: seedBegin, id: [16]byte{7}}).append(nil)},
		{"page", "0102" + "07000000000000000000000000000000" + "02" + "0003010010", (&seedQuestion{
			what: seedPage, id: [16]byte{7}, store: storage.Keys, behind: []byte{1, 0, 0x10}}).append(nil)},
		{"digest", "0104" + "0002" + "0000000000000007",
			(&seedQuestion{what: seedDigest, group: 2, index: 7}).append(nil)},
		{"offer", "0105" + "0000000000010000" + "0002" + "00000000000000070000000000000001" +
			"00000000000000080000000000000002",
			(&seedOffer{5, 1 << 16, []storage.Applied{{Index: 7, Term: 1}, {Index: 8, Term: 2}}}).append(nil)},
		{"rows", "0101" + "8f40408b30ec03f754e7dfb65002040751330b79c9c893cde3605219a441a37d" + "016b0176", page},
	} {
		if got := hex.EncodeToString(v.b); got != v.text {
			t.Errorf("%s is %s, want %s", v.name, got, v.text)
		}
	}
}

func TestSeedMessages(t *testing.T) {
	q := seedQuestion{what: seedPage, id: [16]byte{7}, store: storage.Keys, behind: []byte{1, 0, 0x10}}
	b := q.append(nil)
	if got, err := parseSeedQuestion(b); err != nil || !reflect.DeepEqual(got, q) {
		t.Errorf("a question comes back as %+v, %v", got, err)
	}
	o := seedOffer{5, 1 << 16, []storage.Applied{{Index: 7, Term: 1}}}
	if got, err := parseSeedOffer(o.append(nil)); err != nil || !reflect.DeepEqual(got, o) {
		t.Errorf("an offer comes back as %+v, %v", got, err)
	}
	for n := range b {
		if _, err := parseSeedQuestion(b[:n]); err == nil {
			t.Errorf("a question of %d bytes is taken", n)
		}
	}
	page := append(make([]byte, seedPageHeadBytes), "rows"...)
	sealSeedPage(page, b, false)
	if rows, last, err := openSeedPage(page, b); err != nil || last || string(rows) != "rows" {
		t.Errorf("a page comes back as %q, %v, %v", rows, last, err)
	}
	if _, _, err := openSeedPage(page, append(b, 0)); err == nil {
		t.Error("a page answers another question")
	}
	for i := range page {
		changed := bytes.Clone(page)
		changed[i] ^= 1
		if _, _, err := openSeedPage(changed, b); err == nil {
			t.Errorf("a page is taken with byte %d changed", i)
		}
	}
}

func FuzzSeedMessages(f *testing.F) {
	f.Add((&seedQuestion{what: seedPage, behind: []byte{1}}).append(nil))
	f.Add((&seedOffer{5, 1, []storage.Applied{{Index: 7, Term: 1}}}).append(nil))
	f.Add(sampleSurvey().append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		parseSurvey(b, 1)
		if q, err := parseSeedQuestion(b); err == nil && !bytes.Equal(q.append(nil), b) {
			t.Errorf("%x is %+v, which is written otherwise", b, q)
		}
		if o, err := parseSeedOffer(b); err == nil && !bytes.Equal(o.append(nil), b) {
			t.Errorf("%x is %+v, which is written otherwise", b, o)
		}
		openSeedPage(b, b)
	})
}
