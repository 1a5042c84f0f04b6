package backup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/schema"
)

// Predecessor is the signer of the cluster that a restored one has permanently replaced.
type Predecessor struct {
	Signer    Signer
	KeptUntil time.Time // from then on, a prune deletes its backups
}

// RecordPredecessor writes a signed file that names the predecessor of the signer with a secret, unless it exists.
func RecordPredecessor(ctx context.Context, store destination.Store, cluster [16]byte, secret [32]byte, former Signer,
	now time.Time) error {
	s := newSeries(store, cluster, SignerOf(secret))
	if former == s.Signer {
		return FormerRefusal("that is the cluster's current signer")
	}
	if err := s.checkMarker(ctx); err != nil {
		return err
	}
	if p, err := ReadPredecessor(ctx, store, cluster, s.Signer); err != nil || p != nil && p.Signer == former {
		return err
	}
	name := s.prefix + formerFile
	content := codec.AppendU64(append([]byte{formatVersion}, former[:]...), uint64(now.UnixMilli()))
	return store.Put(ctx, name, atrest.NewSigner(secret).Sign(name, content), time.Time{})
}

// ReadPredecessor returns the predecessor that a signer has recorded. It is nil if there is no valid record.
func ReadPredecessor(ctx context.Context, store destination.Store, cluster [16]byte, signer Signer) (
	*Predecessor, error) {
	s := newSeries(store, cluster, signer)
	listed, err := store.List(ctx, s.prefix, s.inDir("former-"))
	listed = slices.DeleteFunc(listed, func(o destination.Object) bool { return o.Name != s.prefix+formerFile })
	if err != nil {
		return nil, &Fault{"the destination", ErrUnread, err}
	} else if len(listed) == 0 {
		return nil, nil
	}
	content, err := s.readSigned(ctx, formerFile, maxMarkerBytes)
	if spoilt(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	r := codec.NewReader(content)
	version, former, recorded := r.U8(), Signer(r.Array32()), time.UnixMilli(int64(r.U64()))
	if version != formatVersion || r.Done() != nil {
		return nil, ErrVersion
	}
	if listed[0].Written.After(recorded) { // A node cannot shorten the period with a false time.
		recorded = listed[0].Written
	}
	return &Predecessor{former, recorded.Add(schema.FormerBackupsKept)}, nil
}

// ListPredecessors returns the recorded predecessor of s, and in turn its predecessors, that still have more than their
// ledger at the destination.
func (s *Series) ListPredecessors(ctx context.Context) (left []Predecessor, err error) {
	for seen := []Signer{s.Signer}; ; {
		p, err := ReadPredecessor(ctx, s.store, s.Cluster, seen[len(seen)-1])
		if err != nil || p == nil || slices.Contains(seen, p.Signer) {
			return left, err
		}
		seen = append(seen, p.Signer)
		hasBackups, prefix := false, prefixOf(s.Cluster, p.Signer)
		err = eachWithHidden(ctx, s.store, prefix, nil, func(o destination.Object) {
			hasBackups = hasBackups || !outlastsSigner(strings.TrimPrefix(o.Name, prefix))
		})
		if err != nil && !errors.Is(err, destination.ErrVersionsUnknown) { // Prune reports that.
			return left, &Fault{"the destination", ErrUnread, err}
		}
		if hasBackups {
			left = append(left, *p)
		}
	}
}

// outlastsSigner reports whether a file stays when the backups of its signer are deleted. The record leads to earlier
// signers, whose files an object lock may have kept.
func outlastsSigner(name string) bool {
	return strings.HasPrefix(name, ledgerDir) || name == formerFile
}

// HasFiles reports whether a signer has any file at a destination.
func HasFiles(ctx context.Context, store destination.Store, cluster [16]byte, signer Signer) (bool, error) {
	some, err := store.List(ctx, prefixOf(cluster, signer), destination.Range{Enough: 1})
	return len(some) > 0, err
}
