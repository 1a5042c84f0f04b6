package server

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/share"
	"github.com/sealmq/sealmq/wire"
)

const (
	// OperatorConnections is how many connections operators have when they get none of the others.
	OperatorConnections = 32
	// listings is how many listings are read at the same time: of mailboxes and grants, and as many of messages.
	listings = 8
	// batches is how many large batches of mailboxes are created at the same time.
	batches = 4
)

// shares deals a node out among principals. What they keep is counted, and refused beyond their share. What they need
// for a moment has places, for which they wait.
type shares struct {
	percent             share.Percent
	services, operators workplaces
	configured          int // Options.Connections
	places              func() (services, operators int)

	mu            sync.Mutex
	accounts      map[string]*account
	connections   *share.Tally[string]
	reserved      *share.Tally[string] // OperatorConnections
	subscriptions *share.Tally[*account]
}

type workplaces struct{ largeFrames, listings, messageLists, batches *places }

// account is what a principal uses of this node, with all its connections.
type account struct {
	conns int // under the lock of shares

	largeFrames, listings, messageLists, batches turn

	jobs   atomic.Int32 // requests that are served in the background, or wait for that
	grants atomic.Int32 // new ones on their way through the log

	mu      sync.Mutex
	work    bucket // see pace
	renewed bucket // see mayRenew
	sent    map[limitKey]*sentUnder
	paid    payments
}

func newShares(o *Options) *shares {
	return &shares{
		percent:   o.Share,
		services:  workplaces{newPlaces(o.LargeFrames), newPlaces(listings), newPlaces(listings), newPlaces(batches)},
		operators: workplaces{newPlaces(2), newPlaces(listings), newPlaces(listings), newPlaces(batches)},
		accounts:  map[string]*account{},

		configured: o.Connections, places: o.Places,

		connections:   share.NewTally[string](o.Connections, o.Share),
		reserved:      share.NewTally[string](OperatorConnections, share.Quarter),
		subscriptions: share.NewTally[*account](o.Subscriptions, o.Share),
	}
}

func isOperator(principal string) bool { return strings.HasPrefix(principal, machine.OperatorPrefix) }

// noRoom refuses one more of something, and names the settings that would allow it.
func noRoom(ownShare bool, what, setting string) error {
	if ownShare {
		return refusal(wire.CodeOverloaded, "this principal has its share of the node's %s: see limits.share and %s",
			what, setting)
	}
	return refusal(wire.CodeOverloaded, "the node has as many %s as it may: see %s", what, setting)
}

// connect counts a connection of a principal until disconnect is called.
func (s *shares) connect(principal string) (a *account, disconnect func(), err error) {
	services, operators := s.configured, OperatorConnections
	if s.places != nil {
		services, operators = s.places()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.connections.Resize(services)
	s.reserved.Resize(operators)
	among := s.connections
	if isOperator(principal) && among.Room(principal) == 0 {
		among = s.reserved
	}
	if !among.Take(principal) {
		setting := "limits.connections"
		if services < s.configured {
			setting = "the node's limit of open files, which is too low for limits.connections"
		}
		return nil, nil, noRoom(among.HasShare(principal), "connections", setting)
	}
	if a = s.accounts[principal]; a == nil {
		a = s.newAccount(principal)
		s.accounts[principal] = a
	}
	a.conns++
	return a, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		among.Add(principal, -1)
		a.conns--
	}, nil
}

func (s *shares) newAccount(principal string) *account {
	w := &s.services
	if isOperator(principal) {
		w = &s.operators
	}
	return &account{
		largeFrames: w.largeFrames.share(s.percent), listings: w.listings.share(s.percent),
		messageLists: w.messageLists.share(s.percent), batches: w.batches.share(s.percent),
		sent: map[limitKey]*sentUnder{},
	}
}

// subscribe counts a subscription or a waiting pull.
func (s *shares) subscribe(a *account) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.subscriptions.Take(a) {
		return noRoom(s.subscriptions.HasShare(a), "subscriptions", "limits.memory")
	}
	return nil
}

func (s *shares) unsubscribe(a *account) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscriptions.Add(a, -1)
}

// tidy forgets the accounts that are as good as new. Others outlast their connections, so that nobody gains by
// connecting again.
func (s *shares) tidy(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for principal, a := range s.accounts {
		if a.tidy(now) && a.conns == 0 {
			delete(s.accounts, principal)
		}
	}
}

func (a *account) tidy(now time.Time) (empty bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for key, s := range a.sent {
		if s.messages.rested(now) && s.bytes.rested(now) {
			delete(a.sent, key)
		}
	}
	if len(a.sent) == 0 {
		a.paid = payments{} // every allowance is whole again
	}
	return len(a.sent) == 0 && a.work.rested(now) && a.renewed.rested(now) && a.grants.Load() == 0
}
