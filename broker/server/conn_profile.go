package server

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// profile is what a connection list says about a connection, apart from its receivers. It never changes.
type profile struct {
	id               uint64 // is random, so that an id from before a restart names no other connection
	client, instance string // are the client's claims, on which no decision depends
	address          string
	opened           time.Time
	principalHash    [16]byte
}

func newProfile(principal, address string, h *wire.Hello) *profile {
	return &profile{
		id: 1 + rand.Uint64N(1<<48-1), client: wire.CleanClientLabel(h.Client), instance: h.Instance(),
		address: address, opened: time.Now(), principalHash: storage.Hash16(principal),
	}
}

// endedReceiversKept bounds the ids of ended receivers that a connection remembers. A client uses one id for all pulls.
const endedReceiversKept = 16

// endedReceivers has the ids of a connection's last pulls and subscriptions, whose leases can outlast them.
type endedReceivers [][16]byte

// add remembers an id as the newest, and forgets the oldest if the list is full.
func (e *endedReceivers) add(id [16]byte) {
	if i := slices.Index(*e, id); i >= 0 {
		*e = slices.Delete(*e, i, i+1)
	} else if len(*e) == endedReceiversKept {
		*e = slices.Delete(*e, 0, 1)
	}
	*e = append(*e, id)
}

// listedConn is a connection while a list is being made.
type listedConn struct {
	*profile
	conn                  *conn
	subscriptions, leases uint64
	sources               []string
	state                 wire.ReceiverState // only in the list of one mailbox
	leasedMillis          map[[16]byte]int64 // likewise: when each worker last got messages, by its receiver id
}

// addLeased counts messages that the connection holds, and notes what they say about their worker.
func (l *listedConn) addLeased(lease *storage.PageLease, span *storage.Span, nowMillis int64) {
	l.leases += uint64(span.Last-span.First) + 1
	s := &l.state
	s.Isolating = s.Isolating || lease.Blame == storage.BlameAlone
	if at, isWorker := l.leasedMillis[lease.Receiver]; isWorker {
		s.HoldingMillis = max(s.HoldingMillis, uint64(max(nowMillis-at, 1)))
		s.HasSuspect = s.HasSuspect || lease.Blame == storage.BlameNone && span.Crashes >= machine.SuspectCrashes
	}
}

// addWorker notes when a subscription last got messages.
func (l *listedConn) addWorker(receiver [16]byte, leasedMillis int64) {
	if l.leasedMillis == nil {
		l.leasedMillis = map[[16]byte]int64{}
	}
	l.leasedMillis[receiver] = leasedMillis
}

// addSource keeps the name of a mailbox or a pattern, if it is among the first in alphabetical order.
func (l *listedConn) addSource(name string) {
	if i, found := slices.BinarySearch(l.sources, name); !found && i < wire.ConnectionSources {
		l.sources = slices.Insert(l.sources[:min(len(l.sources), wire.ConnectionSources-1)], i, name)
	}
}

// countReceivers counts the subscriptions and waiting pulls, of one mailbox unless that is nil. It appends the receiver
// ids under which the connection may hold leases.
func (l *listedConn) countReceivers(ids [][16]byte, only *located) [][16]byte {
	c := l.conn
	var patterns []*patternReceiver
	c.mu.Lock()
	ids = append(ids, c.ended...)
	for _, r := range c.receivers {
		ids = append(ids, r.id)
		if only == nil || r.mailbox.ID == only.ID {
			l.subscriptions++
			l.addSource(r.row.Name)
		}
		if only != nil && r.covers(only.ID) && r.workers > 0 {
			l.addWorker(r.id, r.leasedMillis.Load())
		}
	}
	for _, p := range c.patterns {
		patterns = append(patterns, p)
	}
	c.mu.Unlock()
	counted := map[[16]byte]bool{} // A wildcard subscription has a receiver in each group.
	for _, p := range patterns {
		if !counted[p.id] && (only == nil || p.group == only.group && p.wantsMailbox(&only.Mailbox)) {
			counted[p.id] = true
			ids = append(ids, p.id)
			l.subscriptions++
			l.addSource(p.pattern)
			if only != nil && p.workers > 0 {
				l.addWorker(p.id, p.findLeasedMillis(only.ID))
			}
		}
	}
	return ids
}

// describe returns the item of the connection. Without details, it has only the principal and the counts.
func (l *listedConn) describe(details bool) wire.ConnectionItem {
	if !details {
		return wire.ConnectionItem{Principal: l.conn.principal, Subscriptions: l.subscriptions, Leases: l.leases}
	}
	return wire.ConnectionItem{
		ID: l.id, Principal: l.conn.principal, Address: l.address, Client: l.client, Instance: l.instance,
		AgeMillis:     uint64(time.Since(l.opened).Milliseconds()),
		Subscriptions: l.subscriptions, Leases: l.leases, Sources: l.sources,
	}
}
