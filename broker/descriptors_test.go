package broker

import (
	"testing"

	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/raftlog"
)

// Whatever the limit is, and was at the start, connections leave room for the files that the node has open.
func TestConnectionsLeaveRoomForFiles(t *testing.T) {
	for _, start := range []int{64, 256, 1024, 4096, 1 << 20} {
		for _, o := range []Options{{Connections: 1}, {Connections: 4000}, {Connections: 1000, SharePercent: 100}} {
			o.Members, o.Testing.FileLimit = make([]Member, 3), func() int { return start }
			d := newDescriptors(&o)
			for _, files := range []int{5, d.maxCachedFiles()} {
				d.files.Store(int64(files))
				for limit := range 12_000 {
					a := d.allotConnections(limit)
					// One place in the peers' lobby is part of their reserve.
					taken := a.admitted + a.clientLobby + a.peerLobby - 1 + 2*a.operatorLobby
					left := max(limit-ownDescriptors-2*peerDescriptors-files, 0)
					serves := a.services > 0 && a.operators > 0 && a.clientLobby > 0 && a.operatorLobby > 0
					if taken > left || a.clientLobby < 0 || a.peerLobby < 1 || left >= 20 && !serves {
						t.Fatalf("limit %d, %d at the start, %d files: %+v", limit, start, files, a)
					}
				}
			}
		}
	}
}

// The limits that docs/operating/deploy.md names are enough.
func TestDocumentedFileLimits(t *testing.T) {
	for limit, connections := range map[int]int{4096: 1000, 10_000: 4000, 65_536: 4000} {
		o := Options{Connections: connections, Members: make([]Member, 5)}
		o.Testing.FileLimit = func() int { return limit }
		a := newDescriptors(&o).allotConnections(limit)
		whole := a.clientLobby == server.Strangers && a.peerLobby == raftlog.GreetingConns &&
			a.operatorLobby == operatorPlaces
		if a.services != connections || a.operators != server.OperatorConnections || limit == 65_536 && !whole {
			t.Errorf("limit %d: %+v", limit, a)
		}
	}
}
