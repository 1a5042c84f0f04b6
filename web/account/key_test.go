package account

import (
	"bytes"
	"encoding/base64"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// vector was sealed with Node.js, as docs/internals/node-formats.md describes it. Clusters store such values for years.
var vector, _ = base64.StdEncoding.DecodeString(`
AQkJCQkJCQkJCQkJCQqMyZMvWjPyNPdsTEaCMlA1VP7IbAkVsHjVpLgAxQSKjYsq5RhgjiZXC584LqCfFspuR5BHfVZXlOAMHr/Sr/otflttOuNZ
kKjVVI/tghLt0c+hjKXopuRm7aaq+DvbMNB3X180Y31w5Aqcz36USRqv4XsyMBCc05UrLeOh2Lk6jFMC7rOE0KayusRscBrTLVr7/g+traCaAPHN
jOjpnoumbGeD0D6YrEhzW18nnzksAIITGTodkRSsSu7XWIUQXF1dqmUCVmxf76LLgPHvG3nIu8MNTEYsbmp3sKEQKbBHlrPe8Gp5egZtBbthg00J
tR3KIuLc9b4E3+s4IJ/HDi+D/RTiW3hCsyGPQ9hoQgeFg9KBEyZJfy8Z4E8GY3+uVDuze8LnOhESTnVSJFqFjmh0D0hsE46ibjDEHL4AocKP1Th0
VGs4gAIVmUZsmymdkZTPQkSjwoPwpX1aj7yu3yrk7QyIjyTelwMXEwPOlMayzzMDaC7TE+7h+IcS+Nkhwup4hM+Mo9QWGKHkf5KLM0gkuyrUH2Cm
r2woFlRiOo1BKBj8fqIC5FjRR9+NwQ==`)

var (
	vectorKey = NewKey([KeyBytes]byte(bytes.Repeat([]byte{7}, KeyBytes)))
	vectorID  = [8]byte{1, 2, 3, 4, 5, 6, 7, 8}
)

func TestVector(t *testing.T) {
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)
	want := Credentials{
		Passkeys:   []Passkey{{[]byte{1}, []byte{2}, "a.example", 3, true, "l", at, at}},
		Password:   &Password{"h", []byte{4}, 5, at},
		Provider:   &Subject{"i", "s"},
		SignIns:    []SignIn{{at, netip.MustParseAddr("192.0.2.1"), wire.MethodPassword, true}},
		Generation: 6, ChangedBy: "c",
	}
	if got, err := vectorKey.open("ann", vectorID, vector); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzOpen(f *testing.F) {
	f.Add("eve", byte(1), vector)
	f.Add("ann", byte(2), vector)
	f.Add("ann", byte(1), vector[:5])
	f.Add("ann", byte(1), append([]byte{2}, vector[1:]...))
	f.Fuzz(func(t *testing.T, name string, first byte, sealed []byte) {
		id := vectorID
		id[0] = first
		_, err := vectorKey.open(name[:min(len(name), 64)], id, sealed)
		if genuine := name == "ann" && id == vectorID && bytes.Equal(sealed, vector); genuine != (err == nil) {
			t.Errorf("got %v", err)
		}
	})
}
