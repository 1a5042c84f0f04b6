package broker

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// These drafts of a waiting node come from a restore on another machine.
const (
	arrivingDraft = "arriving" // may be incomplete
	restoredDraft = "restored" // complete, and opens with the node's root key
)

// ErrHasRun means that restored data may be outdated. A node that took it would have forgotten its votes.
var ErrHasRun = errors.New("the restored data is only for the first start of a cluster")

// TakeRestoredData gives a waiting node the data directory that a restore has made. unpack writes that directory,
// which key opens. Afterwards, only the node's own root key does. The call can be repeated after any failure.
func TakeRestoredData(ctx context.Context, o Options, key atrest.Root, unpack func(dir string) error) error {
	lock, err := bind("client", o.Client.Address) // As in AwaitData, this keeps other processes away from the drafts.
	if err != nil {
		return err
	}
	defer lock.Close()
	disk := emptyDisk{o}
	if err := disk.checkNeverRan(ctx); err != nil {
		return err
	}
	if !disk.hasDraft(restoredDraft) {
		if err := disk.receiveDraft(key, unpack); err != nil {
			return err
		}
	}
	return disk.adoptDraft(restoredDraft)
}

// checkNeverRan returns [ErrHasRun] if this node has data, has met a running node, or can reach one now.
func (d emptyDisk) checkNeverRan(ctx context.Context) error {
	if !IsWaiting(d.o.DataDir) || d.hasSeenCluster() {
		return fmt.Errorf("%w, but %s has met a running node", ErrHasRun, d.o.Node)
	}
	ids, err := loadIdentities(&d.o)
	if err != nil {
		return err
	}
	for _, m := range d.o.Members {
		if isPeerRunning(ctx, &d.o, ids, m) {
			return fmt.Errorf("%w, but %s is running", ErrHasRun, m.Node)
		}
	}
	return nil
}

// receiveDraft unpacks a restored data directory as a draft, and re-encrypts its key rings from key to this node's root
// key.
func (d emptyDisk) receiveDraft(key atrest.Root, unpack func(dir string) error) error {
	own, err := atrest.OpenRoot(d.o.RootKey)
	if err == nil {
		_, err = atrest.NewRings(own) // A key service that refuses should do so before the transfer.
	}
	if err != nil {
		return &nodeerr.KeyError{Path: d.o.RootKey, Err: err}
	}
	dir := d.path(arrivingDraft)
	if err := files.RemoveAll(dir); err != nil {
		return err
	}
	defer files.RemoveAll(dir)
	if err := unpack(dir); err != nil {
		return err
	}
	if !datadir.Formatted(dir) {
		return errors.New("the restored data is incomplete")
	}
	if err := replaceRoot(filepath.Join(dir, "RINGS"), key, own); err != nil {
		return fmt.Errorf("giving the restored data this node's root key: %w", err)
	}
	return durable.Rename(dir, d.path(restoredDraft))
}

// replaceRoot encrypts a ring file for another root key.
func replaceRoot(path string, from, to atrest.Root) error {
	sealed, err := files.ReadFile(path)
	if err != nil {
		return err
	}
	rings, err := atrest.OpenRings(sealed, from)
	if err != nil {
		return err
	}
	if err := rings.SetRoots(to); err != nil {
		return err
	}
	sealed, err = rings.Marshal()
	if err != nil {
		return err
	}
	if _, err := atrest.OpenRings(sealed, to); err != nil { // A key service may let a node wrap and not unwrap.
		return err
	}
	return durable.Replace(path, sealed)
}
