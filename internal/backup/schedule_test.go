package backup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
	"github.com/sealmq/sealmq/internal/backup/exactness"
)

// onSchedule makes the next backup as a node does, with rows and bodies of as many further groups as the options say.
func (s *site) onSchedule(store destination.Store, every time.Duration) *List {
	s.now = s.now.Add(every)
	s.o.Point = NewID(s.now)
	r := must(Begin(s.t.Context(), store, s.o))
	defer r.Close()
	summary := &Summary{Digests: make([][32]byte, s.o.Groups)}
	for group := range uint16(s.o.Groups) {
		must(r.WriteRows(group, func(add func(key, row []byte) error) error {
			return add([]byte{byte(group)}, s.o.Point[:])
		}))
		if group > 1 {
			must(0, r.WriteBodies(group, func(add func(Body) error) error { return add(Body{Record: []byte{1}}) }))
		}
	}
	must(0, s.writeBodies(r))
	must(0, r.WriteSecrets(func(add func(Secret) error) error { return add(Secret{}) }))
	l := must(r.Finish(s.t.Context(), summary))
	s.o.OldestSecrets = must(r.EndSecrets(s.t.Context(), s.now))
	s.o.After = l.Number
	s.o.Checked = l.Time()
	return l
}

func TestRequestsBesideManyOlderBackups(t *testing.T) {
	ctx, s, fake := t.Context(), newSite(t), s3test.New(t)
	server := httptest.NewServer(fake)
	defer server.Close()
	store := must(destination.Open("s3://" + s3test.Bucket + "?endpoint=" + server.URL))
	defer store.Close()
	plant := func(name string) {
		name = s.prefix() + name
		must(fake.Backend.PutObject(s3test.Bucket, name, map[string]string{}, strings.NewReader("x"), 1, nil))
	}
	must(0, store.Put(ctx, s.prefix()+initPrefix+ID{}.String(), []byte{1}, time.Time{}))
	s.now = s.now.Truncate(checkEvery)
	s.o.Groups = 5
	s.o.After = 5000
	s.onSchedule(store, time.Second)
	for number := range uint64(5000) {
		run := NewID(s.now.Add(time.Duration(number-5000) * time.Minute))
		plant(numberedName(listDir, number+1, run))
		plant(fmt.Sprintf("%s%s/%s", secretsDir, run, run))
		for i := range 8 {
			plant(fmt.Sprintf("%s%s/rows-%d", runDir, run, i))
		}
	}
	s.o.OldestSecrets = s.now.Add(-5000 * time.Minute)
	var requests atomic.Int64
	fake.SetFault(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		requests.Add(1)
		next.ServeHTTP(w, r)
	})
	count := func(what string, most int64, do func()) {
		requests.Store(0)
		s.bodies = append(s.bodies, []byte("body"))
		do()
		t.Logf("%s makes %d requests", what, requests.Load())
		if requests.Load() > most {
			t.Errorf("%s makes more than %d", what, most)
		}
	}
	backUp := func() { s.onSchedule(store, 10*time.Second) }
	count("a scheduled backup", runRequests+GuessFootprint(s.o.Groups, 0).Files, backUp)
	s.o.Ledger.Entries = [][]byte{{1}}
	count("an entry of the ledger", 4, func() { must(0, ShipLedger(ctx, store, s.o.Cluster, s.o.Secret, s.o.Ledger)) })
	s.o.Ledger.Shipped = 1
	s.o.Checked = time.Time{}
	count("a backup with all checks", 40, backUp)
	watch := NewWatch(store, s.o.Cluster, SignerOf(s.o.Secret), "n1")
	count("a node's check", 3, func() { must(must(0, watch.Read(ctx)), watch.Sees(ctx, s.o.After)) })
	for _, what := range []string{"verify", "opening a backup"} {
		count(what, 40, func() { // Listing all files takes 51 pages.
			series := must(Find(ctx, store, SignerOf(s.o.Secret)))
			l := must(series.Backup(ctx, 0, Head{}))
			if what != "verify" {
				must(must(series.Open(ctx, l, s.keys)).Ledger(ctx, Head{}))
			} else if v := must(series.Verify(ctx, l, Head{}, false, new(Progress))); v.Faults != nil {
				t.Error(v.Faults)
			}
		})
	}
	count("backup init", 20, func() {
		trial := Trial{s.o.Cluster, SignerOf(s.o.Secret), ID{1}}
		_, newest, err := trial.Begin(ctx, "s3://"+s3test.Bucket+"?endpoint="+server.URL, s.o.After)
		if newest != s.o.After {
			t.Errorf("init finds backup %d: %v", newest, err)
		}
	})
	oldest := s.o.OldestSecrets
	s.o = Options{Cluster: s.o.Cluster, Groups: 5, Secret: [32]byte{9}, Recipients: s.o.Recipients, Pace: s.o.Pace}
	s.now = time.Now().Add(time.Minute)
	plant(initPrefix + NewID(s.now).String())
	count("the first backup after a restore", 50, backUp)
	if !s.o.OldestSecrets.Equal(oldest) {
		t.Errorf("the former signer has secrets from %v, not %v", oldest, s.o.OldestSecrets)
	}
}

func TestScheduleRepairsAndExpiresWithinAnHour(t *testing.T) {
	s := newSite(t)
	s.now = s.now.Add(-7 * day)
	s.enter("erasure")
	s.o.Ledger.Shipped = 1
	first := s.onSchedule(s.memory, time.Minute)
	second := s.onSchedule(s.memory, SecretsLife-time.Second)
	delete(s.files, s.prefix()+first.of(KindBodies, 1)[0].name())
	delete(s.files, s.with(ledgerDir)[0])
	for range 12 {
		s.onSchedule(s.memory, checkEvery/12)
	}
	if err := s.verify(Head{Ledger: 1}); err != nil {
		t.Error(err)
	}
	if !s.o.OldestSecrets.Equal(second.Time()) || len(s.with(secretsDir)) != 13 {
		t.Errorf("%d secrets are left, from %v on", len(s.with(secretsDir)), s.o.OldestSecrets)
	}
}

// The cluster has not heard of the last backups, as after a recovery. Then the destination is rolled back.
func TestScheduleFollowsTheDestination(t *testing.T) {
	s := newSite(t)
	for range 3 {
		s.onSchedule(s.memory, time.Second)
	}
	s.o.After = 1
	if l := s.onSchedule(s.memory, time.Second); l.Number != 4 || reused(l) == 0 {
		t.Errorf("backup %d reuses %d bytes", l.Number, reused(l))
	}
	delete(s.files, s.with(listDir)[3])
	if l := s.onSchedule(s.memory, time.Second); l.Number != 5 || reused(l) != 0 {
		t.Errorf("backup %d reuses %d bytes", l.Number, reused(l))
	}
}

// everyMinute returns a site with 40 backups, of which the first is inexact, and the last ten are younger than a day.
func everyMinute(t *testing.T) (s *site, now time.Time) {
	s = newSite(t)
	s.now = s.now.Add(-2 * day).Truncate(time.Hour)
	now = s.now.Add(day + 30*time.Minute)
	for i := range 40 {
		s.bodies = append(s.bodies, []byte{byte(i)})
		r := must(s.begin())
		if i > 0 {
			r.SetExactness(exactness.Exact)
		}
		must(s.finish(r, nil))
		s.now = s.now.Add(time.Minute)
	}
	return s, now
}

func TestPruneThinsOnlyWhenAsked(t *testing.T) {
	s, now := everyMinute(t)
	if p := must(s.listAll().Prune(t.Context(), Retention{Keep: 15 * day}, now, false)); p.Files != 0 {
		t.Errorf("%+v", p)
	}
	for range 2 {
		var kept []uint64
		for _, r := range must(s.listAll().Prune(t.Context(), Retention{15 * day, 10 * time.Minute}, now, false)).Kept {
			kept = append(kept, r.Number)
		}
		if fmt.Sprint(kept) != "[1 2 11 21 31 32 33 34 35 36 37 38 39 40]" || len(s.with(secretsDir)) != len(kept) {
			t.Errorf("%v are kept, with %d secrets", kept, len(s.with(secretsDir)))
		}
	}
	s.allWhole()
}

func TestThinningEndsAtALock(t *testing.T) {
	s, now := everyMinute(t)
	s.fault = func(verb, _ string) error {
		if verb == "delete" {
			return destination.ErrLocked
		}
		return nil
	}
	p := must(s.listAll().Prune(t.Context(), Retention{15 * day, time.Hour}, now, false))
	if len(p.Kept) != 40 || p.Locked == 0 || p.Locked > smallInFlight {
		t.Errorf("%d are kept, and %d were tried", len(p.Kept), p.Locked)
	}
}
