package main

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

// TestBackupsInABucket runs testdata/bucket.txtar against a store that locks objects, and fails every sixth request in
// one way or another. "store MOOD" in the script makes it worse.
func TestBackupsInABucket(t *testing.T) {
	t.Parallel()
	store := s3test.NewForChildren(t)
	store.Lock(30)
	server := httptest.NewServer(store)
	t.Cleanup(server.Close)
	var requests atomic.Int64
	var mood atomic.Value
	store.SetFault(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		n, mood, bodies := requests.Add(1)%18, mood.Load(), strings.Contains(r.URL.Path, "/bodies")
		switch {
		// Later backups may share the bodies of a backup, but never its summary. No other fault may let this through.
		case mood == "keeps" && r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/summary"):
			s3test.Refuse(w, r, http.StatusForbidden, "AccessDenied")
		case n == 0, mood == "busy" && strings.Contains(r.URL.Path, "/summary"):
			s3test.Refuse(w, r, http.StatusServiceUnavailable, "SlowDown")
		case n == 6: // done, and the answer is lost
			next.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		case n == 12:
			io.CopyN(io.Discard, r.Body, r.ContentLength/2)
			panic(http.ErrAbortHandler)
		case mood == "refuses" && bodies:
			s3test.Refuse(w, r, http.StatusForbidden, "AccessDenied")
		case mood == "forgets" && bodies:
			s3test.Refuse(w, r, http.StatusNotFound, "NoSuchKey")
		case mood == "flips" && bodies:
			answer := httptest.NewRecorder()
			next.ServeHTTP(answer, r)
			maps.Copy(w.Header(), answer.Header())
			answer.Body.Bytes()[answer.Body.Len()/2] ^= 1
			w.Write(answer.Body.Bytes())
		case mood == "hurries":
			w.Header().Set("Date", time.Now().Add(10*time.Minute).UTC().Format(http.TimeFormat))
			fallthrough
		default:
			next.ServeHTTP(w, r)
		}
	})
	clitest.RunScripts(t, testscript.Params{
		Files: []string{"testdata/bucket.txtar"},
		Setup: func(e *testscript.Env) error {
			e.Setenv("BUCKET", "s3://"+s3test.Bucket+"/mq?endpoint="+server.URL)
			return nil
		},
		Cmds: clitest.Commands{
			"store": func(_ *testscript.TestScript, _ bool, args []string) { mood.Store(args[0]) },
			// unlock ends all locks, after a look at them.
			"unlock": func(ts *testscript.TestScript, _ bool, _ []string) {
				all, err := store.Backend.ListBucket(s3test.Bucket, nil, gofakes3.ListBucketPage{})
				ts.Check(err)
				for _, o := range all.Contents {
					left := time.Until(store.LockedUntil(o.Key)) / (24 * time.Hour)
					if strings.Contains(o.Key, "/secrets/") != (left >= 1 && left < 7) {
						ts.Fatalf("%s is locked for %d days", o.Key, left)
					}
				}
				store.Lock(0)
			},
		},
	})
}
