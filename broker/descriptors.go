package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// A store or journal that cannot open a file ends the node. So the node sets file descriptors aside for its files and
// for the other nodes, and derives the limits of all listeners from what is left of RLIMIT_NOFILE. It reads that limit
// for every new connection, and closes connections within a second if the limit has been lowered below them.

const (
	// ownDescriptors covers what is neither a table, a closed segment nor a connection: standard streams, listeners,
	// locks, directories, manifests, and files that are being written.
	ownDescriptors = 64
	// busyDescriptors comes on top where the limit allows it, for backups and for tables that readers keep open after
	// the cache has dropped them.
	busyDescriptors = 64
	// peerDescriptors is for one other node: two connections in each direction, and their successors.
	peerDescriptors = 8
	// allLobbies is how many connections the lobbies of all listeners hold if descriptors are plentiful.
	allLobbies = server.Strangers + raftlog.GreetingConns + 2*operatorPlaces
	// descriptorsInterval is how often the node checks whether it has more connections than the limit allows.
	descriptorsInterval = time.Second
)

// descriptors divides the file descriptors of the process between the node's files and its connections.
type descriptors struct {
	limit           func() int
	tables          int             // how many tables the stores keep open; fixed when the node starts
	members         func() []Member // those of the options, until the node is open
	connections     int             // limits.connections
	allowsBorrowing bool            // principals may borrow, and so pass connections by three quarters
	// files is how many tables and segments the node can have open with the files that it has. It is counted only while
	// the limit is scarce; otherwise it is the most that the caches hold.
	files atomic.Int64

	// The connections that have not proved a name, by listener, and those of the operator listener that have.
	clientLobby, peerLobby, operatorLobby, operatorsKnown *share.Lobby
}

// allotment is how many connections of each kind a limit allows.
type allotment struct {
	services, operators int // admitted by the client listener: the limit for all, and the operators' reserve
	admitted            int // the most that these can add up to
	// The sizes of the lobbies. The operator listener has two.
	clientLobby, peerLobby, operatorLobby int
}

// newDescriptors sizes the cache of open tables by the current open file limit, and creates the listeners' lobbies. A
// lobby bounds the connections that have not authenticated yet.
func newDescriptors(o *Options) *descriptors {
	d := &descriptors{
		limit: process.FileLimit, members: func() []Member { return o.Members }, connections: o.Connections,
		allowsBorrowing: share.Percent(o.SharePercent) == share.Auto,
	}
	if o.Testing.FileLimit != nil {
		d.limit = o.Testing.FileLimit
	}
	d.tables = max(min(d.limit()/4, storage.OpenTables), 1)
	d.files.Store(int64(d.maxCachedFiles()))
	d.clientLobby = share.NewLobbyOf(func() int { return d.allotConnections(d.limit()).clientLobby })
	d.peerLobby = share.NewLobbyOf(func() int { return d.allotConnections(d.limit()).peerLobby })
	operators := func() int { return d.allotConnections(d.limit()).operatorLobby }
	d.operatorLobby, d.operatorsKnown = share.NewLobbyOf(operators), share.NewLobbyOf(operators)
	return d
}

// maxCachedFiles returns how many tables and journal segments the node's caches keep open at most.
func (d *descriptors) maxCachedFiles() int { return d.tables + journal.OpenSegments }

// peerReserve returns the number of file descriptors that are set aside for connections to other nodes.
func (d *descriptors) peerReserve() int { return (len(d.members()) - 1) * peerDescriptors }

// fullReserve returns the number of file descriptors that the node needs for itself when its file caches are full.
func (d *descriptors) fullReserve() int {
	return ownDescriptors + busyDescriptors + d.peerReserve() + d.maxCachedFiles()
}

// isScarce reports whether the full reserve would leave connections less than a quarter of the limit. They then get up
// to that quarter for as long as the node has too few files to need it.
func (d *descriptors) isScarce(limit int) bool { return d.fullReserve() > limit-limit/4 }

// maxWithBorrowing returns how many connections of services a connection limit admits, including those that principals
// borrow beyond it.
func (d *descriptors) maxWithBorrowing(connections int) int {
	if d.allowsBorrowing {
		return connections + connections - connections/4
	}
	return connections
}

// allotConnections divides the file descriptors that an open file limit leaves among clients, operators and the
// lobbies. If they do not suffice for all, the lobbies shrink first, down to a third of them.
func (d *descriptors) allotConnections(limit int) (a allotment) {
	room := limit - d.fullReserve()
	if d.isScarce(limit) {
		room = max(min(limit/4, limit-ownDescriptors-d.peerReserve()-int(d.files.Load())), 0)
	}
	a.services = min(d.connections, room)
	lobbies := min(allLobbies, max(room/3, room-d.maxWithBorrowing(a.services)-server.OperatorConnections))
	a.peerLobby = min(raftlog.GreetingConns, lobbies/20)
	a.operatorLobby = min(operatorPlaces, (lobbies+6)/10)
	a.clientLobby = min(server.Strangers, lobbies-a.peerLobby-2*a.operatorLobby)
	a.peerLobby = max(a.peerLobby, 1) // out of the reserve: other nodes must always get in

	room -= lobbies
	a.operators = min(server.OperatorConnections, (room+4)/8)
	room -= a.operators
	if d.maxWithBorrowing(a.services) > room {
		a.services = room
		if d.allowsBorrowing {
			a.services = room / 7 * 4
		}
	}
	a.admitted = d.maxWithBorrowing(a.services) + a.operators
	return a
}

// clientPlaces returns how many connections of services and of operators the current open file limit allows. It
// implements [server.Options.Places].
func (d *descriptors) clientPlaces() (services, operators int) {
	a := d.allotConnections(d.limit())
	return a.services, a.operators
}

// enforceFileLimit closes the connections that the current open file limit has no room for, and returns that limit. It
// warns if the limit differs from last and allows fewer clients than limits.connections.
func (b *Broker) enforceFileLimit(last int) (limit int) {
	d := b.descriptors
	limit, files := d.limit(), d.maxCachedFiles()
	if d.isScarce(limit) {
		tables, segments := b.node.Files()
		files = min(tables, d.tables) + min(segments, journal.OpenSegments)
	}
	d.files.Store(int64(files))
	a := d.allotConnections(limit)
	b.node.SetAdmitsClients(a.services > 0)
	if limit != last && a.services < d.connections {
		plenty := d.fullReserve() - d.tables + storage.OpenTables + allLobbies + d.maxWithBorrowing(d.connections) +
			server.OperatorConnections
		b.log.Warn("the open file limit allows fewer clients than limits.connections; raise it with ulimit -n, or "+
			"LimitNOFILE= in the systemd unit",
			"open_files", limit, "raise_to", plenty, "clients", a.services, "limits.connections", d.connections)
	}
	for _, l := range [...]*share.Lobby{d.clientLobby, d.peerLobby, d.operatorLobby, d.operatorsKnown} {
		l.Trim()
	}
	if closed := b.server.Trim(a.admitted); closed > 0 {
		b.log.Warn("closed connections to keep file descriptors available for the node's files",
			"closed", closed, "open_files", limit)
	}
	return limit
}

// watchDescriptors keeps the connections within the limit, until ctx ends.
func (b *Broker) watchDescriptors(ctx context.Context, limit int) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(beat.Until(descriptorsInterval)):
			limit = b.enforceFileLimit(limit)
		}
	}
}
