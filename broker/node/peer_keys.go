package node

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/durable"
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
	dir *dataDir

	mu   sync.Mutex
	keys map[string]PeerKey // by node
}

// openPeerKeys reads PEERS. A directory that a node has not used since it was made has none.
func openPeerKeys(d *dataDir) (*PeerKeys, error) {
	p := &PeerKeys{dir: d, keys: map[string]PeerKey{}}
	path := filepath.Join(d.path, peersFile)
	sealed, err := files.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return nil, unusableError(path, err, false)
	}
	record, err := d.rings.Ring(atrest.RingMessages).OpenRecord(peersStore, peersFile, sealed)
	if err != nil {
		return nil, &DataError{Path: path, Err: err,
			Reason: "is damaged. It only records the public keys of the other nodes, so you can delete it"}
	}
	r := codec.NewReader(record)
	if r.U8() != peersVersion {
		return nil, &DataError{Path: path, Reason: "has an unknown format"}
	}
	for r.Len() > 0 {
		p.keys[string(r.Bytes8())] = PeerKey{Hash: r.Array32(), Issued: int64(r.U64())}
	}
	if err := r.Done(); err != nil {
		return nil, &DataError{Path: path, Reason: "has an unknown format", Err: err}
	}
	return p, nil
}

// Of returns the key of a node, if it is known.
func (p *PeerKeys) Of(node string) (key PeerKey, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key, known = p.keys[node]
	return key, known
}

// Remember replaces the key of a node. If the key cannot be saved, Remember returns an error and keeps the key in
// memory until the process exits.
func (p *PeerKeys) Remember(node string, key PeerKey) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys[node] = key
	record := []byte{peersVersion}
	for _, node := range slices.Sorted(maps.Keys(p.keys)) {
		key := p.keys[node]
		record = append(codec.AppendBytes8(record, []byte(node)), key.Hash[:]...)
		record = codec.AppendU64(record, uint64(key.Issued))
	}
	sealed, err := p.dir.rings.Ring(atrest.RingMessages).SealRecord(peersStore, peersFile, record)
	if err != nil {
		return err
	}
	return durable.ReplaceAlone(filepath.Join(p.dir.path, peersFile), sealed)
}

// PeerKeys returns the stored keys of the other nodes.
func (n *Node) PeerKeys() *PeerKeys { return n.peers }
