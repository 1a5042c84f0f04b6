package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// Trial tests a destination from all nodes. The first node writes a marker. Each node then reads the marker and writes
// a file, which the first node reads. A node that cannot see the marker is using different storage, for example because
// a network share is not mounted on its host.
type Trial struct {
	Cluster [16]byte
	Signer  Signer
	ID      ID
}

// maxMarkerBytes limits the files whose names begin with initPrefix.
const maxMarkerBytes = 4 << 10

func (t Trial) marker() string { return prefixOf(t.Cluster, t.Signer) + initPrefix + t.ID.String() }

// nodeSuffix stands for a node in the name of a file.
func nodeSuffix(node string) string {
	sum := sha256.Sum256([]byte(node))
	return "-" + ID(sum[:]).String()
}

// Begin probes a destination and writes the marker. newest is the number of the newest backup at the destination. It
// is 0 if that backup is older than the one with the number least.
func (t Trial) Begin(ctx context.Context, address string, least uint64) (
	found destination.Findings, newest uint64, err error) {
	found, err = destination.Probe(ctx, address, Trial{t.Cluster, t.Signer, NewID(time.Now())}.marker())
	if err != nil {
		return found, 0, err
	}
	if found.Lock > 0 {
		found.Notes = append(found.Notes, ProtectionNote(found.Lock))
	}
	store, err := destination.Open(found.Address)
	if err != nil {
		return found, 0, err
	}
	defer store.Close()
	s := newSeries(store, t.Cluster, t.Signer)
	if err = store.Put(ctx, t.marker(), []byte{formatVersion}, time.Time{}); err == nil {
		err = s.look(ctx, s.listsFrom(least))
	}
	if err == nil {
		_, err = s.listRecentRuns(ctx)
	}
	return found, s.info().Newest, err
}

// Join reads and lists the marker, and writes the node's file.
func (t Trial) Join(ctx context.Context, store destination.Store, node string) error {
	if _, err := store.Get(ctx, t.marker(), maxMarkerBytes); errors.Is(err, destination.ErrNotFound) {
		return errors.New("the node cannot see a file that another node has just written; a directory must be the " +
			"same network share on all hosts")
	} else if err != nil {
		return err
	}
	if err := newSeries(store, t.Cluster, t.Signer).checkMarker(ctx); err != nil {
		return err
	}
	return store.Put(ctx, t.marker()+nodeSuffix(node), t.ID[:], time.Now())
}

// Confirm reads the file of a node that has joined, and deletes it if permitted.
func (t Trial) Confirm(ctx context.Context, store destination.Store, node string) error {
	name := t.marker() + nodeSuffix(node)
	defer store.Delete(ctx, name) // if it stays, it does no harm
	if err := readBack(ctx, store, name, t.ID[:]); err != nil {
		return fmt.Errorf("another node cannot read the file that this node wrote: %w", err)
	}
	return nil
}

// Withdraw deletes the marker, if permitted, from a destination that will not be used.
func (t Trial) Withdraw(ctx context.Context, store destination.Store) { store.Delete(ctx, t.marker()) }

func readBack(ctx context.Context, store destination.Store, name string, written []byte) error {
	got, err := store.Get(ctx, name, maxMarkerBytes)
	if err == nil && !bytes.Equal(got, written) {
		err = fmt.Errorf("the contents of %s differ from what was written", name)
	}
	return err
}
