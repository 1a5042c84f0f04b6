package envelope

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

var (
	labelledBox  = [16]byte{1}
	sampleLabels = Labels{7, map[string]string{"team": "größe", "a": ""}}
)

// countersigned returns the sample labels with the signatures of two successive keys.
func countersigned(t testing.TB, ids []*Identity) []byte {
	signed, err := ids[0].SignLabels("box", labelledBox, sampleLabels)
	if err == nil {
		signed, err = ids[1].CountersignLabels(signed, ids[0].public, "box", labelledBox)
	}
	if err != nil {
		t.Fatal(err)
	}
	return signed
}

func TestLabelsGolden(t *testing.T) {
	const path = "testdata/labels.hex"
	ids := generations(2)
	want := []byte("\x01\x00\x00\x00\x00\x00\x00\x00\x07\x02\x01a\x00\x04team\x07größe")
	message := codec.PAE("sealmq/mailbox-labels/v1", []byte("box"), labelledBox[:], want)
	want = slices.Concat(want, ed25519.Sign(ids[0].secret().key, message), ed25519.Sign(ids[1].secret().key, message))
	if got := countersigned(t, ids); !bytes.Equal(got, want) {
		t.Errorf("the labels do not have the documented format:\n%x\n%x", got, want)
	}
	if file, err := os.ReadFile(path); strings.TrimSpace(string(file)) != hex.EncodeToString(want) {
		t.Errorf("%s does not contain %x: %v", path, want, err)
	}
}

func TestLabelsAreBoundToKeyAndMailbox(t *testing.T) {
	ids := generations(3)
	signed := countersigned(t, ids)
	verify := func(signed []byte, by int, name string, id [16]byte) error {
		got, err := VerifyLabels(signed, ids[by].public, name, id)
		if err == nil && (got.Version != 7 || !maps.Equal(got.Values, sampleLabels.Values)) {
			t.Errorf("the labels are %v", got)
		}
		return err
	}
	for by := range 2 {
		if err := verify(signed, by, "box", labelledBox); err != nil {
			t.Error(err)
		}
	}
	wantError(t, "another key", verify(signed, 2, "box", labelledBox), ErrSignature)
	wantError(t, "another name", verify(signed, 1, "other", labelledBox), ErrSignature)
	wantError(t, "another id", verify(signed, 1, "box", [16]byte{2}), ErrSignature)
	eachChange(signed[:len(signed)-signatureBytes], func(what string, changed []byte) {
		if verify(changed, 0, "box", labelledBox) == nil {
			t.Errorf("%s is not detected", what)
		}
	})

	_, err := ids[1].CountersignLabels(signed, ids[2].public, "box", labelledBox)
	wantError(t, "countersigning for a key that has not signed", err, ErrSignature)
	third, err := ids[2].CountersignLabels(signed, ids[1].public, "box", labelledBox)
	if err != nil || verify(third, 1, "box", labelledBox) != nil || verify(third, 2, "box", labelledBox) != nil {
		t.Errorf("the last two keys do not verify: %v", err)
	}
	wantError(t, "the first of three keys", verify(third, 0, "box", labelledBox), ErrSignature)
}

func TestLabelLimits(t *testing.T) {
	id, full := generations(1)[0], map[string]string{}
	for i := range MaxLabels {
		full[fmt.Sprintf("%03d", i)] = strings.Repeat("x", MaxLabelBytes/MaxLabels-3)
	}
	signed, err := id.SignLabels("box", labelledBox, Labels{Values: full})
	if got, _ := ParseLabels(signed); err != nil || !maps.Equal(got.Values, full) {
		t.Errorf("the largest labels: %v", err)
	}
	for _, c := range []struct {
		key, value string
		want       error
	}{
		{"000", full["000"] + "x", ErrTooLarge}, {"", "", ErrMalformed},
		{"\xff", "", ErrMalformed}, {"000", "\xff", ErrMalformed},
	} {
		values := maps.Clone(full)
		values[c.key] = c.value
		_, err := id.SignLabels("box", labelledBox, Labels{Values: values})
		wantError(t, fmt.Sprintf("%q=%.5q", c.key, c.value), err, c.want)
	}
	full["000"], full["one more"] = "", ""
	_, err = id.SignLabels("box", labelledBox, Labels{Values: full})
	wantError(t, "too many", err, ErrTooLarge)
}

func FuzzParseLabels(f *testing.F) {
	ids := generations(2)
	f.Add(countersigned(f, ids))
	f.Add(append([]byte("\x0112345678\x02\x01a\x00\x01a\x00"), make([]byte, signatureBytes)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := parseLabels(b)
		if err != nil {
			wantClass(t, err, ErrMalformed, ErrUnsupported)
			return
		}
		again, err := ids[0].SignLabels("box", labelledBox, s.Labels)
		if err != nil || !bytes.Equal(again[:len(again)-signatureBytes], s.body) {
			t.Fatalf("another encoding of the same labels: %v", err)
		}
	})
}
