package envelope

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/lineage"
)

var rekeyedAt = time.Date(2026, 11, 23, 10, 0, 0, 0, time.UTC)

// generations returns n keys of one identity, each the successor of the one before.
func generations(n int) (all []*Identity) {
	for i := range n {
		id, _ := newIdentity("billing", bytes.Repeat([]byte{byte(i + 1)}, 32))
		if i > 0 {
			id.Succeed(all[i-1], rekeyedAt)
		}
		all = append(all, id)
	}
	return all
}

func TestLineage(t *testing.T) {
	ids := generations(lineage.MaxSteps + 2)
	last := ids[len(ids)-1]
	l, err := lineage.Verify(last.Lineage(), last.public)
	if err != nil || l.Since(ids[0].public) != nil || len(l.Since(ids[1].public)) != lineage.MaxSteps {
		t.Fatalf("%d steps, %v", len(l.Steps), err)
	}
	l.Steps = append(l.Steps[:1], l.Steps[2:]...)
	if _, err := lineage.Verify(l.Marshal(), last.public); err == nil {
		t.Error("a step is missing")
	}
	if ids[0].Succeed(ids[1], rekeyedAt) == nil {
		t.Error("a former key comes back")
	}
	good := ids[1].Lineage()
	for i := range good {
		changed := bytes.Clone(good)
		changed[i] ^= 1
		for _, bad := range [][]byte{changed, good[:i]} {
			if _, err := lineage.Verify(bad, ids[1].public); err == nil {
				t.Errorf("a change at byte %d is not found", i)
			}
		}
	}
}

// The file has the lineage of the seeds 01 01 … and 02 02 …, and what the second keeps of the first.
func TestFormerGolden(t *testing.T) {
	const path = "testdata/former.hex"
	ids := generations(2)
	fresh, _ := ids[1].MarshalFormer()
	if *update {
		os.WriteFile(path, fmt.Appendf(nil, "%x\n%x\n", ids[1].Lineage(), fresh), 0o644)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	steps, _ := hex.AppendDecode(nil, bytes.Fields(text)[0])
	stored, _ := hex.AppendDecode(nil, bytes.Fields(text)[1])
	for _, b := range [][]byte{stored, fresh} {
		id, _ := ParseIdentity(ids[1].Marshal())
		if err := id.UnmarshalFormer(b); err != nil || !bytes.Equal(id.Lineage(), steps) {
			t.Fatalf("%x, %v", id.Lineage(), err)
		}
		for i, after := range []time.Duration{formerDedupFor, formerDedupFor + time.Minute} {
			if id.DedupAt(rekeyedAt.Add(after)).KeyedID([16]byte{}, "k") != ids[i].KeyedID([16]byte{}, "k") {
				t.Errorf("after %v, ids are not those of key %d", after, i)
			}
		}
		for i := range b {
			if b[i] ^= 1; id.UnmarshalFormer(b) == nil || id.UnmarshalFormer(b[:i]) == nil {
				t.Errorf("a change at byte %d is not found", i)
			}
			b[i] ^= 1
		}
	}
}

func FuzzFormer(f *testing.F) {
	id := generations(3)[2]
	sealed, _ := id.MarshalFormer()
	f.Add(sealed)
	f.Add(id.Lineage())
	f.Fuzz(func(t *testing.T, b []byte) {
		id.UnmarshalFormer(b)
		if l, err := lineage.Verify(b, id.public); err == nil && !bytes.Equal(l.Marshal(), b) {
			t.Error("a lineage has two forms")
		}
	})
}
