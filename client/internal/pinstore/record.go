package pinstore

import (
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
)

// keyUse says from when on messages are sealed to a key.
type keyUse struct {
	id   [8]byte
	from time.Time
}

// NewRecord returns what the pins remember of a verified key record. The other arguments are what the node has
// reported, and the time. A record from the future is remembered as signed now, so that its successors are later.
func NewRecord(r *envelope.KeyRecord, owner *Claim, cluster string, mailbox [16]byte, version, incarnation uint64,
	now time.Time,
) *Record {
	n := &Record{
		cluster: cluster, Owner: owner.Name, Key: owner.Key, Mailbox: mailbox, hash: r.Hash(),
		Version: version, notAfter: r.NotAfter, Policy: r.Policy, Incarnation: incarnation, seen: now,
	}
	if isFromFuture(r.NotAfter, now) {
		n.notAfter = now.Add(envelope.MaxValidity).Truncate(time.Minute)
	}
	for _, e := range r.Epochs {
		n.keys = append(n.keys, keyUse{e.ID(), e.NotBefore})
	}
	return n
}

// isFromFuture reports whether a key record that expires at notAfter is not valid yet.
func isFromFuture(notAfter, now time.Time) bool {
	return notAfter.Sub(now) > envelope.MaxValidity+envelope.ClockSkew
}

func (n *Record) marshal() []byte {
	b := codec.AppendBytes8(codec.AppendBytes8(nil, []byte(n.cluster)), []byte(n.Owner))
	b = append(append(append(b, n.Key[:]...), n.Mailbox[:]...), n.hash[:]...)
	b = appendSeconds(codec.AppendU64(b, n.Version), n.notAfter)
	b = append(codec.AppendU16(b, uint16(n.Policy)), byte(len(n.keys)))
	for _, key := range n.keys {
		b = appendSeconds(append(b, key.id[:]...), key.from)
	}
	return b
}

// Record is what a client remembers of the newest key record that it has accepted for a mailbox. It never goes
// back, whatever nodes say: older keys may have been stolen since.
type Record struct {
	cluster  string // as the options name it: a node could name another
	Owner    string
	Key      [32]byte // the owner's
	Mailbox  [16]byte
	hash     [32]byte
	Version  uint64
	notAfter time.Time
	Policy   envelope.Policy
	keys     []keyUse

	seen        time.Time // when NewRecord made it; not stored
	Incarnation uint64    // of the last node that had it
	Recalled    bool      // it is from the pins, and no node has shown it to this client
}

// Admits returns an error unless a record, which may be nil, is this one or a later one. A date in the future says
// nothing about that.
func (n *Record) Admits(next *envelope.KeyRecord, now time.Time) error {
	if next == nil {
		return envelope.ErrRollback
	}
	earlier := next.NotAfter.Before(n.notAfter.Add(-envelope.ClockSkew))
	var follows bool
	switch {
	case !n.SameOwner(next) && next.Version <= n.Version:
		return envelope.ErrIdentityMismatch
	case !n.SameOwner(next):
		follows = true // the owner has a new identity: the pins decide about that
	case next.NotAfter.After(n.notAfter.Add(envelope.ClockSkew)) && !isFromFuture(next.NotAfter, now):
		follows = true // the owner has signed it later, for a cluster that has lost some versions
	case next.MailboxID != n.Mailbox, next.Version > n.Version+1:
		// A node may have kept it: of a mailbox that was deleted, or from a restore that it claimed to the owner.
		follows = !earlier || next.MailboxID == n.Mailbox && isFromFuture(n.notAfter, now)
	default:
		follows = next.Hash() == n.hash || next.Version == n.Version+1 && next.Previous == n.hash
	}
	if !follows {
		return envelope.ErrRollback
	}
	return nil
}

// SameOwner reports whether a record, which may be nil, is signed by the same identity.
func (n *Record) SameOwner(r *envelope.KeyRecord) bool {
	return r != nil && r.Owner().Key == n.Key && r.Owner().Subject == n.Owner
}

// Agrees reports whether an older record has messages sealed just as this one does at the moment. That is the usual
// case, because a key is published a week before it is used.
func (n *Record) Agrees(older *envelope.KeyRecord, now time.Time) bool {
	if !n.SameOwner(older) || older.Policy != n.Policy {
		return false
	}
	current := n.keys[0]
	for _, key := range n.keys {
		if !key.from.After(now) {
			current = key
		}
	}
	epoch, err := older.Choose(now)
	return err == nil && epoch.ID() == current.id
}

// AwaitsOwner is the error while a restored cluster has keys that the client knows to be replaced. The newer ones are
// of no use either: their private halves may have been lost with the cluster.
func (n *Record) AwaitsOwner() *errs.Error {
	e := errs.NoKey(n.Owner,
		"the nodes returned outdated keys for the mailbox: the cluster was restored, or a node is compromised")
	e.Retryable = true
	return e
}
