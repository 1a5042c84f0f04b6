// Package s3test provides an in-memory S3 store with fault injection. Only tests import it.
package s3test

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

// Bucket is the name of a Store's only bucket.
const Bucket = "backups"

// A Fault either responds to a request in place of the store or passes it to next.
type Fault func(w http.ResponseWriter, r *http.Request, next http.Handler)

// A Store is an http.Handler. It validates writes as strictly as the strictest real stores, but checks no signatures.
type Store struct {
	Backend *s3mem.Backend
	fake    http.Handler

	mu      sync.Mutex
	fault   Fault
	dialect Dialect
	days    int
	locks   map[string]time.Time // until when, by path
}

// New returns an empty store with Amazon's dialect. For the rest of the test, the environment contains only this
// store's credentials.
func New(t testing.TB) *Store {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "credentials"))
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "config"))
	t.Setenv("AWS_ACCESS_KEY_ID", "test-key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test-secret")
	return NewForChildren(t)
}

// NewForChildren is like [New], but leaves the environment unchanged, so that the test can run in parallel. It is for
// tests in which only child processes with an environment of their own use the store.
func NewForChildren(t testing.TB) *Store {
	s := &Store{Backend: s3mem.New(), dialect: Amazon, locks: map[string]time.Time{}}
	if err := s.Backend.CreateBucket(Bucket); err != nil {
		t.Fatal(err)
	}
	s.fake = gofakes3.New(s.Backend).Server()
	return s
}

// SetFault passes all requests through f. A nil f removes the fault.
func (s *Store) SetFault(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
}

// Speak sets the store's dialect.
func (s *Store) Speak(d Dialect) {
	s.mu.Lock()
	s.dialect = d
	s.mu.Unlock()
	if d.AlwaysVersions {
		s.Lock(0)
	}
}

// Lock enables versioning, if the dialect supports it, and locks new objects for the given days. It clears earlier
// locks.
func (s *Store) Lock(days int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dialect.NoVersions {
		s.Backend.SetVersioningConfiguration(Bucket,
			gofakes3.VersioningConfiguration{Status: gofakes3.VersioningEnabled})
	}
	s.days = days
	clear(s.locks)
}

// Pass shortens all locks by d, as if that time had passed.
func (s *Store) Pass(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for path, until := range s.locks {
		s.locks[path] = until.Add(-d)
	}
}

// LockedUntil returns when an object's lock expires, or the zero time.
func (s *Store) LockedUntil(key string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.locks["/"+Bucket+"/"+key]
}

// Hide puts a delete marker on a key, as a plain delete does in a versioned bucket.
func (s *Store) Hide(key string) { s.Backend.DeleteObject(Bucket, key) }

// Keys returns the keys that have data in any version.
func (s *Store) Keys() (keys []string) {
	all, _ := s.Backend.ListBucketVersions(Bucket, nil, nil)
	for _, item := range all.Versions {
		if v, ok := item.(*gofakes3.Version); ok {
			keys = append(keys, v.Key)
		}
	}
	return slices.Compact(keys)
}

// Refuse responds with an S3 error.
func Refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	Answer{status, code, "no"}.ServeHTTP(w, r)
}

func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	faults := []Fault{s.dialect.front, s.fault}
	s.mu.Unlock()
	var h http.Handler = http.HandlerFunc(s.serve)
	for _, fault := range faults {
		if next := h; fault != nil {
			h = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fault(w, r, next) })
		}
	}
	h.ServeHTTP(w, r)
}

// LockHeader is the header that contains the expiry of an object's lock.
const LockHeader = "X-Amz-Object-Lock-Retain-Until-Date"

// serve adds object lock, which gofakes3 lacks.
func (s *Store) serve(w http.ResponseWriter, r *http.Request) {
	put, query := r.Method == http.MethodPut, r.URL.Query()
	s.mu.Lock()
	if put && s.days > 0 {
		asked, _ := time.Parse(time.RFC3339, r.Header.Get(LockHeader))
		s.locks[r.URL.Path] = cmp.Or(asked, time.Now().AddDate(0, 0, s.days).Truncate(time.Second))
	}
	d, days, until := s.dialect, s.days, s.locks[r.URL.Path]
	s.mu.Unlock()
	objectLock := days > 0 && !d.BucketRule
	switch {
	case put && (r.Header.Get("Content-Md5") == "" || !objectLock && r.Header.Get(LockHeader) != ""):
		Refuse(w, r, http.StatusBadRequest, "InvalidRequest")
	case r.Header.Get("X-Amz-Trailer") != "", strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING"):
		Refuse(w, r, http.StatusNotImplemented, "NotImplemented")
	case query.Has("object-lock") && !objectLock:
		d.NoLock.ServeHTTP(w, r)
	case query.Has("object-lock"):
		fmt.Fprintf(w, "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
			"<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>%d</Days></DefaultRetention></Rule>"+
			"</ObjectLockConfiguration>", days)
	case query.Has("retention") && objectLock && !until.IsZero():
		fmt.Fprintf(w, "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>",
			until.Format(time.RFC3339))
	case query.Has("retention"), query.Has("legal-hold"):
		Refuse(w, r, http.StatusNotFound, "NoSuchObjectLockConfiguration")
	case r.Method == http.MethodDelete && (query.Has("versionId") || d.NoVersions) && until.After(time.Now()):
		d.Locked.ServeHTTP(w, r)
	default:
		if objectLock && !until.IsZero() {
			w.Header().Set(LockHeader, until.Format(time.RFC3339))
		}
		s.fake.ServeHTTP(w, r)
	}
}
