package backup

import (
	"strings"
	"testing"
)

func TestKitPassphraseAsPeopleSaveIt(t *testing.T) {
	const want = "b\u00e4r und katze"
	utf16 := "\xff\xfe" + strings.Join(strings.Split("b?r und katze\r\n", ""), "\x00") + "\x00"
	for _, raw := range []string{
		want, want + "\r\n\r\n", "\ufeff" + want + "\n", "ba\u0308r und katze", " " + want + "\t\n",
		strings.Replace(utf16, "?", "\xe4", 1),
	} {
		if got, err := parseKitPassphrase([]byte(raw), false); got != want || err != nil {
			t.Errorf("%q: %q, %v", raw, got, err)
		}
	}
	for _, raw := range []string{
		"", "\n", "too short", want + " ", want + "\n" + want, "b\xe4r und katze", utf16[2:], strings.Repeat(want, 400),
	} {
		if _, err := parseKitPassphrase([]byte(raw), true); err == nil || strings.Contains(err.Error(), "katze") {
			t.Errorf("%.30q: %v", raw, err)
		}
	}
}
