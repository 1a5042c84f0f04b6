package clienttest_test

import (
	"slices"
	"testing"

	"github.com/sealmq/sealmq/client"
)

// A retained message keeps the key of its epoch through rotations. The key is destroyed when the retention has ended,
// long before its maximum age.
func TestRetainedMessageKeepsItsKey(t *testing.T) {
	ann, sam := annAndSam(t, client.TTLSetting(200*oneDay), client.KeepSetting(30*oneDay), client.KeysSetting(false))
	sam.send("old")
	ann.gets("old")
	file := ann.export() // With local keys, the export has none, so opening it shows what the keyring still has.
	weeks := func(n int) {
		for range n {
			ann.cluster.Advance(7*oneDay + oneDay/10)
			sam.send("new")
			ann.gets("new")
		}
	}
	weeks(4)
	if bodies, err := ann.unpack(file, ""); err != nil || !slices.Equal(bodies, []string{"old"}) {
		t.Fatalf("%q, %v", bodies, err)
	}
	weeks(2)
	_, err := ann.unpack(file, "")
	wantCode(t, err, client.CodeNoKey)
}
