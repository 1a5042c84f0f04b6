package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

func TestCreateAllOrNone(t *testing.T) {
	for _, n := range []int{2, syncAllFrom} {
		dir, files := t.TempDir(), map[string][]byte{}
		for i := range n {
			files[strconv.Itoa(i)] = []byte{byte(i)}
		}
		taken := filepath.Join(dir, "1")
		if err := os.WriteFile(taken, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		err := CreateAll(dir, files)
		if left, _ := os.ReadDir(dir); !errors.Is(err, fs.ErrExist) || len(left) != 1 {
			t.Errorf("%v, and %d files are left", err, len(left))
		}
		if err := errors.Join(os.Remove(taken), CreateAll(dir, files)); err != nil {
			t.Fatal(err)
		}
		for name, want := range files {
			if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != string(want) {
				t.Errorf("%s has %v, %v", name, got, err)
			}
		}
	}
}
