package broker

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
)

// admitPeer returns the check for the certificate of the named node, or of any node of this cluster if name is "". An
// expired certificate is accepted if the node has authenticated with the same key before. Otherwise all nodes would
// lose their connections in the same minute, a year after the cluster was created, and could not fetch their renewals.
// A node that has presented a new key cannot go back to an older one, which may have been stolen.
func (b *Broker) admitPeer(name string) func(pki.Holder) error {
	return func(h pki.Holder) error {
		if h.Cluster != b.o.Cluster || h.Kind != pki.Peer || h.Role != pki.Node || name != "" && h.ID != name {
			return &strangerError{h.Name, "peer", b.o.LogNames}
		}
		known := b.node.PeerKeys()
		key := node.PeerKey{
			Hash: sha256.Sum256(h.Certificate.RawSubjectPublicKeyInfo), Issued: pki.IssuedAt(h.Certificate).Unix(),
		}
		before, met := known.Of(h.ID)
		switch {
		case b.node.IsFormerKey(h.ID, key.Hash):
			return fmt.Errorf("%w: node %s presented the key of a removed node; install the files that "+
				"sealmq node add has created", node.ErrOldKey, h.ID)
		case met && key.Hash == before.Hash:
			return nil
		case h.OutOfDate:
			return fmt.Errorf("the certificate of node %s is only valid from %s to %s, and this node has not seen "+
				"its key before",
				h.ID, h.Certificate.NotBefore.UTC().Format(time.RFC3339),
				h.Certificate.NotAfter.UTC().Format(time.RFC3339))
		case met && key.Issued < before.Issued:
			return fmt.Errorf("%w: node %s presented an older key than before; install its newest certificate on "+
				"that node", node.ErrOldKey, h.ID)
		case met:
			b.log.Warn("peer presented a new key", "peer", h.ID)
		}
		if err := known.Remember(h.ID, key); err != nil {
			b.log.Warn("cannot save the keys of the other nodes", "err", err)
		}
		return nil
	}
}
