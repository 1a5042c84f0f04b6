package backup

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"
)

func TestKeyFilesAsPeopleSaveThem(t *testing.T) {
	for _, text := range []string{"a\nb", "# mine\r\n a \r\n\r\nb\r\n", "\ufeffa\rb", "\xff\xfea\x00\n\x00b\x00"} {
		if lines, err := keyLines(strings.NewReader(text)); err != nil || !slices.Equal(lines, []string{"a", "b"}) {
			t.Errorf("%q: %q, %v", text, lines, err)
		}
	}
}

func TestKeyFileWithoutEnd(t *testing.T) {
	if _, err := keyLines(rand.Reader); err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Error(err)
	}
}

func TestSSHKeyIsNotTakenForAPath(t *testing.T) {
	if _, err := readRecipients([]string{"ssh-ed25519 AAAAC3Nza"}); err == nil ||
		!strings.Contains(err.Error(), "an SSH key") {
		t.Error(err)
	}
}
