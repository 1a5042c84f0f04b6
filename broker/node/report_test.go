package node

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/internal/disks"
)

// The bytes of a report. They are in docs/internals/node-formats.md too, and a line here must never change.
func TestReportVector(t *testing.T) {
	const first = "000001a3185c5000" + "0000003f00000000" + "0000000100000000" + "02" + "07"
	const text = "04" + first + "01" + "ba7816bf" + "00000000000000000000000000000000000000000000000000000000"
	want := report{
		wallMillis: 1_800_000_000_000, disk: disks.Usage{Total: 0x3f << 32, Free: 1 << 32}, lacks: LacksBodies,
		level: 7,
	}
	old, _ := hex.DecodeString("03" + first)
	if r, ok := parseReport(old); !ok || r != want {
		t.Errorf("version 3 comes as %+v, %v", r, ok)
	}
	want.noVote, want.settings = true, digestsOf([]Setting{{"key", "abc"}})
	old, _ = hex.DecodeString(text)
	if r, ok := parseReport(old); !ok || r != want {
		t.Errorf("version 4 comes as %+v, %v", r, ok)
	}
	want.writeTime = 400 * time.Millisecond
	b := want.append(nil)
	if fifth := "05" + text[2:] + "0190"; hex.EncodeToString(b) != fifth {
		t.Errorf("the report is %x, want %s", b, fifth)
	}
	if r, ok := parseReport(b); !ok || r != want {
		t.Errorf("comes back as %+v, %v", r, ok)
	}
	for name, b := range map[string][]byte{
		"nothing": nil, "no version": append([]byte{0}, b[1:]...), "cut": b[:20],
		"of an older version": append([]byte{2}, b[1:]...),
	} {
		if _, ok := parseReport(b); ok {
			t.Errorf("%s is taken", name)
		}
	}
	if r, ok := parseReport(append([]byte{6}, append(b[1:len(b):len(b)], 9, 9)...)); !ok || r.lacks != LacksBodies {
		t.Errorf("of a later version: %+v, %v", r, ok)
	}
}

// The digest of a majority is right. Without a majority, no node copies a snapshot because of a digest.
func TestWhoDiffers(t *testing.T) {
	own, other, third := [32]byte{1}, [32]byte{2}, [32]byte{3}
	for _, test := range []struct {
		others  [][32]byte
		members int
		want    comparisonResult
	}{
		{[][32]byte{own, own}, 3, differsNobody}, {[][32]byte{own}, 3, differsNobody},
		{[][32]byte{own, other}, 3, differsThere},
		{[][32]byte{other, other}, 3, differsHere}, {[][32]byte{other}, 3, differsDisputed},
		{[][32]byte{other, third}, 3, differsDisputed}, {[][32]byte{own}, 5, differsUnknown},
		{nil, 3, differsUnknown}, {[][32]byte{other, other, third}, 5, differsDisputed}, {nil, 1, differsNobody},
	} {
		said := map[string][32]byte{"own": own}
		for i, digest := range test.others {
			said[string(rune('a'+i))] = digest
		}
		if got := compareDigests(own, said, test.members); got != test.want {
			t.Errorf("others have %x of %d: %v, want %v", test.others, test.members, got, test.want)
		}
	}
}

// A node of 0.4.0 knows only the flag for a node without clients. Without it, that node would give groups back.
func TestEarlierVersionsGiveASickNodeNoGroups(t *testing.T) {
	for _, sick := range []report{{slowDisk: true}, {stalled: true}} {
		if r, _ := parseReport(sick.append(nil)); !r.declinesToLead {
			t.Errorf("%+v arrives as %+v", sick, r)
		}
	}
}
