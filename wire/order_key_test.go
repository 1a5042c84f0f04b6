package wire

import (
	"encoding/hex"
	"strings"
	"testing"
)

// The vectors were computed from docs/reference/protocol.md by an independent program.
func TestOrderKeyVectors(t *testing.T) {
	counting := [16]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	for _, v := range []struct {
		mailbox   [16]byte
		key, hash string
	}{
		{counting, "order-17", "0842960db45c655c"},
		{[16]byte{}, "order-17", "3a3ade895f11fe04"},
		{counting, "\x00", "b1c90e2684bb8af3"},
		{counting, "Zoë", "66b64d804b925043"},
		{counting, strings.Repeat("k", OrderKeyBytes), "058f2ab0eb9a7c35"},
	} {
		if got := HashOrderKey(v.mailbox, v.key); hex.EncodeToString(got[:]) != v.hash {
			t.Errorf("mailbox %x, key %q: got %x, want %s", v.mailbox, v.key, got, v.hash)
		}
	}
}
