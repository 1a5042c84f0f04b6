package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/backup/destination"
)

// Series is the set of files that one signer has written to a destination, as of the last listing.
type Series struct {
	Cluster [16]byte
	Signer  Signer

	store  destination.Store
	prefix string
	listed scope
	files  fileSet
	absent fileSet   // the files that a read has not found, or that were deleted
	strays []string  // files that only have the name of a list: see sift
	others []*Series // of the same cluster, before and after restores

	indexed *secretsIndex // nil after a change of files
}

func newSeries(store destination.Store, cluster [16]byte, signer Signer) *Series {
	return &Series{Cluster: cluster, Signer: signer, store: store, prefix: prefixOf(cluster, signer)}
}

// Find returns the series of a signer. It lists only the index of the destination; see [Series.ListAll].
func Find(ctx context.Context, store destination.Store, signer Signer) (*Series, error) {
	objects, err := listToEnd(ctx, store, "", indexRange)
	if err != nil {
		return nil, &Fault{"the destination", ErrUnread, err}
	}
	all := allSeries(store, objects)
	for _, s := range all {
		s.listed = indexFiles
	}
	i := slices.IndexFunc(all, func(s *Series) bool { return s.Signer == signer })
	if i < 0 {
		return nil, ErrForeign
	}
	found := all[i]
	found.others = slices.DeleteFunc(all, func(s *Series) bool { return s == found || s.Cluster != found.Cluster })
	// A stray file must not pass for the newest backup. Whoever needs that backup gets the error of reading it.
	_, _ = found.newest(ctx)
	return found, context.Cause(ctx)
}

// Others returns the cluster's other signers at the destination, except those in ignore. The series disregards the
// ignored signers from then on.
func (s *Series) Others(ignore []Signer) (others []Signer) {
	s.others = slices.DeleteFunc(s.others, func(other *Series) bool { return slices.Contains(ignore, other.Signer) })
	for _, other := range s.others {
		others = append(others, other.Signer)
	}
	return others
}

func (s *Series) note(objects ...destination.Object) {
	s.indexed = nil
	for _, o := range objects {
		s.files.add(strings.TrimPrefix(o.Name, s.prefix), o.Size)
	}
}

// noteAbsent makes a file count as missing, even if a read would find it.
func (s *Series) noteAbsent(name string) {
	s.indexed = nil
	s.absent.add(name, 0)
	s.files.remove(name)
}

var errNoMarker = errors.New(`the marker file of "sealmq backup init" is missing at the destination. ` +
	"A directory must be the same on all nodes; if it was emptied, run that command again")

// look lists some ranges anew for a node that is going to write to the series, and forgets all other files. It does not
// sift the lists.
func (s *Series) look(ctx context.Context, within ...destination.Range) error {
	s.forgetFiles()
	if err := s.checkMarker(ctx); err != nil || len(within) == 0 {
		return err
	}
	return s.listMore(ctx, within...)
}

// checkMarker fails unless the destination is set up for the series.
func (s *Series) checkMarker(ctx context.Context) error {
	markers, err := s.store.List(ctx, s.prefix, s.inDir(initPrefix))
	if err == nil && len(markers) == 0 {
		return errNoMarker
	}
	s.note(markers...)
	return err
}

// listMore adds the files in some ranges to the series.
func (s *Series) listMore(ctx context.Context, within ...destination.Range) error {
	objects, err := s.store.List(ctx, s.prefix, within...)
	s.note(objects...)
	return err
}

func (s *Series) inDir(dir string) destination.Range { return destination.Beginning(s.prefix + dir) }

// listsFrom returns the range of the lists with a number and all higher ones.
func (s *Series) listsFrom(number uint64) destination.Range {
	r := s.inDir(listDir)
	r.After += fmt.Sprintf("%010d", number)
	return r
}

// names returns the names that begin with a prefix, in order.
func (s *Series) names(prefix string) []string { return slices.Sorted(s.files.names(prefix)) }

// numbered returns the names of lists or of entries of the ledger, the oldest first.
func (s *Series) numbered(dir string) []string {
	return slices.DeleteFunc(s.names(dir), func(name string) bool { return numberOf(dir, name) == 0 })
}

// present returns a fault unless the series knows of an object with its size. It may lack objects that a listing has
// left out, unless [Series.lookFor] has come first.
func (s *Series) present(o *Object) error {
	switch size, there := s.files.getObject(o); {
	case !there:
		return &Fault{s.prefix + o.name(), ErrMissing, nil}
	case size != o.Size:
		return &Fault{s.prefix + o.name(), ErrDamaged, fmt.Errorf("its size is %d bytes instead of %d", size, o.Size)}
	}
	return nil
}

// read returns what check makes of a file. The file counts as damaged only if it fails twice: once may be the network.
func (s *Series) read(ctx context.Context, name string, limit int64, check func([]byte) ([]byte, error)) (
	content []byte, err error) {
	name = s.prefix + name
	for range 2 {
		content, err = s.store.Get(ctx, name, limit)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.Is(err, destination.ErrNotFound):
			return nil, &Fault{name, ErrMissing, nil}
		case errors.Is(err, destination.ErrTooLarge):
			err = errors.New("the file is larger than when it was written")
		case err != nil:
			return nil, &Fault{name, ErrUnread, err}
		default:
			if content, err = check(content); err == nil {
				return content, nil
			}
		}
	}
	return nil, &Fault{name, ErrDamaged, err}
}

func (s *Series) readObject(ctx context.Context, o *Object) ([]byte, error) {
	return s.read(ctx, o.name(), o.Size, func(file []byte) ([]byte, error) {
		if sha256.Sum256(file) != o.Hash {
			return nil, errors.New("its hash does not match the signed hash")
		}
		return file, nil
	})
}

func (s *Series) readSigned(ctx context.Context, name string, limit int64) ([]byte, error) {
	return s.read(ctx, name, limit, func(file []byte) ([]byte, error) {
		content, err := atrest.OpenSigned(s.Signer, s.prefix+name, file)
		if err != nil {
			return nil, errors.New("its signature is not valid for this signer")
		}
		return content, nil
	})
}

func (s *Series) readList(ctx context.Context, name string) (*List, error) {
	content, err := s.readSigned(ctx, name, s.listLimit())
	if err != nil {
		return nil, err
	}
	l, err := parseList(content)
	if err != nil && !errors.Is(err, ErrVersion) {
		return nil, &Fault{s.prefix + name, ErrDamaged, err}
	}
	return l, err
}

func (s *Series) readLists(ctx context.Context, names []string) ([]*List, []error) {
	return inParallel(names, func(name string) (*List, error) { return s.readList(ctx, name) })
}

// spoilt reports whether an error says that a file is of no use, and never will be.
func spoilt(err error) bool { return errors.Is(err, ErrDamaged) || errors.Is(err, ErrMissing) }

// manifests yields the backups whose names are wanted, newest first, or the error from reading each. Only a listing of
// all files tells a damaged manifest from a stray file, so the first that fails leads to one.
func (s *Series) manifests(ctx context.Context, wanted func(name string) bool) iter.Seq2[*List, error] {
	return func(yield func(*List, error) bool) {
		for _, name := range slices.Backward(only(s.numbered(listDir), wanted)) {
			if !s.files.has(name) {
				continue
			}
			l, err := s.readList(ctx, name)
			if s.listed == indexFiles && errors.Is(err, ErrDamaged) {
				if err = s.ListAll(ctx); err == nil {
					if !s.files.has(name) {
						continue
					}
					l, err = s.readList(ctx, name) // The limit of its size has grown.
				}
			}
			if !yield(l, err) {
				return
			}
		}
	}
}

// newest returns the newest list that is not spoilt, an empty one if there is none.
func (s *Series) newest(ctx context.Context) (*List, error) {
	for l, err := range s.Before(ctx, time.Time{}) {
		if !spoilt(err) {
			return l, err
		}
	}
	return &List{}, nil
}

// Backup returns the backup with the given number, or the newest backup if number is 0. It fails with [ErrOlder] unless
// the destination contains the expected backup or a newer one.
func (s *Series) Backup(ctx context.Context, number uint64, expect Head) (l *List, err error) {
	wanted := func(name string) bool { return number == 0 || numberOf(listDir, name) == number }
	for l, err = range s.manifests(ctx, wanted) {
		if err != nil || l.Number >= expect.Backup {
			return l, err
		}
		break
	}
	switch newest, err := s.newest(ctx); {
	case err != nil:
		return nil, err
	case newest.Number < expect.Backup:
		return nil, fmt.Errorf("%w: its newest backup is %d, not %d", ErrOlder, newest.Number, expect.Backup)
	case l == nil:
		return nil, ErrNoBackup
	}
	return l, nil
}

// Each calls fn with every backup, oldest first, or with the error from reading its manifest. It lists all files, so
// that fn can call [Series.Restorable].
func (s *Series) Each(ctx context.Context, fn func(*List, error) error) error {
	if err := s.ListAll(ctx); err != nil {
		return err
	}
	for names := range slices.Chunk(s.numbered(listDir), smallInFlight) {
		lists, errs := s.readLists(ctx, names)
		if _, err := s.lookForAll(ctx, lists); err != nil {
			return err
		}
		for i, l := range lists {
			if err := fn(l, errs[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// HasSecrets reports whether a backup still has its own secrets.
func (s *Series) HasSecrets(ctx context.Context, l *List) (bool, error) {
	_, err := s.lookFor(ctx, l.secrets())
	return err == nil && s.knowsSecrets(l), err
}

// knowsSecrets is HasSecrets by what the series knows.
func (s *Series) knowsSecrets(l *List) bool {
	return !slices.ContainsFunc(l.secrets(), func(o Object) bool {
		return errors.Is(s.present(&o), ErrMissing)
	})
}

// secretsFor returns the backup whose secrets go with l: l itself or, once its own have ended, the next that has them.
func (s *Series) secretsFor(ctx context.Context, l *List) (*List, error) {
	if gone, err := s.SecretsGone(ctx, l); !gone {
		return l, err
	}
	lenders, err := s.listLenders(ctx, l)
	if err != nil {
		return nil, err
	}
	for _, name := range lenders {
		later, err := s.readList(ctx, name)
		if spoilt(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		if has, err := s.HasSecrets(ctx, later); has || err != nil {
			return later, err
		}
	}
	return l, nil
}

// needs returns the objects that a restore of l reads, and the backup that its secrets come from.
func (s *Series) needs(ctx context.Context, l *List) ([]Object, *List, error) {
	from, err := s.secretsFor(ctx, l)
	if err != nil || from == l {
		return l.Objects, l, err
	}
	objects := slices.DeleteFunc(slices.Clone(l.Objects), func(o Object) bool { return o.Kind == KindSecrets })
	return append(objects, from.withRings(from.secrets())...), from, nil
}
