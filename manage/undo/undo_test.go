package undo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

const day = 24 * time.Hour

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// site is a destination to which a test writes the contents of a stored backup again: at any time, under any signer,
// and with parts left out. That backup has the mailbox "orders" with four messages.
type site struct {
	t          *testing.T
	from       *backup.Opened
	orders     backup.Secret
	dir        string
	store      destination.Store
	keys       []*backup.Key
	recipients []string
}

var own, other = [32]byte{1}, [32]byte{2} // the secrets of two signers

func keyIn(file []byte) *backup.Key {
	return must(backup.ParseKey(strings.TrimSpace(string(file[strings.Index(string(file), "AGE-SECRET"):]))))
}

func newSite(t *testing.T) *site {
	ctx, stored := t.Context(), t.TempDir()
	testkit.Untar(t, "../../cmd/sealmq/testdata/backups/1.tar.gz", stored)
	signer := must(backup.ParseSigner("55d8b52168faef95da6e20d0dc227a48b43b41a9c916c59958f67bd363c002d8"))
	store := must(destination.Open(filepath.Join(stored, "off")))
	series := must(backup.Find(ctx, store, signer))
	keys := []*backup.Key{keyIn(must(os.ReadFile(filepath.Join(stored, "test.key"))))}
	s := &site{t: t, from: must(series.Open(ctx, must(series.Backup(ctx, 2, backup.Head{})), keys)), dir: t.TempDir()}
	o := Options{Store: store, Series: series, Keys: keys, Mailbox: "orders", Scratch: stored}
	o.Progress = func(_, _ uint64) {}
	s.orders = must((&search{Options: o}).findExtract(ctx)).Secret
	for range 2 {
		file, recipient, err := backup.NewKey()
		s.keys, s.recipients = append(s.keys, keyIn(must(file, err))), append(s.recipients, recipient)
	}
	for _, secret := range [][32]byte{own, other} {
		_, _, err := backup.Trial{Cluster: series.Cluster, Signer: backup.SignerOf(secret)}.Begin(ctx, s.dir, 0)
		must(0, err)
	}
	s.store = must(destination.Open(s.dir))
	return s
}

// lacks says what a backup does not have.
type lacks struct{ secret, bodies, rows bool }

// ship writes a backup of some age, and returns the directory of its secrets.
func (s *site) ship(age time.Duration, lack lacks) string {
	ctx, summary := s.t.Context(), s.from.Summary
	run := must(backup.Begin(ctx, s.store, backup.Options{
		Cluster: s.from.Series.Cluster, Secret: own, Recipients: s.recipients,
		Point: backup.NewID(time.Now().Add(-age)), Ledger: backup.Ledger{Key: summary.LedgerKey},
		Pace: func(context.Context, int) error { return nil },
	}))
	defer run.Close()
	for group := range uint16(len(summary.Digests)) {
		if group == s.orders.Group && lack.rows {
			continue
		}
		must(run.WriteRows(group, func(fn func(key, row []byte) error) error {
			return s.from.ReadRows(ctx, group, func(page []byte) (err error) {
				for r := codec.NewReader(page); r.Len() > 0 && err == nil; {
					err = fn(r.Bytes(r.Len()), r.Bytes(r.Len()))
				}
				return err
			})
		}))
	}
	if !lack.bodies {
		must(0, run.WriteBodies(s.orders.Group, func(add func(backup.Body) error) error {
			return s.from.ReadBodies(ctx, s.orders.Group, 0, add)
		}))
	}
	must(0, run.WriteSecrets(func(add func(backup.Secret) error) error {
		secret := s.orders
		if lack.secret {
			secret.Number++ // that of a mailbox which was created under the same id
		}
		return add(secret)
	}))
	l := must(run.Finish(ctx, &summary))
	return filepath.Join(s.dir, fmt.Sprintf("%x/%s/secrets/%s", s.from.Series.Cluster, backup.SignerOf(own), l.Run))
}

func (s *site) erase(signer [32]byte, id [16]byte, age time.Duration) {
	e := storage.LedgerEntry{
		Number: 1, Kind: storage.LedgerErasure, TimeMillis: time.Now().Add(-age).UnixMilli(), Principal: "admin",
		Group: s.orders.Group, Mailbox: id,
	}
	must(0, backup.ShipLedger(s.t.Context(), s.store, s.from.Series.Cluster, signer,
		backup.Ledger{Key: s.from.Summary.LedgerKey, Entries: [][]byte{e.Append(nil)}}))
}

func (s *site) export(ctx context.Context, o Options) (*Result, error) {
	o.Store, o.Series = s.store, must(backup.Find(ctx, s.store, backup.SignerOf(own)))
	o.Keys, o.Mailbox, o.Scratch = s.keys[:1], "orders", s.t.TempDir()
	if o.Progress == nil {
		o.Progress = func(_, _ uint64) {}
	}
	r, err := Export(ctx, io.Discard, o)
	if left := must(os.ReadDir(o.Scratch)); len(left) > 0 {
		s.t.Errorf("the scratch space still has %v", left)
	}
	return r, err
}

func (s *site) exports(o Options, number, secretsOf, messages, leftOut uint64) {
	s.t.Helper()
	r, err := s.export(s.t.Context(), o)
	if err != nil {
		s.t.Fatal(err)
	}
	got := []uint64{r.Backup.Number, r.SecretsOf, r.Messages, r.LeftOut}
	if want := []uint64{number, secretsOf, messages, leftOut}; !slices.Equal(got, want) {
		s.t.Errorf("backup, secrets, messages and left out are %v, not %v", got, want)
	}
}

func (s *site) refuses(o Options, want error) {
	s.t.Helper()
	if _, err := s.export(s.t.Context(), o); !errors.Is(err, want) {
		s.t.Errorf("got %v, want %v", err, want)
	}
}

func TestChoiceOfBackup(t *testing.T) {
	s := newSite(t)
	first := s.ship(9*day, lacks{})
	second := s.ship(8*day, lacks{bodies: true})
	s.ship(2*day, lacks{secret: true}) // it ran while the mailbox was removed
	s.ship(day, lacks{rows: true, secret: true})
	s.exports(Options{}, 2, 2, 0, 4)
	s.exports(Options{Before: time.Now().Add(-8*day - time.Hour)}, 1, 1, 4, 0)
	s.refuses(Options{Number: 3}, ErrNoSecret)
	s.refuses(Options{Number: 4}, ErrNoMailbox)
	s.refuses(Options{Expect: backup.Head{Backup: 5}}, backup.ErrOlder)

	// An old backup is read with later secrets, for as long as any have the mailbox.
	must(0, os.RemoveAll(first))
	s.exports(Options{Number: 1}, 1, 2, 4, 0)
	must(0, os.RemoveAll(second))
	s.refuses(Options{Number: 1}, ErrNoSecret)
	s.refuses(Options{}, ErrNoSecret)
}

func TestLedgersOfAllSigners(t *testing.T) {
	s := newSite(t)
	s.ship(day, lacks{})
	s.erase(other, [16]byte{1}, 2*day) // of a rehearsal, while the mailbox lived
	s.exports(Options{}, 1, 1, 4, 0)
	s.refuses(Options{Expect: backup.Head{Ledger: 1}}, backup.ErrLedger)
	s.erase(other, [16]byte{2}, time.Hour)
	s.refuses(Options{}, ErrUnnamed)
	s.erase(other, s.orders.Mailbox, 2*day)
	s.refuses(Options{}, ErrErased)
}

func TestInterruptionLeavesNothing(t *testing.T) {
	s := newSite(t)
	s.ship(day, lacks{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := s.export(ctx, Options{Progress: func(_, messages uint64) {
		if messages > 0 { // the scratch space is in use
			cancel()
		}
	}})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestCounts(t *testing.T) {
	now := time.Unix(6000, 0)
	var r Result
	for _, it := range []wire.StoredItem{
		{NotAfterMinutes: 101},
		{NotAfterMinutes: 100},
		{NotAfterMinutes: 101, DueMillis: now.UnixMilli() + 1},
		{NotAfterMinutes: 101, DueMillis: now.UnixMilli()}, // its delay has ended since the backup
		{NotAfterMinutes: 99, Dead: 1},
	} {
		r.countMessage(&it, now)
	}
	if want := (Result{Messages: 5, Delayed: 1, Dead: 1, Expired: 2}); r != want {
		t.Errorf("got %+v, want %+v", r, want)
	}
}
