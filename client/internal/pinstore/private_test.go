package pinstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestPrivatePinsOutlastTheirFiles(t *testing.T) {
	for _, count := range []int{1, fewPins + 2} { // Later pins are appended to the files.
		dir := filepath.Join(t.TempDir(), "private")
		path := filepath.Join(dir, "pins.toml")
		var p, next Store
		if err := errors.Join(os.Mkdir(dir, 0o700), p.OpenPrivate(path)); err != nil {
			t.Fatal(err)
		}
		learn := func(name string) {
			t.Helper()
			if _, err := p.Check(name, key(1)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range count {
			learn(fmt.Sprint("peer", i))
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		learn("unwritten")
		if _, err := p.Check("peer0", key(2)); err == nil {
			t.Error("a pin has gone with its file")
		}
		if err := errors.Join(os.Mkdir(dir, 0o700), p.Sync(), next.OpenPrivate(path)); err != nil {
			t.Fatal(err)
		}
		if all, err := next.List(); len(all) != count+1 {
			t.Errorf("the next process has %d of %d pins: %v", len(all), count+1, err)
		}
	}
}
