package credentials

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

var example = Files{Identity: bytes.Repeat([]byte("secret\x00\xff"), 20), KnownOnly: {}, "unknown": []byte("kept")}

// The Node.js client reads the same file.
func TestFormatIsStable(t *testing.T) {
	if want, err := os.ReadFile("testdata/example.creds"); !bytes.Equal(example.Marshal(), want) {
		t.Errorf("%v\n%s", err, example.Marshal())
	}
}

func TestTextMayBeUTF16(t *testing.T) {
	wide := []byte("\xff\xfe" + strings.Join(strings.Split(string(example.Marshal()), ""), "\x00") + "\x00")
	if got, err := Parse(wide); !Recognize(wide) || !reflect.DeepEqual(got, example) {
		t.Errorf("%v, %v", got, err)
	}
	if got, err := example.ReplaceIn(wide); !bytes.Equal(got, example.Marshal()) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestTextSurvivesEditors(t *testing.T) {
	text := string(example.Marshal())
	for _, lineBreak := range []string{"\n", "\r\n", "\r", "\n    ", " \r\n\t", " ", ""} {
		wrap := func(text string) []byte {
			return []byte("key: |\n" + strings.ReplaceAll(text, "\n", lineBreak) + "other: 1")
		}
		if got, err := Parse(append([]byte("\ufeff"), wrap(text)...)); err != nil || !reflect.DeepEqual(got, example) {
			t.Errorf("%q: %v, %v", lineBreak, got, err)
		}
		next := Files{CA: make([]byte, 100)}
		if got, err := next.ReplaceIn(wrap(text)); err != nil || !bytes.Equal(got, wrap(string(next.Marshal()))) {
			t.Errorf("%q: %q, %v", lineBreak, got, err)
		}
	}
}

func TestVariable(t *testing.T) {
	for _, escape := range []string{`\n`, `\r\n`} {
		t.Setenv(Variable, strings.ReplaceAll(string(example.Marshal()), "\n", escape))
		if got, _, err := Read(InVariable); err != nil || !reflect.DeepEqual(got, example) {
			t.Errorf("%s: %v, %v", escape, got, err)
		}
	}
	t.Setenv(Variable, "/run/shop.creds")
	if _, _, err := Read(InVariable); err == nil || !strings.Contains(err.Error(), "SEALMQ_CONTEXT") {
		t.Errorf("a path: %v", err)
	}
}

func TestDamageIsNamed(t *testing.T) {
	text := strings.TrimSpace(string(example.Marshal()))
	first, last := len(comment+beginMarker), len(text)-len(endMarker)
	refuses := func(damaged string, want error) {
		t.Helper()
		if _, err := Parse([]byte(damaged)); err != want || !Recognize([]byte(damaged)) {
			t.Fatalf("%q: %v, want %v", damaged, err, want)
		}
	}
	for i := first; i < last; i++ {
		refuses(text[:i], errNoEnd)
		refuses(text[i:], errNoBeginning)
		if text[i] != '\n' {
			refuses(text[:i]+text[i+1:], errDamaged)
		}
	}
	refuses(text[:first]+text[first+1+lineLength:], errDamaged)
	refuses(comment, errNoBeginning)
	refuses(beginMarker+endMarker, errDamaged)
	refuses(text+text, errSeveral)
	refuses(text+strings.Repeat(" ", MaxBytes), errTooLarge)
}

func TestSecretIsNeverPrinted(t *testing.T) {
	text := string(example.Marshal())
	_, _, err := Read(text)
	printed := fmt.Sprintf("%v %s %q", err, example, example)
	if err == nil || strings.Contains(printed, "secret") || strings.Contains(printed, strings.Split(text, "\n")[2]) {
		t.Error(printed)
	}
}
