package destination

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

func deleteTogether(t *testing.T, store Store, names ...string) (errs []error) {
	remove, err := PrepareDeletes(t.Context(), store, names)
	check(t, err)
	for _, name := range names {
		if err := remove(t.Context(), name); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// The versions of one name lie on two pages, one name is hidden, and three pages have none of the names.
func TestPreparedDeletesLeaveNoVersion(t *testing.T) {
	s, address := fake(t)
	s.Lock(0)
	store, all := open(t, address), plant(t, s, 5000)
	for range 5 {
		check(t, store.Put(t.Context(), all[997], []byte{1}, time.Time{}))
	}
	s.Hide("site/" + all[1])
	var listings atomic.Int32
	s.SetFault(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if asks("versions")(r) {
			listings.Add(1)
		}
		next.ServeHTTP(w, r)
	})
	names := []string{all[0], all[1], all[997], all[4990], all[4999]}
	errs := deleteTogether(t, store, names...)
	left := s.Keys()
	if errs != nil || len(left) != len(all)-len(names) || listings.Load() != 3 ||
		slices.ContainsFunc(names, func(name string) bool { return slices.Contains(left, "site/"+name) }) {
		t.Errorf("%d keys are left after %d listings: %v", len(left), listings.Load(), errs)
	}
}

func TestPreparedDeletesFindWhatTheirListingLeftOut(t *testing.T) {
	s, address := fake(t)
	s.Lock(0)
	names := plant(t, s, 3)
	s.SetFault(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if asks("versions")(r) && !slices.Contains(names, strings.TrimPrefix(r.URL.Query().Get("prefix"), "site/")) {
			io.WriteString(w, "<ListVersionsResult></ListVersionsResult>")
		} else {
			next.ServeHTTP(w, r)
		}
	})
	if errs := deleteTogether(t, open(t, address), names...); errs != nil || len(s.Keys()) > 0 {
		t.Errorf("%q are left: %v", s.Keys(), errs)
	}
}

func TestPreparedDeletesHideNothing(t *testing.T) {
	for _, denied := range []string{"versions", "versioning"} {
		s, address := fake(t)
		s.Lock(0)
		store, names := open(t, address), plant(t, s, 2)
		s.SetFault(answers(s3test.Amazon.Denied, asks("versions"), asks(denied)))
		errs := deleteTogether(t, store, names...)
		shown, err := store.List(t.Context(), "")
		if check(t, err); len(errs) != 2 || len(shown) != 2 {
			t.Fatalf("%s denied: %d objects show: %v", denied, len(shown), errs)
		}
		is(t, errs[0], ErrVersionsUnknown)
	}
}
