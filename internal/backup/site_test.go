package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

const day = 24 * time.Hour

// memory is a destination that fails a test if a name is written twice.
type memory struct {
	t     testing.TB
	mu    sync.Mutex
	files map[string][]byte
	locks map[string]time.Time
	lock  time.Duration
	fault func(verb, name string) error // is called with the lock held
	got   func(data []byte)             // too, with what Get returns
	// end, if set, returns the beginning of a listing, where that ends without an error.
	end func([]destination.Object) []destination.Object
}

func (m *memory) do(verb, name string, f func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fault != nil {
		if err := m.fault(verb, name); err != nil {
			return err
		}
	}
	return f()
}

func (m *memory) Put(_ context.Context, name string, data []byte, lock time.Time) error {
	return m.do("put", name, func() error {
		if m.files[name] != nil {
			m.t.Errorf("%s is written twice", name)
		}
		m.files[name], m.locks[name] = bytes.Clone(data), lock
		return nil
	})
}

func (m *memory) Get(_ context.Context, name string, limit int64) (data []byte, err error) {
	err = m.do("get", name, func() error {
		if m.got != nil {
			defer func() { m.got(data) }()
		}
		if m.files[name] == nil {
			return destination.ErrNotFound
		} else if int64(len(m.files[name])) > limit {
			return destination.ErrTooLarge
		}
		data = bytes.Clone(m.files[name])
		return nil
	})
	return data, err
}

func (m *memory) List(_ context.Context, prefix string, within ...destination.Range) (
	all []destination.Object, err error) {
	err = m.do("list", prefix, func() error {
		for _, name := range m.with(prefix) {
			if destination.InRanges(within, name) {
				all = append(all, destination.Object{Name: name, Size: int64(len(m.files[name]))})
			}
		}
		if len(within) == 1 && within[0].Enough > 0 {
			all = all[:min(len(all), within[0].Enough)]
		}
		if m.end != nil {
			all = m.end(all)
		}
		return nil
	})
	return all, err
}

func (m *memory) ListVersions(context.Context, string, ...destination.Range) ([]destination.History, error) {
	return nil, destination.ErrNoVersions
}

func (m *memory) Delete(_ context.Context, name string) error {
	return m.do("delete", name, func() error { delete(m.files, name); return nil })
}

func (m *memory) Now(context.Context) (time.Time, error)      { return time.Time{}, nil }
func (m *memory) Lock(context.Context) (time.Duration, error) { return m.lock, nil }
func (m *memory) Close() error                                { return nil }

// with returns the names that have a text in them.
func (m *memory) with(text string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.files)),
		func(n string) bool { return !strings.Contains(n, text) })
}

// site stands for a cluster with one group.
type site struct {
	*memory
	o      Options
	keys   []*Key
	now    time.Time
	rows   [][]byte
	bodies [][]byte // one for each entry
}

func newSite(t testing.TB) *site {
	s := &site{
		memory: &memory{t: t, files: map[string][]byte{}, locks: map[string]time.Time{}}, now: time.Now(),
		rows: [][]byte{[]byte("row")}, bodies: [][]byte{[]byte("body")},
		o: Options{
			Cluster: [16]byte{1}, Ledger: Ledger{Key: [32]byte{3}},
			Pace: func(context.Context, int) error { return nil },
		},
	}
	s.signWith(2)
	s.newRecipients()
	return s
}

func (s *site) signWith(secret byte) {
	s.o.Secret = [32]byte{secret}
	s.files[s.prefix()+initPrefix+"x"] = []byte{1}
}

func (s *site) prefix() string { return prefixOf(s.o.Cluster, SignerOf(s.o.Secret)) }

func (s *site) newRecipients() {
	s.keys, s.o.Recipients = nil, nil
	for range 2 {
		key := must(ParseKey(must(age.GenerateHybridIdentity()).String()))
		s.keys, s.o.Recipients = append(s.keys, key), append(s.o.Recipients, key.text)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (s *site) eachRow(fn func(key, row []byte) error) error {
	for i, row := range s.rows {
		if err := fn(fmt.Appendf(nil, "%08d", i), row); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) begin() (*Run, error) {
	s.now = s.now.Add(time.Millisecond)
	s.o.Point = NewID(s.now)
	return Begin(s.t.Context(), s.memory, s.o)
}

func (s *site) writeBodies(r *Run) error {
	from := uint64(0)
	for _, o := range must(r.Stretches(1, func([16]byte) (bool, error) { return true, nil })) {
		if o.From == from {
			r.Keep(o)
			from = o.To
		}
	}
	return r.WriteBodies(1, func(add func(Body) error) (err error) {
		for i := from; i < uint64(len(s.bodies)) && err == nil; i++ {
			err = add(Body{Index: i, Record: s.bodies[i]})
		}
		return err
	})
}

func (s *site) finish(r *Run, err error) (*List, error) {
	if err != nil {
		return nil, err
	}
	defer r.Close()
	digest, err := r.WriteRows(1, s.eachRow)
	if err == nil {
		err = s.writeBodies(r)
	}
	if err == nil {
		err = r.WriteSecrets(func(add func(Secret) error) error { return add(Secret{KeyringVersion: r.list.Number}) })
	}
	if err != nil {
		return nil, err
	}
	return r.Finish(s.t.Context(), &Summary{Digests: [][32]byte{digest}})
}

func (s *site) backUp() *List { return must(s.finish(s.begin())) }

func (s *site) find() *Series { return must(Find(s.t.Context(), s.memory, SignerOf(s.o.Secret))) }

// listAll returns the series as a prune needs it.
func (s *site) listAll() *Series { return withAllFiles(s.t, s.find()) }

func withAllFiles(t testing.TB, series *Series) *Series {
	must(0, series.ListAll(t.Context()))
	return series
}

// verify returns the first thing that is wrong with the newest backup.
func (s *site) verify(expect Head) error {
	l, err := s.find().Backup(s.t.Context(), 0, expect)
	if err != nil {
		return err
	}
	v, err := s.find().Verify(s.t.Context(), l, expect, false, new(Progress))
	if err == nil && len(v.Faults) > 0 {
		return v.Faults[0]
	}
	return err
}

// content is what comes out of a backup.
type content struct {
	bodies, ledger [][]byte
	secretsOf      uint64
}

func (s *site) restore(number uint64, expect Head, keys ...*Key) (c content, err error) {
	ctx, series := s.t.Context(), s.find()
	l, err := series.Backup(ctx, number, expect)
	if err != nil {
		return c, err
	}
	b, err := series.Open(ctx, l, keys)
	if err != nil {
		return c, err
	}
	digest := sha256.New()
	c.ledger, err = b.Ledger(ctx, expect)
	err = cmp.Or(err,
		b.ReadRows(ctx, 1, func(page []byte) error { digest.Write(page); return nil }),
		b.ReadBodies(ctx, 1, 0, func(b Body) error { c.bodies = append(c.bodies, bytes.Clone(b.Record)); return nil }),
		b.ReadSecrets(ctx, func(secret Secret) error { c.secretsOf = secret.KeyringVersion; return nil }))
	if err == nil && [32]byte(digest.Sum(nil)) != b.Summary.Digests[0] {
		s.t.Error("other rows came back")
	}
	return c, err
}

// whole fails the test unless the newest backup gives back what the site has.
func (s *site) whole() {
	s.t.Helper()
	c, err := s.restore(0, Head{}, s.keys[1])
	if err := cmp.Or(err, s.verify(Head{})); err != nil || !slices.EqualFunc(c.bodies, s.bodies, bytes.Equal) {
		s.t.Fatalf("%d bodies of %d came back: %v", len(c.bodies), len(s.bodies), err)
	}
}

func (s *site) enter(entry string) {
	s.o.Ledger.Entries = append(s.o.Ledger.Entries, []byte(entry))
	if err := ShipLedger(s.t.Context(), s.memory, s.o.Cluster, s.o.Secret, s.o.Ledger); err != nil {
		s.t.Fatal(err)
	}
}

func reused(l *List) int64 {
	all, shipped := l.Bytes()
	return all - shipped
}
