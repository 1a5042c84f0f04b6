package client

import (
	"errors"
	"time"

	"github.com/sealmq/sealmq/envelope"
)

// newestRecord is what a client remembers of the newest key record that it has accepted for a mailbox. It never goes
// back, whatever nodes say: older keys may have been stolen since.
type newestRecord struct {
	*envelope.KeyRecord // without keys
	keys                []keyUse
	incarnation         uint64 // of the last node that had it
}

// keyUse says from when on messages are sealed to a key.
type keyUse struct {
	id   [8]byte
	from time.Time
}

func newestOf(r *resolved) *newestRecord {
	n := &newestRecord{KeyRecord: r.record.WithoutKeys(), incarnation: r.incarnation}
	for _, e := range r.record.Epochs {
		n.keys = append(n.keys, keyUse{e.ID(), e.NotBefore})
	}
	return n
}

// follow compares the key record with the newest one that was known before, and sets newest and behind. An older record
// is an error, unless the cluster was restored since it had the newer one.
func (r *resolved) follow(before *resolved) error {
	if before != nil {
		r.newest = before.newest
	}
	if r.newest != nil && r.newest.MailboxID == r.ref.ID {
		switch err := r.newest.admits(r.record); {
		case err == nil:
		case r.incarnation > r.newest.incarnation:
			r.behind = true
			return nil
		case r.record == nil:
			return unreachable(err, "the node does not have the mailbox's key record yet")
		case errors.Is(err, envelope.ErrRollback):
			return unreachable(err, "the node has an older key record of the mailbox than another one had")
		default:
			return definite(CodeBadSeal, err, "the mailbox's key record was refused")
		}
	}
	if r.record != nil {
		r.newest = newestOf(r)
	}
	return nil
}

// admits returns an error unless a record, which may be nil, is this one or a later one.
func (n *newestRecord) admits(next *envelope.KeyRecord) error {
	if next == nil {
		return envelope.ErrRollback
	}
	err := next.Follows(n.KeyRecord)
	switch {
	case errors.Is(err, envelope.ErrIdentityMismatch) && next.Version > n.Version:
		return nil // the owner has a new identity: the pins, or learn, decide about that
	case err == nil && next.Version > n.Version+1 && next.NotAfter.Before(n.NotAfter.Add(-envelope.ClockSkew)):
		// By claiming a restore, a node can have the owner sign a high version, and keep it for later.
		return envelope.ErrRollback
	}
	return err
}

// sameOwner reports whether a record, which may be nil, is signed by the same identity.
func (n *newestRecord) sameOwner(r *envelope.KeyRecord) bool {
	return r != nil && r.Owner().Key == n.Owner().Key && r.Owner().Subject == n.Owner().Subject
}

// agrees reports whether an older record has messages sealed just as this one does at the moment. That is the usual
// case, because a key is published a week before it is used.
func (n *newestRecord) agrees(older *envelope.KeyRecord, now time.Time) bool {
	if !n.sameOwner(older) || older.Policy != n.Policy {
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

// awaitsOwner is the error while a restored cluster has keys that the client knows to be replaced. The newer ones are
// of no use either: their private halves may have been lost with the cluster.
func (n *newestRecord) awaitsOwner() *Error {
	e := noKey(n.Owner().Subject, "the cluster was restored, and has older keys of the mailbox than it had before")
	e.Retryable = true
	return e
}
