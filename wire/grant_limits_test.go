package wire

import (
	"bytes"
	"testing"
)

// FuzzGrantLimits checks that limits which are accepted are valid, and have one form.
func FuzzGrantLimits(f *testing.F) {
	good := GrantLimits{Rate{100, 1}, Rate{1 << 30, RateSeconds}}.value()
	for _, seed := range [][]byte{good, good[1:], append(good, 0), GrantLimits{Bytes: Rate{1, 0}}.value()} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		l, _, err := grantLimits(Options{{optionGrantLimits, value}})
		if err == nil && (!bytes.Equal(l.value(), value) || !l.Messages.Valid() || !l.Bytes.Valid()) {
			t.Errorf("%x is read as %+v", value, l)
		}
	})
}
