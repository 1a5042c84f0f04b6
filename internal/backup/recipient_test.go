package backup

import (
	"strings"
	"testing"
)

// classicKey is an X25519 key, as older versions of age-keygen make them.
const classicKey = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX"

func TestRefusedKeysAreNamed(t *testing.T) {
	_, hybrid, _ := NewKey()
	classic := must(ParseKey(classicKey)).text
	for key, want := range map[string]string{
		"age1yubikey1qwt50d05nh5vutpdzmlg5wn80xq5negm4uj9ghv0snvdd3yysf5yw3rhl3t": "age plugin",
		"age1tagpq1qqqq": "age plugin", "AGE-PLUGIN-YUBIKEY-1QQQQ": "age plugin",
		"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 ann@example": "SSH key", "-----BEGIN OPENSSH PRIVATE KEY-----": "SSH key",
		classic[:40]: "such a key begins", hybrid[:40]: "such a key begins",
	} {
		_, private := ParseKey(key)
		for _, err := range []error{CheckRecipients([]string{hybrid, key}), private} {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), key) {
				t.Errorf("%s: %v", key, err)
			}
		}
	}
	err := CheckRecipients([]string{hybrid, classic})
	if err == nil || !strings.Contains(err.Error(), "age-keygen -pq") {
		t.Errorf("a classic key beside a post-quantum one: %v", err)
	}
}

func TestClassicKeyOpensWhatItsRecipientHasWrapped(t *testing.T) {
	key := must(ParseKey(classicKey))
	const second = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	roots, _, err := parseRecipients([]string{key.text, second})
	if err != nil {
		t.Fatal(err)
	}
	if opened := must(key.Unwrap(must(roots[0].Wrap([]byte("secret"), nil)), nil)); string(opened) != "secret" {
		t.Errorf("it opens %q", opened)
	}
	if CheckRecipients([]string{second, "# A comment\n" + key.text}) == nil {
		t.Error("a recipient can have several lines")
	}
}
