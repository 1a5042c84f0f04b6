package share

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestTally(t *testing.T) {
	for percent, want := range map[Percent][5]int{
		Quarter: {25, 25, 25, 25, 0}, 60: {60, 40}, 100: {100}, Auto: {100, 25, 25, 25, 0},
	} {
		tally := NewTally[int](100, percent)
		for range 2 { // all that is given back can be had again
			var got [5]int
			for who := range got {
				for tally.Take(who) {
					got[who]++
				}
			}
			if got != want || !tally.Refuses() {
				t.Errorf("with %d%%, one after the other takes %v", percent, got)
			}
			for who, n := range got {
				tally.Add(who, -n)
			}
			if len(tally.held) > 0 || tally.Refuses() {
				t.Errorf("left: %+v", tally)
			}
		}
	}
}

// visitor is a connection that is only an address.
type visitor struct {
	net.Conn
	from   string
	closed bool
}

func (v *visitor) Close() error { v.closed = true; return nil }

func (v *visitor) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(v.from), 1))
}

func TestLobbyKeepsAFloodToItsHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLobby(4)
		come := func(from string) *visitor {
			v := &visitor{from: from}
			if l.Enter(v) == v.closed {
				t.Fatalf("closed is %v, and so is its result", v.closed)
			}
			return v
		}
		first, second, _, _ := come("2001:db8::1"), come("2001:db8::2"), come("2001:db8::3"), come("2001:db8::4")
		if !come("2001:db8::5").closed || !l.Enter(first) || first.closed {
			t.Error("a connection makes room for its own host before it has had its time")
		}
		other := come("192.0.2.1")
		if other.closed || !first.closed || second.closed {
			t.Error("the oldest does not make room for another host")
		}
		for range 10 {
			if time.Sleep(Patience + 1); come("2001:db8::6").closed || other.closed {
				t.Fatal("the flood does not replace itself")
			}
		}
		l.Leave(first)
		if l.Leave(other); l.count != 3 || len(l.hosts) != 1 {
			t.Errorf("%d connections of %d hosts are left", l.count, len(l.hosts))
		}
	})
}

// In a rush every handshake takes longer than Patience. Those that are under way must be left to finish.
func TestLobbyKeepsHandshakesThatHaveBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLobby(3)
		come := func(from string) *visitor {
			v := &visitor{from: from}
			l.Enter(v)
			return v
		}
		first, second, idle := come("192.0.2.1"), come("192.0.2.1"), come("192.0.2.1")
		l.Begin(first)
		l.Begin(second)
		time.Sleep(2 * Patience)
		third := come("192.0.2.1")
		if first.closed || second.closed || !idle.closed || third.closed {
			t.Fatal("a connection that has begun makes room before an idle one")
		}
		l.Begin(third)
		time.Sleep(2 * Patience)
		if !come("192.0.2.1").closed || first.closed {
			t.Error("a connection that has begun makes room for its own host")
		}
		if come("192.0.2.2").closed || !first.closed {
			t.Error("one host's handshakes keep another host out")
		}
		if time.Sleep(BegunPatience); come("192.0.2.1").closed || !second.closed {
			t.Error("a connection that has begun keeps its place for ever")
		}
	})
}

func TestLobbyFindsTheIdleOneAmongManyHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLobby(3)
		var all []*visitor
		for _, from := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"} {
			all = append(all, &visitor{from: from})
			l.Enter(all[len(all)-1])
			l.Begin(all[0])
			time.Sleep(Patience + 1)
		}
		for i, v := range all {
			if v.closed != (i == 1) {
				t.Errorf("connection %d: closed is %v", i+1, v.closed)
			}
		}
	})
}
