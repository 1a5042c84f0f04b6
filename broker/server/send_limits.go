package server

import (
	"time"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// limitKey is a grant with its limits. When they change, counting begins anew.
type limitKey struct {
	grant  [8]byte
	limits storage.GrantLimits
}

// sentUnder is what a principal has sent under a grant with limits.
type sentUnder struct{ messages, bytes bucket }

// costMost keeps the wait after a huge message under a tiny rate within what the protocol can say.
const costMost = 30 * 24 * time.Hour

// costOf returns what n of something cost in a bucket with a rate, and its burst: all of one period may go at once.
func costOf(n int, r storage.Rate) (cost, burst time.Duration) {
	if r.Count == 0 {
		return 0, 0
	}
	burst = time.Duration(r.PerSeconds) * time.Second
	return time.Duration(min(float64(n)*float64(burst)/float64(r.Count), float64(costMost))), burst
}

// spend counts messages and bytes under all grants. If one of them does not allow that yet, it counts nothing, and
// returns how long that will take.
func (a *account) spend(grants []*storage.Grant, now time.Time, messages, bytes int) (wait time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	each := func(do func(b *bucket, cost, burst time.Duration)) {
		for _, g := range grants {
			key := limitKey{g.ID, g.Limits}
			sent := a.sent[key]
			if sent == nil {
				sent = &sentUnder{}
				a.sent[key] = sent
			}
			if cost, burst := costOf(messages, g.Limits.Messages); cost > 0 {
				do(&sent.messages, cost, burst)
			}
			if cost, burst := costOf(bytes, g.Limits.Bytes); cost > 0 {
				do(&sent.bytes, cost, burst)
			}
		}
	}
	each(func(b *bucket, cost, burst time.Duration) { wait = max(wait, b.wait(now, cost, burst)) })
	if wait == 0 {
		each(func(b *bucket, cost, _ time.Duration) { b.use(now, cost) })
	}
	return wait
}

// limiting returns the grants that limit what the principal sends to a mailbox. Only the reading goroutine may call it.
func (c *conn) limiting(mb *storage.Mailbox) []*storage.Grant {
	c.decoded.limiting = c.server.control.Grants().AppendLimiting(c.decoded.limiting[:0], c.principal, mb.Name)
	return c.decoded.limiting
}

func overLimit(wait time.Duration) error {
	return rateLimited(wait, "this principal sends more than a grant allows")
}

// maySpend returns an error unless the limits of grants allow all of a request: session headers, and messages with so
// many bytes.
func (c *conn) maySpend(mb *storage.Mailbox, inits [][]byte, messages, bytes int) error {
	for _, init := range inits {
		bytes += len(init)
	}
	if wait := c.account.spend(c.limiting(mb), c.server.rig.Now(), messages, bytes); wait > 0 {
		return overLimit(wait)
	}
	return nil
}

// withinLimits returns how many messages at the front of a send the limits of grants allow. If that is not all, wait
// says when the next one is allowed. If it is none, there is an error.
func (c *conn) withinLimits(m *wire.Send, mb *storage.Mailbox) (n int, wait time.Duration, err error) {
	grants := c.limiting(mb)
	if len(grants) == 0 || len(m.Items) == 0 {
		return len(m.Items), 0, nil
	}
	now, sender := c.server.rig.Now(), senderKey{mb.ID, m.Producer}
	if first, ok := c.limited[sender]; ok && first.id != m.Items[0].Header.ID && now.Sub(first.due) < keepsPlace {
		return 0, 0, overLimit(first.due.Sub(now))
	}
	delete(c.limited, sender)
	headers := 0
	for i := range m.Sessions {
		headers += len(m.Sessions[i].Init)
	}
	for ; n < len(m.Items); n, headers = n+1, 0 {
		bytes := headers + len(m.Items[n].Sealed) + m.Items[n].Header.SharedBytes()
		if wait = c.account.spend(grants, now, 1, bytes); wait > 0 {
			if c.limited == nil || len(c.limited) >= limitedMost {
				c.limited = map[senderKey]firstRefused{}
			}
			c.limited[sender] = firstRefused{m.Items[n].Header.ID, now.Add(min(wait, keepsPlace))}
			break
		}
	}
	if n == 0 {
		return 0, 0, overLimit(wait)
	}
	return n, wait, nil
}

// firstRefused is the message of a sender that has to come next. Batches that were on their way behind it must not
// overtake it only because some time has passed, or because their messages are smaller.
type firstRefused struct {
	id  [16]byte
	due time.Time
}

type senderKey struct {
	mailbox  [16]byte
	producer [8]byte
}

const (
	// keepsPlace is how long a refused message is waited for: its sender may have given it up.
	keepsPlace = 2 * time.Second
	// limitedMost bounds the senders of a connection that are waited for.
	limitedMost = 1024
)

func storedLimits(l wire.GrantLimits) storage.GrantLimits {
	return storage.GrantLimits{Messages: storage.Rate(l.Messages), Bytes: storage.Rate(l.Bytes)}
}

func wireLimits(l storage.GrantLimits) wire.GrantLimits {
	return wire.GrantLimits{Messages: wire.Rate(l.Messages), Bytes: wire.Rate(l.Bytes)}
}
