package destination

import (
	"net/http/httptest"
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
			"c/r/20/b c/r/30/a ":  {{"c/r/20/a", Beginning("c/r/").Before}},
			"c/r/10/a ":           {{"c/r/", "c/r/2"}},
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
