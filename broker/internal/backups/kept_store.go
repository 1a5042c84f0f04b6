package backups

import (
	"sync"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// keptStore keeps the destination open between the runs of a node, with its connections and its credentials.
type keptStore struct {
	mu      sync.Mutex
	address string
	store   destination.Store // nil while a run has it
}

// take returns the store at an address. The caller passes it to keep, or closes it.
func (k *keptStore) take(address string, open func(string) (destination.Store, error)) (destination.Store, error) {
	store, of := k.swap(nil, "")
	if store != nil && of == address {
		return store, nil
	} else if store != nil {
		store.Close()
	}
	return open(address)
}

// keep saves a store for the next run, and closes any other. With nil, it only closes.
func (k *keptStore) keep(store destination.Store, address string) {
	if former, _ := k.swap(store, address); former != nil {
		former.Close()
	}
}

func (k *keptStore) swap(store destination.Store, address string) (former destination.Store, of string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	former, of = k.store, k.address
	k.store, k.address = store, address
	return former, of
}
