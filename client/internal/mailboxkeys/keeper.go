package mailboxkeys

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Mailbox verifies and caches the nodes' answers about one mailbox.
type Mailbox interface {
	// FetchView asks the cluster once. The answer reflects all changes that the caller has made.
	FetchView(ctx context.Context) (*View, error)
	// CachedView returns the last answer, or nil.
	CachedView() *View
	// MarkOutdated makes the cached view stale if it is about ref.
	MarkOutdated(ref wire.MailboxRef)
	// NewestRecord returns the newest key record that the client has seen or pinned, or nil.
	NewestRecord() (*pinstore.Record, error)
	// NoteCachedKeys reports that the result of [Keeper.CountCachedBytes] may have changed.
	NoteCachedKeys()
	// PinSelf pins the client's identity as the owner.
	PinSelf()
	// InheritLabels signs the labels again that a former key has signed.
	InheritLabels(ctx context.Context, known *View, former [32]byte) error
}

// Keeper holds the private keys of one mailbox, and renews them if the client owns it. It is safe for concurrent use.
type Keeper struct {
	*Owner
	box    Mailbox
	name   string
	memory *ChoiceMemory

	checking transport.Flight[*View]
	loading  transport.Flight[*keystore.Ring]

	cached   atomic.Pointer[keystore.Ring] // the private keys, if the cluster keeps them
	cachedIn atomic.Uint64                 // the incarnation that cached is from
	loadedAt atomic.Int64                  // when LoadRecentRing last looked for keys, unix nanoseconds
	passedAt atomic.Int64                  // when RenewInPassing last looked, unix nanoseconds

	mu        sync.Mutex
	checkAt   time.Time          // when RenewIfDue looks at the keys again
	checkedID [16]byte           // the mailbox that checkAt is about
	checkedIn uint64             // the incarnation that checkAt is about
	checkedBy *envelope.Identity // the identity that checkAt is about
}

// NewKeeper returns the keeper of the mailbox with a name.
func NewKeeper(owner *Owner, name string, box Mailbox, memory *ChoiceMemory) *Keeper {
	return &Keeper{Owner: owner, box: box, name: name, memory: memory}
}

// CountCachedBytes returns about how much memory the cached keys take, with a view that has the public ones.
func (k *Keeper) CountCachedBytes() int {
	const viewBytes, epochBytes = 2200, 1400
	bytes := k.cached.Load().CountBytes()
	if known := k.box.CachedView(); known.HasKeys() {
		bytes += viewBytes + len(known.Record.Epochs)*epochBytes
	}
	return bytes
}

func (k *Keeper) askLeader(ctx context.Context, m, reply wire.Message) error {
	return k.nodes.ToSlot(ctx, wire.SlotOf(k.name), m, reply)
}

// resolveMailbox fetches a view, and retries until ctx is done.
func (k *Keeper) resolveMailbox(ctx context.Context) (known *View, err error) {
	err = k.nodes.Retry(ctx, func(ctx context.Context) (err error) {
		known, err = k.box.FetchView(ctx)
		return err
	})
	return known, err
}

// RenewIfDue returns what is known about the mailbox. If this client owns the mailbox, it also renews its keys, so that
// one is always in use and the next one is already published. It destroys old keys once no message waits for them.
func (k *Keeper) RenewIfDue(ctx context.Context) (known *View, err error) {
	known = k.box.CachedView()
	k.mu.Lock()
	left := k.checkAt.Sub(k.host.Now()) // It is above CheckEvery if the clock was set back.
	fresh := known.IsCurrent(k.nodes.Incarnation()) && k.checkedID == known.Ref.ID &&
		k.checkedIn == known.Incarnation && k.checkedBy == k.host.Identity() && left > 0 && left <= CheckEvery
	k.mu.Unlock()
	if fresh {
		return known, nil
	}
	err = k.nodes.Retry(ctx, func(ctx context.Context) (err error) {
		known, err = k.checking.Do(ctx, k.nodes, k.checkKeys)
		return err
	})
	return known, err
}

// CheckSoon has the next call of RenewIfDue ask the cluster and look at the keys.
func (k *Keeper) CheckSoon() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.checkAt = time.Time{}
}

// checkKeys calls checkKeysAs for the present identity, and again if the client switches to another key meanwhile.
func (k *Keeper) checkKeys(ctx context.Context) (*View, error) {
	for {
		id := k.host.Identity()
		if known, err := k.checkKeysAs(ctx, id); id == k.host.Identity() {
			return known, err
		}
	}
}

// checkKeysAs fetches a view and, if the client owns the mailbox, renews the signatures and keys that are due. It then
// sets the time of the next check.
func (k *Keeper) checkKeysAs(ctx context.Context, id *envelope.Identity) (*View, error) {
	began := k.host.Now()
	known, err := k.box.FetchView(ctx)
	if err != nil {
		return nil, err
	}
	if known, err = k.ResumeOwnership(ctx, known); err != nil {
		return nil, err
	}
	pause := CheckEvery
	if known, err = k.RenewSignatures(ctx, known); err != nil {
		k.log.Warn("cannot renew the signature of a mailbox's settings", "error", pinstore.Nameless(err))
		pause = RetryAfter
	}
	if k.Owns(known) {
		next, err := k.RotateIfDue(ctx, known, envelope.PolicySealed)
		ring, _ := k.CachedRing(known)
		switch _, _, held := ring.Epochs(); {
		case err == nil:
			known = next
		case !held || known.Record == nil:
			return nil, err
		default:
			// The keys that were published before are valid for weeks, so receiving can go on. Messages may
			// be waiting for a key that could not be loaded, though.
			k.logFailedRenewal(err)
			pause = RetryAfter
		}
	}
	again := began.Add(CheckEvery) // A clock that has jumped meanwhile makes the next look due.
	if pause < CheckEvery {
		again = k.host.Now().Add(pause)
	}
	k.mu.Lock()
	k.checkAt, k.checkedID, k.checkedIn, k.checkedBy = again, known.Ref.ID, known.Incarnation, id
	k.mu.Unlock()
	return known, nil
}

// Owns reports whether this client owns the mailbox. The key record decides. If there is none yet, the client trusts
// what the nodes say, because they accept the first record only from the owner.
func (k *Keeper) Owns(known *View) bool {
	id := k.host.Identity()
	if id == nil {
		return false
	}
	if known.Record == nil || known.reclaims {
		return known.Owner == k.host.Principal()
	}
	return known.Record.Owner().Key == id.PublicKey()
}
