package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

// agedBucket speaks as much S3 as readers and prunes need, with millions of files. It has one real backup, and 16 days
// of older ones, of which it stores only the names. The last prune was a day ago.
type agedBucket struct {
	site    *site
	signer  atrest.Signer
	key     string // opens the real backup
	runs    []ID
	files   int      // of each older backup, with its manifest
	names   []string // sorted, below the signer's prefix
	deleted []atomic.Bool

	listings, requests, deletions atomic.Int64
}

// olderBytes is the size of each object of the older backups.
const olderBytes = 500_000

func newAgedBucket(b *testing.B, backups, files int) *agedBucket {
	s := newSite(b)
	key := must(age.GenerateHybridIdentity())
	s.o.Recipients[0] = key.Recipient().String()
	s.o.After = uint64(backups)
	s.backUp()
	a := &agedBucket{site: s, signer: atrest.NewSigner(s.o.Secret), key: key.String(), files: files}
	for name := range s.files {
		a.names = append(a.names, strings.TrimPrefix(name, s.prefix()))
	}
	for i := range backups {
		ago := 16 * day / time.Duration(backups) * time.Duration(backups-i)
		a.runs = append(a.runs, NewID(s.now.Add(-ago)))
		a.names = append(a.names, numberedName(listDir, uint64(i+1), a.runs[i]))
		for _, o := range a.objectsOf(a.runs[i]) {
			if o.Kind != KindSecrets || ago < SecretsLife+day {
				a.names = append(a.names, o.name())
			}
		}
	}
	slices.Sort(a.names)
	a.deleted = make([]atomic.Bool, len(a.names))
	return a
}

// objectsOf returns what an older run has written. The last two are its summary and its secrets.
func (a *agedBucket) objectsOf(run ID) []Object {
	objects := make([]Object, a.files-1)
	for i := range objects {
		id := sha256.Sum256(append(run[:], byte(i)))
		objects[i] = Object{Kind: KindRows, Run: run, ID: ID(id[:]), Size: olderBytes}
	}
	objects[0].Kind, objects[0].ID = KindRing, run
	objects[len(objects)-2].Kind = KindSummary
	objects[len(objects)-1].Kind = KindSecrets
	return objects
}

// manifest returns the manifest of an older backup, which also needs the rows of the one before it.
func (a *agedBucket) manifest(number uint64) []byte {
	run := a.runs[number-1]
	l := List{Number: number, Run: run, Point: run, Objects: a.objectsOf(run)}
	if number > 1 {
		l.Objects = append(l.Objects, a.objectsOf(a.runs[number-2])[:a.files-3]...)
	}
	return a.signer.Sign(a.site.prefix()+l.name(), l.append(nil))
}

func (a *agedBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.requests.Add(1)
	key := strings.TrimPrefix(r.URL.Path, "/"+s3test.Bucket+"/")
	name := strings.TrimPrefix(key, a.site.prefix())
	i, found := slices.BinarySearch(a.names, name)
	switch {
	case key == "":
		a.list(w, r)
	case !found || a.deleted[i].Load():
		s3test.Refuse(w, r, http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodDelete:
		a.deletions.Add(1)
		a.deleted[i].Store(true)
	case a.site.files[key] != nil:
		http.ServeContent(w, r, "", a.site.now, bytes.NewReader(a.site.files[key]))
	default:
		http.ServeContent(w, r, "", a.site.now, bytes.NewReader(a.manifest(numberOf(listDir, name))))
	}
}

// list answers with a page of at most 1,000 objects, or of their versions.
func (a *agedBucket) list(w http.ResponseWriter, r *http.Request) {
	a.listings.Add(1)
	query, top := r.URL.Query(), a.site.prefix()
	element, next := "Contents", "NextContinuationToken"
	if query.Has("versions") {
		element, next = "Version", "NextKeyMarker"
	}
	prefix, after := query.Get("prefix"), query.Get("start-after")+query.Get("continuation-token")
	after += query.Get("key-marker")
	i, _ := slices.BinarySearchFunc(a.names, max(prefix, after+" "), func(name, from string) int {
		return strings.Compare(top+name, from)
	})
	page, written := []byte("<ListBucketResult>"), a.site.now.UTC().Format(time.RFC3339)
	for n := 0; i < len(a.names) && strings.HasPrefix(top+a.names[i], prefix); i++ {
		key, size := top+a.names[i], olderBytes
		if a.deleted[i].Load() {
			continue
		} else if n++; n > 1000 {
			page = fmt.Appendf(page, "<IsTruncated>true</IsTruncated><%s>%s</%[1]s>", next, after)
			break
		} else if file := a.site.files[key]; file != nil {
			size = len(file)
		}
		page = fmt.Appendf(page, "<%s><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></%[1]s>",
			element, key, size, written)
		after = key
	}
	w.Write(append(page, "</ListBucketResult>"...))
}

// tasks do at a destination what the commands do.
var tasks = map[string]func(ctx context.Context, s *Series, key *Key){
	"verify": func(ctx context.Context, s *Series, _ *Key) {
		if v := must(s.Verify(ctx, must(s.Backup(ctx, 0, Head{})), Head{}, false, new(Progress))); v.Faults != nil {
			panic(v.Faults[0])
		}
	},
	"restore": func(ctx context.Context, s *Series, key *Key) {
		b := must(s.Open(ctx, must(s.Backup(ctx, 0, Head{})), []*Key{key}))
		must(must(b.Ledger(ctx, Head{})), b.Check(ctx))
	},
	"ls": func(ctx context.Context, s *Series, _ *Key) {
		var all []Restorable
		must(0, s.Each(ctx, func(l *List, err error) error {
			all = append(all, s.Restorable(must(l, err)))
			return nil
		}))
	},
	"prune": func(ctx context.Context, s *Series, _ *Key) { pruneAll(ctx, s, Retention{Keep: 15 * day}, false) },
	// The first prune with --thin deletes most files. A dry run remembers them just the same.
	"thin-dry-run": func(ctx context.Context, s *Series, _ *Key) {
		pruneAll(ctx, s, Retention{15 * day, 5 * time.Minute}, true)
	},
}

func pruneAll(ctx context.Context, s *Series, keep Retention, dry bool) {
	must(0, s.ListAll(ctx))
	p := must(s.Prune(ctx, keep, time.Now(), dry))
	if p.Failure != nil || p.Backups == 0 || slices.ContainsFunc(p.Kept, Restorable.Broken) {
		panic(fmt.Sprintf("%d backups were deleted, and others may be broken: %v", p.Backups, p.Failure))
	}
	must(s.RemoveLeftovers(ctx, false, time.Now(), dry))
	must(s.FormerSecrets(ctx))
}

// taskVariable makes the benchmark carry out one task. It holds the task, the destination, the signer and a key.
const taskVariable = "SEALMQ_TEST_TASK"

// BenchmarkBesideOlderBackups counts the requests of each task, and measures the peak resident memory of a process that
// does nothing else. The larger bucket has ten-second backups of mailboxes with ordering keys.
func BenchmarkBesideOlderBackups(b *testing.B) {
	if words := strings.Fields(os.Getenv(taskVariable)); len(words) > 0 {
		series := must(Find(b.Context(), must(destination.Open(words[1])), must(ParseSigner(words[2]))))
		tasks[words[0]](b.Context(), series, must(ParseKey(words[3])))
		os.Stdout.Write(must(os.ReadFile("/proc/self/status")))
		return
	}
	s3test.New(b) // It sets the credentials.
	for _, size := range []struct{ backups, files int }{{10_000, 101}, {16 * 8640, 34}} {
		b.Run(fmt.Sprint(size.backups, "x", size.files), func(b *testing.B) {
			a := newAgedBucket(b, size.backups, size.files)
			for _, task := range slices.Sorted(maps.Keys(tasks)) {
				b.Run(task, func(b *testing.B) { a.measure(b, task) })
			}
		})
	}
}

func (a *agedBucket) measure(b *testing.B, task string) {
	server := httptest.NewServer(a)
	defer server.Close()
	for b.Loop() {
		clear(a.deleted)
		child := exec.Command(os.Args[0], "-test.run=^$", "-test.bench=BesideOlderBackups", "-test.benchtime=1x")
		child.Env = append(os.Environ(), fmt.Sprintf("%s=%s s3://%s?endpoint=%s %s %s", taskVariable, task,
			s3test.Bucket, server.URL, SignerOf(a.site.o.Secret), a.key))
		output, err := child.CombinedOutput()
		_, peak, found := strings.Cut(string(output), "VmHWM:")
		if err != nil || !found {
			b.Fatalf("%v: %s", err, output)
		}
		b.ReportMetric(must(strconv.ParseFloat(strings.Fields(peak)[0], 64))/1024, "peak-MiB")
		b.ReportMetric(float64(len(a.names)), "files")
		b.ReportMetric(float64(a.listings.Swap(0)), "listings")
		b.ReportMetric(float64(a.deletions.Swap(0)), "deletions")
		b.ReportMetric(float64(a.requests.Swap(0)), "requests")
	}
}
