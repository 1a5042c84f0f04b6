package identity

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

// Host is the client, as a [Holder] sees it.
type Host interface {
	Now() time.Time
	// Principal returns the name in the client's certificate. It is empty until a node has answered.
	Principal() string
	// Warn gives the program a warning.
	Warn(mailbox, format string, args ...any)
	// AwaitResume blocks while a test has frozen the client.
	AwaitResume()

	// ToSlot sends a request to the leader of the group that holds a slot.
	ToSlot(ctx context.Context, slot uint16, m, reply wire.Message) error
	// Reconnect replaces all connections to the nodes.
	Reconnect(reason error)

	// FindSigningTime returns since when the organisation signs a key for the client's name.
	FindSigningTime(ctx context.Context, key [32]byte) (since time.Time, found bool)
	// JudgeSendingKey returns an error if the organisation has replaced the present key and the overlap is over.
	// During the overlap, it returns when that ends.
	JudgeSendingKey(ctx context.Context) (ends time.Time, refused *errs.Error)

	// ListMailboxesOf returns a page of the mailboxes that have an identity key, and the place of the next page.
	ListMailboxesOf(ctx context.Context, key [32]byte, after string, limit int) (names []string, next string, err error)
	// ContinueSwitch takes a mailbox over if it has the key that has given way to a prepared one.
	ContinueSwitch(ctx context.Context, name string) error

	// ExpireMailboxViews makes the client ask the nodes about each mailbox again before it uses it.
	ExpireMailboxViews()
	// CheckMailboxKeysSoon makes each receiver look at the keys of its mailbox again.
	CheckMailboxKeysSoon()
}

// Config has what a [Holder] starts with.
type Config struct {
	Identity *envelope.Identity // may be nil
	Former   *FormerKeys
	Pins     *pinstore.Store
	KeyStore *keystore.Store
	Log      *slog.Logger
	// FollowsAnyKey lets the client continue with a key that does not succeed its own.
	FollowsAnyKey bool
}

// Holder holds the identity of a running client, whose key can change. The zero value has no identity.
type Holder struct {
	host   Host
	config Config

	source     *Source // nil without credentials
	path       string  // the followed credentials file or identity.key; empty if there is none
	watchesKey bool    // The identity is from credentials or from a followed file.

	mu       sync.Mutex                        // held while the keys change, and never during a request
	seen     os.FileInfo                       // the followed file when it was last read; guarded by mu
	present  atomic.Pointer[envelope.Identity] // replaces Config.Identity
	prepared atomic.Pointer[envelope.Identity]
	yielded  atomic.Pointer[envelope.Identity]    // the key that has given way to a prepared one
	heirs    atomic.Pointer[[]*envelope.Identity] // see SetHeirs
	switched chan struct{}                        // tells watchSwitch that a key has yielded
	lookedAt atomic.Int64                         // when LookForSwitch last finished, in Unix nanoseconds

	nextProbe atomic.Pointer[Probe] // of an own mailbox that was used for receiving since the last probe
	outdated  atomic.Pointer[outdatedKey]
}

// Init gives the holder its first identity, which it keeps unless [Holder.Follow] is called too.
func (h *Holder) Init(host Host, config Config) {
	h.host, h.config, h.switched = host, config, make(chan struct{}, 1)
}

// Identity returns the identity that the client has at present, or nil.
func (h *Holder) Identity() *envelope.Identity {
	if id := h.present.Load(); id != nil {
		return id
	}
	return h.config.Identity
}

// Name returns the name of the client's identity, if it has one.
func (h *Holder) Name() string {
	if h.Identity() == nil {
		return ""
	}
	return h.Identity().Name()
}

// Claim returns the claim of a client that has an identity.
func (h *Holder) Claim() pinstore.Claim {
	id := h.Identity()
	return pinstore.NewClaim(id.Name(), id.PublicKey(), "", id.Lineage())
}

// Is reports whether this is the client's own identity.
func (h *Holder) Is(name string, key [32]byte) bool {
	return h.Identity() != nil && name == h.Name() && key == h.Identity().PublicKey()
}

// IsFormerKey reports whether a key is a former one of the client's identity, by its own lineage.
func (h *Holder) IsFormerKey(key [32]byte) bool { return h.Claim().Lineage.Since(key) != nil }

// IsSubjectOf reports whether a statement is about this client's own identity.
func (h *Holder) IsSubjectOf(s *envelope.Statement) bool { return h.Is(s.Subject, s.Key) }

// IsNamesake reports whether another key claims the name of the client's identity.
func (h *Holder) IsNamesake(other *pinstore.Claim) bool {
	return other != nil && other.Name == h.Name() && !h.Is(other.Name, other.Key)
}

// Follows reports whether a key is later than another in the identity's own lineage.
func (h *Holder) Follows(key, earlier [32]byte) bool {
	return slices.ContainsFunc(h.Claim().Lineage.Since(earlier), func(s lineage.Step) bool { return s.To == key })
}

// HasKey reports whether the client has the private part of another key of its name.
func (h *Holder) HasKey(key [32]byte) bool {
	return slices.Contains(h.config.Former.ListKeys(h.Name()), key)
}

// OpenFormerRing is [FormerKeys.OpenAnyRing] for the present identity.
func (h *Holder) OpenFormerRing(likely [32]byte, mailbox [16]byte, sealed []byte, have ...*keystore.Ring,
) (*keystore.Ring, [32]byte, error) {
	return h.config.Former.OpenAnyRing(h.Identity(), likely, mailbox, sealed, have...)
}
