package ops

import (
	"os"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
)

func TestSavedBodyReplacesNoOther(t *testing.T) {
	dir, bodies := t.TempDir(), map[string]string{}
	for _, body := range []string{"first", "second", "first", "second"} {
		path, err := SaveBody(dir, 1, client.MessageID{}, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		bodies[path] = body
	}
	for path, want := range bodies {
		if got, err := os.ReadFile(path); string(got) != want {
			t.Errorf("%s has %q, want %q: %v", path, got, want, err)
		}
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 2 || len(bodies) != 2 {
		t.Errorf("the files are %v, and the returned paths %v", entries, bodies)
	}
}
