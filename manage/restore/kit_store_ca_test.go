package restore

import (
	"testing"

	"github.com/sealmq/sealmq/internal/backup"
)

func TestKitKeepsTheFormerStoreCA(t *testing.T) {
	const plain = "s3://vault/mq?endpoint=s3.example.com"
	const lost = plain + "&ca=/absent/ca.pem"
	for name, c := range map[string]struct {
		former, now, flag, want string
		fails                   bool
	}{
		"the file was lost with the site": {former: lost, now: lost, want: "former"},
		"the address names no file":       {former: plain, now: plain, want: "former"},
		"another store":                   {former: plain, now: plain + ":9000"},
		"another store with a lost file":  {former: plain, now: lost, fails: true},
		"a mistyped flag":                 {former: lost, now: lost, flag: "/absent/other.pem", fails: true},
	} {
		k := KitWriter{StoreCA: c.flag, Former: &backup.Kit{Destination: c.former, StoreCA: []byte("former")}}
		if got, err := k.chooseStoreCA(c.now); string(got) != c.want || (err != nil) != c.fails {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}
