package backup

import (
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

// TestCycleInEachStore sets backups up in each dialect of S3 and each kind of bucket, makes and verifies some, and ends
// their secrets: by a node, by prune, and behind a delete marker.
func TestCycleInEachStore(t *testing.T) {
	for _, d := range s3test.Dialects {
		for _, kind := range []string{"plain", "versioned", "locked"} {
			if kind == "plain" && d.AlwaysVersions || kind == "versioned" && d.NoVersions {
				continue
			}
			t.Run(d.Name+"/"+kind, func(t *testing.T) { cycle(t, d, kind) })
		}
	}
}

func cycle(t *testing.T, d s3test.Dialect, kind string) {
	ctx, s, fake := t.Context(), newSite(t), s3test.New(t)
	server := httptest.NewServer(fake)
	defer server.Close()
	fake.Speak(d)
	if days, ok := map[string]int{"versioned": 0, "locked": 30}[kind]; ok {
		fake.Lock(days)
	}
	signer := SignerOf(s.o.Secret)
	found, _, err := Trial{s.o.Cluster, signer, ID{1}}.Begin(ctx, "s3://"+s3test.Bucket+"?endpoint="+server.URL, 0)
	if err != nil {
		t.Fatal(err)
	}
	promised := strings.Contains(strings.Join(found.Notes, " "), "for 6 days after the last backup")
	if promised != (kind == "locked" && !d.BucketRule) {
		t.Errorf("init says %q", found.Notes)
	}
	store := must(destination.Open(found.Address))
	defer store.Close()
	secrets := func() []string {
		return slices.DeleteFunc(fake.Keys(), func(key string) bool { return !strings.Contains(key, secretsDir) })
	}
	var last *Run
	for _, age := range []time.Duration{9 * day, 8 * day, 5 * day, time.Hour} {
		s.o.Point, s.bodies = NewID(time.Now().Add(-age)), append(s.bodies, []byte("body"))
		last = must(Begin(ctx, store, s.o))
		s.o.After = must(s.finish(last, nil)).Number
		if age == 5*day && kind != "plain" && !d.NoVersions {
			fake.Hide(secrets()[0]) // for the node to find
			fake.Hide(secrets()[2]) // for prune
		}
	}

	// While a lock holds, the old secrets count as still there. A rule of the bucket outlasts their own, short lock.
	endsFrom := func(age time.Duration, left int) {
		t.Helper()
		oldest, err := last.EndSecrets(ctx, time.Now())
		if err != nil && !errors.Is(err, destination.ErrLocked) || time.Since(oldest).Round(day) != age ||
			len(secrets()) != left {
			t.Fatalf("%d secrets are left, from %v on: %v", len(secrets()), oldest, err)
		}
	}
	prune := func(now time.Time) Pruned {
		return must(withAllFiles(t, must(Find(ctx, store, signer))).Prune(ctx, Retention{Keep: day}, now, false))
	}
	if kind == "locked" {
		endsFrom(9*day, 4)
		if p := prune(time.Now()); p.Files != 0 || p.Refused == 0 {
			t.Errorf("under the lock: %+v", p)
		}
		if fake.Pass(time.Hour); d.BucketRule {
			endsFrom(9*day, 4)
			fake.Pass(30 * day)
		}
	}
	endsFrom(5*day, 2)
	fake.Pass(31 * day)
	p := prune(time.Now().Add(2 * day))
	if len(p.Kept) != 2 || p.Backups != 2 || p.Refused != 0 || len(secrets()) != 1 {
		t.Errorf("%+v, and %d secrets are left", p, len(secrets()))
	}
	series := must(Find(ctx, store, signer))
	newest := must(series.Backup(ctx, 0, Head{}))
	if v := must(series.Verify(ctx, newest, Head{}, false, new(Progress))); v.Faults != nil {
		t.Error(v.Faults)
	}
}

func TestProtectionNote(t *testing.T) {
	for retention, want := range map[time.Duration]string{
		day: "12 hours", 4 * day: "2 days", 7 * day: "3.5 days", 12 * day: "6 days", 365 * day: "6 days",
	} {
		if note := ProtectionNote(retention); !strings.Contains(note, "for "+want+" after") {
			t.Errorf("%v: %s", retention, note)
		}
	}
}
