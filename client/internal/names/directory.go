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
	// Membership returns the organisation in the client's certificate, or nil.
	Membership() (*org.Membership, error)
	// Scopes returns the organisations that a person has chosen for some names.
	Scopes() []Scope
	// FetchStatements returns the unverified statements about a name, and its titles for a mailbox if there is one.
	FetchStatements(ctx context.Context, name, mailbox string) ([][]byte, error)
}

// Config has the settings of a [Directory].
type Config struct {
	Pins       *pinstore.Store
	KnownOnly  bool // Senders that are not pinned are refused.
	Offline    bool // The client reads an export, and has no cluster.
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
	known    bool // there is one
	key      [32]byte
	enforced bool // what it has not signed is refused
	since    time.Time
	chosen   bool // see pinstore.Authority
	joined   time.Time
}

func (a authority) forPins() pinstore.Authority {
	return pinstore.Authority{Exists: a.known, Chosen: a.chosen, Joined: a.joined}
}

// authorityOf returns the organisation whose signature counts for a name: that of its longest scope, or else the one
// in the client's certificate.
func (d *Directory) authorityOf(name string) (authority, *errs.Error) {
	if scope := findScope(d.host.Scopes(), name); scope != nil {
		return authority{known: true, key: scope.Key, enforced: true, since: scope.Since, chosen: true}, nil
	}
	m, err := d.host.Membership()
	if err != nil {
		return authority{}, errs.New(errs.CodeConfig, err, "cannot use the client certificate")
	} else if m == nil {
		return authority{}, nil
	}
	return authority{
		known: true, key: m.Signer.Key, enforced: !m.Enforced.IsZero(), since: m.Enforced, joined: m.Joined(),
	}, nil
}

// PinAuthority returns the organisation that may move the pin of a name. There is none if the certificate is unusable.
func (d *Directory) PinAuthority(name string) pinstore.Authority {
	by, _ := d.authorityOf(name)
	return by.forPins()
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
