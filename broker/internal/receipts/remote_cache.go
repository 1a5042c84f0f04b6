package receipts

import (
	"context"
	"crypto/sha256"
	"maps"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

const (
	// remoteFresh is how long a node uses what it has learned about a receipt mailbox in a remote group. While no
	// holder answers, it keeps using that, and asks again after remoteRetry.
	remoteFresh = time.Second
	remoteRetry = 10 * time.Second
	// remoteMailboxes and remoteHeaders limit the caches of one group. A full cache is emptied.
	remoteMailboxes = 4096
	remoteHeaders   = 256
)

// remoteCache spares sends and acks a round trip to another node for each receipt.
type remoteCache struct {
	mu        sync.Mutex
	mailboxes map[[16]byte]cachedMailbox
	headers   map[[sha256.Size]byte][]byte // encrypted session headers, by the hash of their question
}

type cachedMailbox struct {
	*storage.Mailbox
	until time.Time
}

// lookUpMailbox returns a recent state of a mailbox, or nil. It asks another node only if mayAsk is set.
func (c *remoteCache) lookUpMailbox(ctx context.Context, g *mailGroup, id [16]byte, mayAsk bool) *storage.Mailbox {
	c.mu.Lock()
	cached := c.mailboxes[id]
	c.mu.Unlock()
	if !mayAsk || time.Now().Before(cached.until) {
		return cached.Mailbox
	}
	asked := time.Now()
	found, err := g.FetchMailbox(ctx, id, false)
	if err != nil {
		c.cacheMailbox(id, cached.Mailbox, time.Now().Add(remoteRetry))
		return cached.Mailbox
	}
	c.cacheMailbox(id, found, asked.Add(remoteFresh))
	return found
}

// cacheMailbox caches a mailbox, or forgets it if mb is nil.
func (c *remoteCache) cacheMailbox(id [16]byte, mb *storage.Mailbox, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if mb == nil {
		delete(c.mailboxes, id)
		return
	}
	if c.mailboxes == nil || len(c.mailboxes) >= remoteMailboxes {
		c.mailboxes = map[[16]byte]cachedMailbox{}
	}
	c.mailboxes[id] = cachedMailbox{mb, until}
}

// sealHeader fills in the encrypted session header of q, from the cache or by asking another node.
func (c *remoteCache) sealHeader(ctx context.Context, g *mailGroup, q *sealQuestion) error {
	key := sha256.Sum256(codec.PAE("sealmq/cached-header/v1", q.target.Append(nil), q.session[:], q.header))
	c.mu.Lock()
	q.sealed = c.headers[key]
	c.mu.Unlock()
	if q.sealed != nil {
		return nil
	}
	err := g.AskPeer(ctx, question.Quick, q)
	if err != nil || len(q.sealed) == 0 {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.headers == nil || len(c.headers) >= remoteHeaders {
		c.headers = map[[sha256.Size]byte][]byte{}
	}
	c.headers[key] = q.sealed
	return nil
}

// CacheLeases lists the mailboxes that other nodes may have cached as receipt mailboxes. An import creates a deleted
// mailbox again with the same ID, and must wait until these entries have expired. Otherwise, a send after the import
// could request its receipt in the deleted mailbox. The zero value is ready for use.
type CacheLeases struct {
	mu     sync.Mutex
	until  map[[16]byte]time.Time
	pruned time.Time
}

// Grant records that another node may cache a mailbox for remoteFresh from now.
func (l *CacheLeases) Grant(id [16]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.until == nil {
		l.until = map[[16]byte]time.Time{}
	}
	if now.Sub(l.pruned) > remoteFresh {
		maps.DeleteFunc(l.until, func(_ [16]byte, until time.Time) bool { return until.Before(now) })
		l.pruned = now
	}
	l.until[id] = now.Add(remoteFresh)
}

// IsActive reports whether another node may still have a mailbox in its cache.
func (l *CacheLeases) IsActive(id [16]byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	until, ok := l.until[id]
	return ok && time.Now().Before(until)
}
