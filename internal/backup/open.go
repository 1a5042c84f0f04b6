package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
)

// Opened is a backup that has been unlocked with an operator's key.
type Opened struct {
	Series  *Series
	List    *List
	Summary Summary
	// Secrets is the backup that supplies the secrets. It is a later backup if the secrets of List have expired.
	Secrets *List
	// Progress counts the bytes of the objects that have been read.
	Progress Progress

	objects []Object
	rings   map[ID]*atrest.Rings // by run
}

// Open unlocks a backup with any matching key. It reads only the key rings and the summary.
func (s *Series) Open(ctx context.Context, l *List, keys []*Key) (b *Opened, err error) {
	b = &Opened{Series: s, List: l, rings: map[ID]*atrest.Rings{}}
	if b.objects, b.Secrets, err = s.needs(ctx, l); err != nil {
		return nil, err
	}
	key, err := keyFor(l, keys)
	if err != nil {
		return nil, err
	}
	secretsKey, err := keyFor(b.Secrets, keys)
	if err != nil {
		return nil, fmt.Errorf("the backup's secrets have expired and must be taken from a later backup: %w", err)
	}
	secretRuns := b.Secrets.secretRuns()
	for i := range b.objects {
		o := &b.objects[i]
		switch {
		case o.Kind != KindRing:
			b.Progress.Total.Add(o.Size)
		case slices.Contains(secretRuns, o.Run):
			err = b.openRing(ctx, o, secretsKey)
		default:
			err = b.openRing(ctx, o, key)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := b.readSummary(ctx); err != nil {
		return b, err
	}
	return b, b.readOlderDigests(ctx)
}

// readSummary reads the summary. It leaves recipients out of the setup that later backups no longer have: their keys
// may have been stolen.
func (b *Opened) readSummary(ctx context.Context) error {
	err := b.each(ctx, b.List.of(KindSummary, 0), func(r *codec.Reader) (err error) {
		if b.Summary, err = parseSummary(r.Rest()); err != nil && !errors.Is(err, ErrVersion) {
			r.Fail(err) // which makes it damage of this object
		}
		return err
	})
	if err != nil || b.Summary.Setup == nil {
		return err
	}
	newest, err := b.Series.newest(ctx)
	if err == nil && !slices.Equal(newest.Recipients, b.List.Recipients) {
		b.Summary.Setup.Recipients = nil
	}
	return err
}

func keyFor(l *List, keys []*Key) (*Key, error) {
	for _, k := range keys {
		if slices.Contains(l.Recipients, k.Fingerprint()) {
			return k, nil
		}
	}
	return nil, fmt.Errorf("%w: backup %d is encrypted to %v, not to %v", ErrRecipient, l.Number, l.Recipients, keys)
}

func (b *Opened) openRing(ctx context.Context, o *Object, key *Key) error {
	file, err := b.Series.readObject(ctx, o)
	if err != nil {
		return err
	}
	b.rings[o.Run], err = atrest.OpenRings(file, key)
	return b.damaged(o, err)
}

func (b *Opened) damaged(o *Object, err error) error {
	if err == nil {
		return nil
	}
	return &Fault{b.Series.prefix + o.name(), ErrDamaged, err}
}

// Check reads all objects, and returns the first fault.
func (b *Opened) Check(ctx context.Context) error {
	if faults := b.Series.check(ctx, b.objects, &b.Progress); len(faults) > 0 {
		return faults[0]
	}
	return nil
}

func (b *Opened) content(ctx context.Context, o *Object) ([]byte, error) {
	if b.rings[o.Run] == nil {
		return nil, b.damaged(o, errors.New("the manifest lists no key ring for this object"))
	}
	file, err := b.Series.readObject(ctx, o)
	if err != nil {
		return nil, err
	}
	content, err := o.open(b.rings[o.Run], file)
	return content, b.damaged(o, err)
}

// each calls read until it has used up the contents of objects, one after the other. It fetches ahead.
func (b *Opened) each(ctx context.Context, objects []Object, read func(*codec.Reader) error) error {
	type fetched struct {
		content []byte
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	var ahead []chan fetched
	for i := range objects {
		for len(ahead) < min(i+inFlight, len(objects)) {
			o, done := &objects[len(ahead)], make(chan fetched, 1)
			ahead = append(ahead, done)
			work.Go(func() {
				content, err := b.content(ctx, o)
				done <- fetched{content, err}
			})
		}
		f := <-ahead[i]
		for r := codec.NewReader(f.content); f.err == nil && r.Len() > 0; {
			if f.err = read(&r); r.Err() != nil {
				f.err = b.damaged(&objects[i], r.Err())
			}
		}
		if f.err != nil {
			return f.err
		}
		b.Progress.Done.Add(objects[i].Size)
	}
	return nil
}

// ReadRows calls fn with pages of a group's rows. A page is a sequence of keys and rows, each prefixed by its length.
func (b *Opened) ReadRows(ctx context.Context, group uint16, fn func(page []byte) error) error {
	return b.each(ctx, b.List.of(KindRows, group), func(r *codec.Reader) error { return fn(r.Rest()) })
}

// ReadBodies calls fn with the bodies of a group in log order. It may skip the bodies of entries before from.
func (b *Opened) ReadBodies(ctx context.Context, group uint16, from uint64, fn func(Body) error) error {
	objects := b.List.of(KindBodies, group)
	for ; len(objects) > 0 && objects[0].To <= from; objects = objects[1:] {
		b.Progress.Total.Add(-objects[0].Size)
	}
	return b.each(ctx, objects, func(r *codec.Reader) error { return fn(ReadBody(r)) })
}

// ReadSecrets calls fn with the secret of every mailbox.
func (b *Opened) ReadSecrets(ctx context.Context, fn func(Secret) error) error {
	err := b.each(ctx, b.Secrets.of(KindSecrets, 0), func(r *codec.Reader) error { return fn(ReadSecret(r)) })
	for _, g := range b.Secrets.OlderGroups() {
		if err != nil {
			break
		}
		err = b.each(ctx, b.Secrets.of(KindSecrets, g.Group), func(r *codec.Reader) error {
			if s := ReadSecret(r); s.Group == g.Group {
				return fn(s)
			}
			return nil
		})
	}
	return err
}
