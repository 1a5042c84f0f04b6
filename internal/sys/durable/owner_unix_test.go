//go:build !windows

package durable

import (
	"os"
	"testing"
)

func TestExposed(t *testing.T) {
	for _, tt := range []struct {
		mode         os.FileMode
		own, mounted bool // whether it is exposed as a file of one's own, and as a mounted secret
	}{
		{0o600, false, false}, {0o400, false, false}, {0o640, true, false}, {0o440, true, false}, {0o750, true, false},
		{0o660, true, true}, {0o644, true, true}, {0o604, true, true}, {0o601, true, true},
	} {
		if own, mounted := exposed(tt.mode, false), exposed(tt.mode, true); own != tt.own || mounted != tt.mounted {
			t.Errorf("%o: %v, as a mounted secret %v", tt.mode, own, mounted)
		}
	}
}
