package datadir

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	peersFile    = "PEERS"
	peersVersion = 1
)

// peersStore is the store id that PEERS is sealed under.
var peersStore = atrest.StoreID{6}

// PeerKeys stores the newest key of every other node. It is safe for concurrent use.
type PeerKeys struct {
	dir *Dir

	mu   sync.Mutex
	keys map[string]membership.PeerKey // by node
}

// ReadPeerKeys reads PEERS, before any other goroutine uses the directory. A directory that a node has not used since
// it was made has none.
func (d *Dir) ReadPeerKeys() (*PeerKeys, error) {
	p := &d.peers
	p.dir, p.keys = d, map[string]membership.PeerKey{}
	path := filepath.Join(d.Path, peersFile)
	sealed, err := files.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return nil, UnusableError(path, err, false)
	}
	record, err := d.Rings.Ring(atrest.RingMessages).OpenRecord(peersStore, peersFile, sealed)
	if err != nil {
		return nil, &nodeerr.DataError{Path: path, Err: err,
			Reason: "is damaged. It only records the public keys of the other nodes, so you can delete it"}
	}
	r := codec.NewReader(record)
	if r.U8() != peersVersion {
		return nil, &nodeerr.DataError{Path: path, Reason: "has an unknown format"}
	}
	for r.Len() > 0 {
		p.keys[string(r.Bytes8())] = membership.PeerKey{Hash: r.Array32(), Issued: int64(r.U64())}
	}
	if err := r.Done(); err != nil {
		return nil, &nodeerr.DataError{Path: path, Reason: "has an unknown format", Err: err}
	}
	return p, nil
}

// Of returns the key of a node, if it is known.
func (p *PeerKeys) Of(node string) (key membership.PeerKey, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key, known = p.keys[node]
	return key, known
}

// Remember replaces the key of a node. If the key cannot be saved, Remember returns an error and keeps the key in
// memory until the process exits.
func (p *PeerKeys) Remember(node string, key membership.PeerKey) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys[node] = key
	record := []byte{peersVersion}
	for _, node := range slices.Sorted(maps.Keys(p.keys)) {
		key := p.keys[node]
		record = append(codec.AppendBytes8(record, []byte(node)), key.Hash[:]...)
		record = codec.AppendU64(record, uint64(key.Issued))
	}
	return p.dir.replaceRecord(peersStore, peersFile, record)
}
