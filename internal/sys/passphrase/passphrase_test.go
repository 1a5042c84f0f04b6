package passphrase

import (
	"slices"
	"strings"
	"testing"
)

const (
	clean   = "bär und katze"
	inUTF16 = "\xff\xfeb\x00\xe4\x00r\x00 \x00u\x00n\x00d\x00 \x00k\x00a\x00t\x00z\x00e\x00\r\x00\n\x00"
)

func TestPassphraseIsTheSameHoweverItIsSaved(t *testing.T) {
	for _, raw := range []string{
		clean, clean + "\r\n\r\n", "\ufeff" + clean + "\n", "ba\u0308r und katze", "\n " + clean + "\t\n", inUTF16,
	} {
		if got, err := ParseNew([]byte(raw)); string(got) != clean || string(Forms([]byte(raw))[0]) != clean {
			t.Errorf("%q: got %q, %v", raw, got, err)
		}
	}
}

func TestUnusablePassphraseIsRefusedWithItsCause(t *testing.T) {
	for raw, cause := range map[string]string{
		"": "empty", " \n": "empty", "ba\u0308r u katze": "fewer than 12", clean + "\n" + clean: "more than one line",
		"b\xe4r und katze": "not UTF-8", inUTF16[2:]: "not UTF-8", "\ufeff\ufeff" + clean: "invisible",
		inUTF16[:len(inUTF16)-5]: "damaged", strings.Repeat(clean, 400): "longer than 4096",
	} {
		_, err := ParseNew([]byte(raw))
		if err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), "katze") {
			t.Errorf("%.40q: %v", raw, err)
		}
	}
}

// Release 0.7.0 encrypted kits and root keys under the text with the mark.
func TestMarkAfterBlankLineIsPartOfThePassphrase(t *testing.T) {
	raw := []byte("\r\n\ufeff" + clean + "\r\n")
	if got, err := Parse(raw); string(got) != "\ufeff"+clean {
		t.Errorf("got %q, %v", got, err)
	}
	if !slices.ContainsFunc(Forms(raw), func(form []byte) bool { return string(form) == clean }) {
		t.Errorf("the forms lack the clean one: %q", Forms(raw))
	}
}

// Each form costs a run of Argon2id.
func TestPlainPassphraseHasOneForm(t *testing.T) {
	if forms := Forms([]byte("four words are enough")); len(forms) != 1 {
		t.Errorf("%q", forms)
	}
}
