package keystore

import (
	"os"
	"sync"
	"time"
)

const (
	// maxCachedBytes limits the keyrings that a store keeps in memory.
	maxCachedBytes = 4 << 20
	// These are about the memory of an entry without its keyring, of a keyring without its keys, and of a key.
	entryBytes, ringBytes, keyBytes = 400, 200, 250
)

// CountBytes returns about how much memory the keyring takes. k may be nil.
func (k *Ring) CountBytes() int {
	if k == nil {
		return 0
	}
	return ringBytes + len(k.Keys)*keyBytes
}

// storedRing is what a store has last read of a mailbox.
type storedRing struct {
	ring    *Ring // nil if there is no file
	seen    os.FileInfo
	checked time.Time
}

// ringCache drops keyrings at random to stay within maxCachedBytes. Its zero value is empty.
type ringCache struct {
	mu    sync.Mutex
	rings map[[16]byte]*storedRing
	bytes int
}

func (c *ringCache) get(mailbox [16]byte) *storedRing {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rings[mailbox]
}

func (c *ringCache) put(mailbox [16]byte, stored *storedRing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetLocked(mailbox)
	c.bytes += entryBytes + stored.ring.CountBytes()
	for other := range c.rings {
		if c.bytes <= maxCachedBytes {
			break
		}
		c.forgetLocked(other)
	}
	if c.rings == nil {
		c.rings = map[[16]byte]*storedRing{}
	}
	c.rings[mailbox] = stored
}

func (c *ringCache) forget(mailbox [16]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetLocked(mailbox)
}

func (c *ringCache) forgetLocked(mailbox [16]byte) {
	if stored := c.rings[mailbox]; stored != nil {
		c.bytes -= entryBytes + stored.ring.CountBytes()
		delete(c.rings, mailbox)
	}
}
