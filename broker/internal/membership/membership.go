// Package membership carries out the cluster's layout on one node. Package layout has the rules, as pure functions.
//
//   - [Roster] is this node's copy of the layout. It decides whom the node dials and admits.
//   - [Holdings] tells the nodes which groups the others hold, and who leads them.
//   - [Layouts] changes the layout while this node leads the control group, and takes a leaving node out.
//   - [Placer] copies and deletes mail groups until the node holds those that the layout gives it.
//
// Each part declares what it needs from the node as an interface. None opens a file or a connection.
package membership

import (
	"context"
	"log/slog"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
)

const (
	controlGroup = 0
	// pollInterval is how often each loop runs if nothing wakes it.
	pollInterval = time.Second
	// SilentAfter is the age at which the last report of a node no longer counts.
	SilentAfter = 10 * time.Second
)

// Node is what all parts together need from the node that they run on.
type Node interface {
	RosterNode
	HoldingsNode
	LayoutsNode
	PlacerNode
}

// Options is the configuration of a [Service].
type Options struct {
	Self, Replica, Zone string          // of this node
	Members             []Member        // from the node's configuration; includes Self
	Groups              int             // the number of mail groups
	Layout              *storage.Layout // as saved in the data directory, or else the [ConfiguredLayout]
	RaftTimeout         time.Duration
	CommitTimeout       time.Duration // limits a change that another node has asked for
	Peers               *peerrpc.Client
	Log                 *slog.Logger
	Repeated            *throttle.Log
	Fatal               func(error) // ends the node
	// Dropping, if a test has set it, is called between stopping a replica and asking whether it may be deleted.
	Dropping func(group uint16)
}

// Service is the membership of one node. It and its parts are safe for concurrent use.
type Service struct {
	Roster   *Roster
	Holdings *Holdings
	Layouts  *Layouts
	Placer   *Placer
}

// New returns the service of a node. The roster and the handlers work before the node's groups have started.
func New(node Node, o Options) *Service {
	roster := newRoster(node, &o)
	holdings := newHoldings(node, &o, roster)
	return &Service{roster, holdings, newLayouts(node, &o, roster, holdings), newPlacer(node, &o, roster, holdings)}
}

// Run follows the layout until ctx ends. The node's groups must have started.
func (s *Service) Run(ctx context.Context) {
	background.Run(ctx, s.Layouts.run, s.Placer.run, s.Holdings.run)
}

// LayoutChanged makes all parts act on the roster's new layout at once.
func (s *Service) LayoutChanged() {
	background.Signal(s.Layouts.wake)
	background.Signal(s.Placer.wake)
	s.Holdings.SendNow()
}
