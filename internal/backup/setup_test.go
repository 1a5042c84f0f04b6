package backup

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

func sampleSummary() Summary {
	return Summary{
		Format: 6, Level: 4, Incarnation: 1, Node: "n1", StoreRows: []byte{1, 'k', 1, 'v'}, Digests: [][32]byte{{}},
		Setup: &Setup{
			Nodes: []NodeSetup{{
				"n1", []Authority{{"peer", [8]byte{9}, 1000}}, []Setting{{"log.names", "true"}}, []string{"zone"}, nil,
			}},
			Silent: []string{"n2"}, EveryMillis: 256, RateBytes: 2, Recipients: []string{"age1"},
			Inherited: []string{"root_key"},
		},
	}
}

// The bytes are those of docs/reference/formats.md, and never change. The first form is that of version 0.2.0.
func TestFormsOfASummary(t *testing.T) {
	zeros := strings.Repeat("00", 32)
	head, tail := "06 04 0000000000000001 026e31 00"+zeros, "016b0176 01"+zeros
	setup := "01 01 026e31 01 0470656572 0900000000000000 00000000000003e8 01 096c6f672e6e616d6573 0474727565" +
		"01 047a6f6e65 01 026e32 0000000000000100 0000000000000002 01 0461676531 01 08726f6f745f6b6579"
	plain := sampleSummary()
	plain.Setup = nil
	forms := map[string]Summary{head + "04" + tail: plain, head + "5b 00 55" + setup + tail: sampleSummary()}
	for text, s := range forms {
		want := must(hex.DecodeString(strings.ReplaceAll(text, " ", "")))
		if got := s.append(nil); !bytes.Equal(got, want) {
			t.Errorf("wrote %x, not\n%x", got, want)
		}
		if got, err := parseSummary(want); err != nil || !reflect.DeepEqual(got, s) {
			t.Errorf("read %+v, %v", got, err)
		}
	}
}

// Version 0.2.0 has to come as far as the level, or it would not say that the backup is of a newer version.
func TestReleasedProgramParsesASummaryWithASetup(t *testing.T) {
	s := sampleSummary()
	b := s.append(nil)
	r := codec.NewReader(b)
	_, level, _, _, _, _, _ := r.U8(), r.U8(), r.U64(), r.Bytes8(), r.Bytes8(), r.Array32(), r.Bytes(len(b))
	for range r.Count(len(b), 32) {
		r.Array32()
	}
	if r.Done() != nil || level != 4 {
		t.Errorf("level %d, %v", level, r.Done())
	}
}

func TestSetupsThatAreRefused(t *testing.T) {
	for i, spoil := range []func(*Setup){
		func(s *Setup) { s.Nodes[0].Settings[0].Value = "true\nroot_key" },
		func(s *Setup) { s.Nodes[0].Omitted[0] = "\x1b[2J" },
		func(s *Setup) { s.Nodes[0].Omitted[0] = strings.Repeat("z", maxWordBytes+1) },
		func(s *Setup) { s.Inherited[0] = "" },
		func(s *Setup) { s.Recipients = slices.Repeat(s.Recipients, MaxRecipients+1) },
		func(s *Setup) { s.EveryMillis = -1 },
	} {
		s := sampleSummary()
		spoil(s.Setup)
		if _, err := parseSummary(s.append(nil)); err == nil || errors.Is(err, ErrVersion) {
			t.Errorf("%d: %v", i, err)
		}
	}
	if _, err := parseSetup([]byte{shapeVersion + 1}); !errors.Is(err, ErrVersion) {
		t.Errorf("a later version: %v", err)
	}
}

func TestUnfinished(t *testing.T) {
	s := sampleSummary().Setup
	s.Inherited = append(s.Inherited, UnfinishedBackups, "zone")
	s.Nodes = append(s.Nodes, NodeSetup{Omitted: []string{"operator.listen", "zone"}})
	if got := strings.Join(s.Unfinished(), " "); got != "backups operator.listen root_key zone" {
		t.Error(got)
	}
	for i := range maxSetupItems {
		s.Inherited = append(s.Inherited, fmt.Sprint("a", i))
	}
	if got := s.Unfinished(); len(got) != MaxUnfinished || got[0] != UnfinishedBackups {
		t.Error(got)
	}
}

// A recipient may have been replaced because its key was stolen.
func TestOlderBackupBringsNoReplacedRecipientBack(t *testing.T) {
	s := newSite(t)
	backUp := func() *List {
		r := must(s.begin())
		defer r.Close()
		return must(r.Finish(t.Context(), &Summary{Setup: &Setup{Recipients: s.o.Recipients}}))
	}
	first, keys := backUp(), s.keys
	carried := func() int { return len(must(s.find().Open(t.Context(), first, keys)).Summary.Setup.Recipients) }
	if backUp(); carried() != 2 {
		t.Error("recipients that still hold are left out")
	}
	s.newRecipients()
	keys = append(keys, s.keys...)
	if backUp(); carried() != 0 {
		t.Error("replaced recipients come back")
	}
}
