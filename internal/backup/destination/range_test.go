package destination

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

func TestListingOfRanges(t *testing.T) {
	fake := s3test.New(t)
	fake.Lock(0)
	server := httptest.NewServer(fake)
	defer server.Close()
	for _, address := range []string{t.TempDir(), "s3://" + s3test.Bucket + "/p?endpoint=" + server.URL} {
		store, err := Open(address)
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		for name := range strings.FieldsSeq("c/i-1 c/r/10/a c/r/20/a c/r/20/b c/r/30/a c/s d/r") {
			if err := store.Put(t.Context(), name, []byte{1}, time.Time{}); err != nil {
				t.Fatal(err)
			}
		}
		for want, within := range map[string][]Range{
			"c/i-1 ":              {Beginning("c/i-")},
			"c/r/20/b c/r/30/a ":  {{After: "c/r/20/a", Before: Beginning("c/r/").Before}},
			"c/r/10/a ":           {{After: "c/r/", Before: "c/r/2"}},
			"c/i-1 c/s ":          {{Without: []string{"r/"}}},
			"c/i-1 c/r/30/a c/s ": {{Before: "c/r/10/a"}, {After: "c/r/20/b"}},
			"":                    {Beginning("c/x")},
		} {
			var listed, versions string
			objects, err := store.List(t.Context(), "c/", within...)
			for _, o := range objects {
				listed += o.Name + " "
			}
			histories, unversioned := store.ListVersions(t.Context(), "c/", within...)
			for _, h := range histories {
				versions += h.Name + " "
			}
			if err != nil || listed != want || unversioned != ErrNoVersions && versions != want {
				t.Errorf("%v at %s: %q, versions %q: %v, %v", within, address, listed, versions, err, unversioned)
			}
		}
	}
}

// listInPieces returns the names at a store, and how many listings had any.
func listInPieces(t *testing.T, store Store, enough int) (names []string, pieces int) {
	for r := (Range{Enough: enough}); ; pieces++ {
		objects, err := store.List(t.Context(), "", r)
		if check(t, err); len(objects) == 0 {
			return names, pieces
		}
		for _, o := range objects {
			names, r.After = append(names, o.Name), o.Name
		}
	}
}

func TestListingOfADirectoryEndsWithEnough(t *testing.T) {
	store := open(t, t.TempDir())
	want := strings.Fields("a-b a-c/d a.e a/b/c a/b/d a/c b c/d")
	for _, name := range want {
		check(t, store.Put(t.Context(), name, []byte{1}, time.Time{}))
	}
	for enough := 1; enough < 4; enough++ {
		if names, pieces := listInPieces(t, store, enough); !slices.Equal(names, want) || pieces < 2 {
			t.Errorf("%d at a time: %q in %d pieces", enough, names, pieces)
		}
	}
}

// plant stores many objects without requests, and returns their names in order.
func plant(t *testing.T, s *s3test.Store, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("d/%04d", i))
		key := "site/" + names[i]
		_, err := s.Backend.PutObject(s3test.Bucket, key, map[string]string{}, strings.NewReader("x"), 1, nil)
		check(t, err)
	}
	return names
}

func TestListingOfABucketEndsWithEnough(t *testing.T) {
	s, address := fake(t)
	want := plant(t, s, 2100)
	if names, pieces := listInPieces(t, open(t, address), 1001); !slices.Equal(names, want) || pieces != 2 {
		t.Errorf("%d names in %d pieces", len(names), pieces)
	}
}
