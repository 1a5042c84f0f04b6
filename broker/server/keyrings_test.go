package server

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

func TestKeptKeyringsNeverDisplaceTheCurrentOne(t *testing.T) {
	full := bytes.Repeat([]byte{1}, wire.KeyringBytes)
	small, large := keptKeyring{[32]byte{1}, 3, 4, []byte{1, 2}}, keptKeyring{sealed: full}
	for name, c := range map[string]struct {
		current    []byte
		kept, want []keptKeyring
	}{
		"none kept":    {[]byte{1}, nil, nil},
		"with a mark":  {[]byte{keyringsMark, 1, 7}, nil, nil},
		"kept is full": {[]byte{1}, []keptKeyring{large, small}, []keptKeyring{small}},
		"row is full":  {full, []keptKeyring{small}, nil},
	} {
		got := parseKeyrings(keyrings{c.current, c.kept}.marshal())
		if !reflect.DeepEqual(got, keyrings{c.current, c.want}) {
			t.Errorf("%s: got %d bytes and %d kept keyrings", name, len(got.current), len(got.kept))
		}
	}
}
