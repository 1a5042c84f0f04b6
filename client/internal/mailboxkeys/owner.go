package mailboxkeys

import (
	"context"
	"log/slog"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Host is the client, as the key code sees it.
type Host interface {
	// Identity returns the present identity, which can change while the client runs. It may be nil.
	Identity() *envelope.Identity
	// IsFormerKey reports whether the identity's own lineage has the key.
	IsFormerKey(key [32]byte) bool
	// HasYielded reports whether the client has switched from the key to its prepared successor.
	HasYielded(key [32]byte) bool
	// CheckNotSealedToNext returns an error if a rekey that is under way has sealed a keyring to the next key.
	CheckNotSealedToNext(ctx context.Context, mailbox [16]byte, sealed []byte) error
	// OpenFormerRing tries all the client's other identity keys on a keyring, beginning with the likely one. It returns
	// nil if none opens it, and otherwise that key too. have is for [keystore.ParseRing].
	OpenFormerRing(likely [32]byte, mailbox [16]byte, sealed []byte, have ...*keystore.Ring,
	) (*keystore.Ring, [32]byte, error)
	// Follows reports whether a key is later than another in the identity's own lineage.
	Follows(key, earlier [32]byte) bool
	// CheckMayOwn returns an error if the client cannot have mailboxes with keys.
	CheckMayOwn() error
	Principal() string
	Cluster() string
	Now() time.Time
	// Warn gives the program a warning.
	Warn(mailbox, format string, args ...any)
}

// Nodes is the part of [transport.Transport] that the key code uses.
type Nodes interface {
	transport.Runner
	Incarnation() uint64
	ToSlot(ctx context.Context, slot uint16, m, reply wire.Message) error
	Retry(ctx context.Context, attempt func(context.Context) error) error
	LacksOn(mailbox string, action wire.Actions, err error) error
}

// Owner holds the state that the keepers of one client share.
type Owner struct {
	host  Host
	nodes Nodes
	store *keystore.Store
	log   *slog.Logger
}

// NewOwner returns the owner for a client.
func NewOwner(host Host, nodes Nodes, keys *keystore.Store, log *slog.Logger) *Owner {
	return &Owner{host: host, nodes: nodes, store: keys, log: log}
}

func (o *Owner) isSelf(name string, key [32]byte) bool {
	id := o.host.Identity()
	return id != nil && id.Name() == name && id.PublicKey() == key
}

// ReadClocks compares the local clock with the time in a reply that has just arrived.
func (o *Owner) ReadClocks(timeMillis, heldMillis int64) Clocks {
	now := o.host.Now()
	if timeMillis == 0 {
		return Clocks{now, now, now}
	}
	return Clocks{now, time.UnixMilli(timeMillis), time.UnixMilli(timeMillis - heldMillis)}
}

// AskClocks compares the local clock with the time of the mail group that has a slot.
func (o *Owner) AskClocks(ctx context.Context, slot uint16) (Clocks, error) {
	var ping wire.Ping
	var pong wire.Pong
	ping.SetSlot(slot)
	err := o.nodes.ToSlot(ctx, slot, &ping, &pong)
	return o.ReadClocks(pong.TimeMillis, pong.HeldMillis()), err
}

// WarnOfClocks says what an owner does differently unless the clocks agree.
func (o *Owner) WarnOfClocks(t Clocks) {
	const warning = "the local clock and the cluster's confirmed time differ by %v, so keys are dated by the earlier " +
		"one and old keys are kept longer"
	switch apart := t.difference().Round(time.Minute); {
	case t.agree():
	case t.Local.Sub(t.Cluster).Abs() <= clocksAgreeWithin:
		o.host.Warn("", warning+". The cluster is in a clock hold, which is normal for some minutes after an outage",
			apart)
	default:
		o.host.Warn("", warning, apart)
	}
}

// mayBeDue reports whether the owner may have to replace or extend a key record.
func (o *Owner) mayBeDue(record *envelope.KeyRecord, extension []byte) bool {
	aging := isListedAsDue(record, extension, o.host.Now())
	misdated := record.Signed().Sub(o.host.Now()) > envelope.ClockSkew
	return aging || misdated || record.Version < FirstVersion(o.nodes.Incarnation()) ||
		record.Owner().Key != o.host.Identity().PublicKey()
}
