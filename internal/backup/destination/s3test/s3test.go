// Package s3test is an S3 store in memory, with faults in front of it. Only tests import it.
package s3test

import (
	"cmp"
	"fmt"
	"io"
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

// Bucket is the one bucket of a Store.
const Bucket = "backups"

// A Fault answers a request in place of the store, or passes it on to next.
type Fault func(w http.ResponseWriter, r *http.Request, next http.Handler)

// A Store is an http.Handler. It is as choosy about writes as the choosiest real ones, and checks no signatures.
type Store struct {
	Backend *s3mem.Backend
	fake    http.Handler

	mu    sync.Mutex
	fault Fault
	days  int
	locks map[string]string // until when, by path
}

// New returns an empty store. For the rest of the test, the environment has credentials for it and for nothing else.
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
	s := &Store{Backend: s3mem.New(), locks: map[string]string{}}
	if err := s.Backend.CreateBucket(Bucket); err != nil {
		t.Fatal(err)
	}
	s.fake = gofakes3.New(s.Backend).Server()
	return s
}

// SetFault puts f in front of the store, or nothing if f is nil.
func (s *Store) SetFault(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
}

// Lock makes the bucket keep versions and lock new objects for some days. Earlier locks end.
func (s *Store) Lock(days int) {
	s.Backend.SetVersioningConfiguration(Bucket, gofakes3.VersioningConfiguration{Status: gofakes3.VersioningEnabled})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.days = days
	clear(s.locks)
}

// LockedUntil returns when the lock of an object ends, or zero.
func (s *Store) LockedUntil(key string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	until, _ := time.Parse(time.RFC3339, s.locks["/"+Bucket+"/"+key])
	return until
}

// Hide puts a delete marker on a key, as a plain delete does in a bucket that keeps versions.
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

// Refuse answers with an error of S3.
func Refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	io.Copy(io.Discard, r.Body)
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
}

func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	fault := s.fault
	s.mu.Unlock()
	if fault == nil {
		s.serve(w, r)
		return
	}
	fault(w, r, http.HandlerFunc(s.serve))
}

// LockHeader says until when an object is locked.
const LockHeader = "X-Amz-Object-Lock-Retain-Until-Date"

// serve adds object lock, which gofakes3 lacks.
func (s *Store) serve(w http.ResponseWriter, r *http.Request) {
	put, query := r.Method == http.MethodPut, r.URL.Query()
	s.mu.Lock()
	if put && s.days > 0 {
		s.locks[r.URL.Path] = cmp.Or(r.Header.Get(LockHeader), time.Now().AddDate(0, 0, s.days).Format(time.RFC3339))
	}
	days, until := s.days, s.locks[r.URL.Path]
	s.mu.Unlock()
	switch {
	case put && (r.Header.Get("Content-Md5") == "" || days == 0 && r.Header.Get(LockHeader) != ""):
		Refuse(w, r, http.StatusBadRequest, "InvalidRequest")
	case r.Header.Get("X-Amz-Trailer") != "", strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING"):
		Refuse(w, r, http.StatusNotImplemented, "NotImplemented")
	case query.Has("object-lock") && days == 0:
		Refuse(w, r, http.StatusNotFound, "ObjectLockConfigurationNotFoundError")
	case query.Has("object-lock"):
		fmt.Fprintf(w, "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
			"<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>%d</Days></DefaultRetention></Rule>"+
			"</ObjectLockConfiguration>", days)
	case query.Has("retention"):
		fmt.Fprintf(w, "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>", until)
	case r.Method == http.MethodDelete && query.Has("versionId") && until != "":
		Refuse(w, r, http.StatusForbidden, "AccessDenied")
	default:
		w.Header().Set(LockHeader, until)
		s.fake.ServeHTTP(w, r)
	}
}
