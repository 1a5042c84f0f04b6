package names

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
)

// Host is the client for which a [Directory] decides. Its answers can change when it reloads its credentials.
type Host interface {
	Now() time.Time
	// Identity returns the client's own identity, or nil.
	Identity() *envelope.Identity
	// Membership returns the organisation in the client's certificate. It is nil for an operator, and an error for a
	// service that has none.
	Membership() (*org.Membership, *errs.Error)
	// Scopes returns the organisations that a person has chosen for some names.
	Scopes() []Scope
	// FetchStatements returns the unverified statements about a name, and its titles for a mailbox if there is one.
	FetchStatements(ctx context.Context, name, mailbox string) ([][]byte, error)
}

// Config has the settings of a [Directory].
type Config struct {
	Pins       *pinstore.Store
	KnownOnly  bool // Senders that are not pinned are refused.
	Exported   bool // The client reads an export, which may be from before its organisation or from another one.
	Offline    bool // It has no cluster to ask.
	Unverified bool // An offline client also accepts senders that have neither a signature nor a pin.
	// HasKey, if set, reports whether the client has saved another key of its own name.
	HasKey func([32]byte) bool
}

// Directory looks up what organisations have signed about names, and judges claims by it.
type Directory struct {
	Config
	host Host

	mu    sync.Mutex
	names map[string]signedName
}

// New returns a directory with an empty cache.
func New(host Host, config Config) *Directory {
	return &Directory{Config: config, host: host, names: map[string]signedName{}}
}

func (d *Directory) isSelf(claim *pinstore.Claim) bool {
	id := d.host.Identity()
	return id != nil && claim.Name == id.Name() && claim.Key == id.PublicKey()
}

// ownClaim returns the claim of a client that has an identity.
func (d *Directory) ownClaim() pinstore.Claim {
	id := d.host.Identity()
	return pinstore.NewClaim(id.Name(), id.PublicKey(), "", id.Lineage())
}

// authority is the organisation whose signature counts for a name or a mailbox.
type authority struct {
	known bool // there is one
	key   [32]byte
	// since is when the move to signed names was finished. Pins stand in for signatures on the mail from before it.
	since  time.Time
	chosen bool // see pinstore.Authority
	joined time.Time
}

// awaitsMove reports whether the client was upgraded before its cluster had finished the move to signed names.
func (a authority) awaitsMove() bool { return a.known && !a.chosen && a.since.IsZero() }

// explain adds to the refusal of an unsigned name or title that the move to signed names is unfinished, if it is.
func (a authority) explain(refused *errs.Error) *errs.Error {
	if !a.awaitsMove() {
		return refused
	}
	return pinstore.BeforeMove(refused)
}

func (a authority) forPins() pinstore.Authority {
	return pinstore.Authority{Exists: a.known, Chosen: a.chosen, Joined: a.joined}
}

// authorityOf returns the organisation whose signature counts for a name: that of its longest scope, or else the one
// in the client's certificate.
func (d *Directory) authorityOf(name string) (authority, *errs.Error) {
	if scope := findScope(d.host.Scopes(), name); scope != nil {
		return authority{known: true, key: scope.Key, since: scope.Since, chosen: true}, nil
	}
	m, err := d.host.Membership()
	if m == nil {
		return authority{}, err
	}
	return authority{known: true, key: m.Signer.Key, since: m.Enforced, joined: m.Joined()}, nil
}

// PinAuthority returns the organisation that may move the pin of a name. There is none if the certificate is unusable.
func (d *Directory) PinAuthority(name string) pinstore.Authority {
	by, _ := d.authorityOf(name)
	return by.forPins()
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
