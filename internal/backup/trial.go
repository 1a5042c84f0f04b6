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

// Trial tries a destination out from all nodes. One node leaves a marker there. Each node then reads the marker and
// writes a file, which the first one reads. A node that does not see the marker is not looking at the destination, as
// when a share is not mounted on its host.
type Trial struct {
	Cluster [16]byte
	Signer  Signer
	ID      ID
}

// maxMarkerBytes limits the files whose names begin with initPrefix.
const maxMarkerBytes = 4 << 10

// trialListing is for how long a node lists the backups in a trial. It is no failure if there are more.
const trialListing = 4 * time.Second

func (t Trial) marker() string { return prefixOf(t.Cluster, t.Signer) + initPrefix + t.ID.String() }

// nodeSuffix stands for a node in the name of a file.
func nodeSuffix(node string) string {
	sum := sha256.Sum256([]byte(node))
	return "-" + ID(sum[:]).String()
}

// Begin probes a destination, and leaves the marker there. newest is the number of the newest backup that is there.
func (t Trial) Begin(ctx context.Context, address string) (found destination.Findings, newest uint64, err error) {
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
		err = s.look(ctx)
	}
	return found, s.info().Newest, err
}

// Join reads the marker, lists the backups and writes the file of a node.
func (t Trial) Join(ctx context.Context, store destination.Store, node string) error {
	if _, err := store.Get(ctx, t.marker(), maxMarkerBytes); errors.Is(err, destination.ErrNotFound) {
		return errors.New("it does not see the file that another node has just written there; a directory must be " +
			"the same share on all hosts")
	} else if err != nil {
		return err
	}
	some, cancel := context.WithTimeout(ctx, trialListing)
	defer cancel()
	if err := newSeries(store, t.Cluster, t.Signer).look(some); err != nil && some.Err() == nil {
		return err
	}
	return store.Put(ctx, t.marker()+nodeSuffix(node), t.ID[:], time.Now())
}

// Confirm reads the file of a node that has joined, and deletes it if it may.
func (t Trial) Confirm(ctx context.Context, store destination.Store, node string) error {
	name := t.marker() + nodeSuffix(node)
	defer store.Delete(ctx, name) // if it stays, it does no harm
	if err := readBack(ctx, store, name, t.ID[:]); err != nil {
		return fmt.Errorf("another node cannot read what it writes: %w", err)
	}
	return nil
}

// Withdraw deletes the marker of a destination that is not going to be used, if it may.
func (t Trial) Withdraw(ctx context.Context, store destination.Store) { store.Delete(ctx, t.marker()) }

func readBack(ctx context.Context, store destination.Store, name string, written []byte) error {
	got, err := store.Get(ctx, name, maxMarkerBytes)
	if err == nil && !bytes.Equal(got, written) {
		err = fmt.Errorf("%s has other bytes than were written", name)
	}
	return err
}
