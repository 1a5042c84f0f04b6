package backup

import (
	"context"
	"iter"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// This file has what it takes to search backups, and to read only a part of one.

// Before returns the backups whose recovery point is before t, newest first. The zero time selects all backups. It
// reads only the manifests that it returns, and yields an error for each manifest that cannot be read.
func (s *Series) Before(ctx context.Context, t time.Time) iter.Seq2[*List, error] {
	return s.manifests(ctx, func(name string) bool { return t.IsZero() || runOfList(name).Time().Before(t) })
}

// SecretsGone reports whether a backup's secrets have expired and been deleted. Older secrets are deleted first, so a
// mailbox that was removed before this backup can no longer be read.
func (s *Series) SecretsGone(ctx context.Context, l *List) (bool, error) {
	if !s.secretsEnded(l) {
		return false, nil
	}
	has, err := s.HasSecrets(ctx, l)
	return !has && err == nil, err
}

// Only returns a manifest for a subset of the backup: the objects that keep accepts, the summary, and their key rings.
// [Series.Open] then ignores all other objects, even if they are missing.
func (l *List) Only(keep func(*Object) bool) *List {
	kept := func(o *Object) bool { return o.Kind == KindSummary || o.Kind != KindRing && keep(o) }
	runs := map[ID]bool{}
	for i := range l.Objects {
		if o := &l.Objects[i]; kept(o) {
			runs[o.Run] = true
		}
	}
	part := *l
	part.Objects = nil
	for i := range l.Objects {
		if o := &l.Objects[i]; kept(o) || o.Kind == KindRing && runs[o.Run] {
			part.Objects = append(part.Objects, *o)
		}
	}
	return &part
}

// ReadSomeBodies is like [Opened.ReadBodies], but reads only the objects for whose entries [from, to) needed is true.
func (b *Opened) ReadSomeBodies(ctx context.Context, group uint16, needed func(from, to uint64) (bool, error),
	fn func(Body) error) error {
	var objects []Object
	for _, o := range b.List.of(KindBodies, group) {
		if wanted, err := needed(o.From, o.To); err != nil {
			return err
		} else if wanted {
			objects = append(objects, o)
		}
	}
	return b.each(ctx, objects, func(r *codec.Reader) error { return fn(ReadBody(r)) })
}
