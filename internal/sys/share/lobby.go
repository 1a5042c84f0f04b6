package share

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Patience is longer than a legitimate handshake takes.
const Patience = 500 * time.Millisecond

// BegunPatience takes the place of Patience after [Lobby.Begin]. Clients give up on a handshake after this time.
const BegunPatience = 10 * time.Second

// Lobby limits the number of unauthenticated connections. When it is full, it evicts the oldest connection of the host
// with the most connections. It does so immediately for a host with fewer connections, and otherwise only once the old
// connection has waited for [Patience], or longer after [Lobby.Begin]. Idle connections therefore cannot lock anyone
// out, and a flood from one host does not affect other hosts. A Lobby is safe for concurrent use.
type Lobby struct {
	places func() int

	mu    sync.Mutex
	hosts map[netip.Addr][]guest // the oldest first
	count int
}

type guest struct {
	conn  net.Conn
	since time.Time
	begun bool
}

// NewLobby returns a lobby for the given number of connections.
func NewLobby(places int) *Lobby { return NewLobbyOf(func() int { return places }) }

// NewLobbyOf returns a lobby whose size may change. It calls places for every connection that enters.
func NewLobbyOf(places func() int) *Lobby {
	return &Lobby{places: places, hosts: map[netip.Addr][]guest{}}
}

// Enter adds a connection unless it is already in the lobby, and closes any connection that it evicts. If there is no
// space, it closes c and returns false. Closing a connection must not block.
func (l *Lobby) Enter(c net.Conn) bool {
	out := l.enter(hostOf(c), guest{conn: c, since: time.Now()}, l.places())
	if out != nil {
		out.Close()
	}
	return out != c
}

func (l *Lobby) enter(host netip.Addr, g guest, places int) (out net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.find(host, g.conn) >= 0 {
		return nil
	}
	if places == 0 {
		return g.conn
	}
	if l.count >= places {
		busiest, its := l.busiest()
		i := 0
		if len(its) <= len(l.hosts[host])+1 {
			if busiest, i = l.overdue(len(its), g.since); i < 0 {
				return g.conn
			}
		}
		out = l.hosts[busiest][i].conn
		l.remove(busiest, i)
	}
	l.hosts[host] = append(l.hosts[host], g)
	l.count++
	return out
}

// overdue returns the oldest connection that has had its time, among the hosts that have this many. i is -1 if there is
// none.
func (l *Lobby) overdue(many int, now time.Time) (host netip.Addr, i int) {
	i = -1
	for h, guests := range l.hosts {
		if len(guests) < many {
			continue
		}
		at := slices.IndexFunc(guests, func(g guest) bool {
			return now.Sub(g.since) > BegunPatience || !g.begun && now.Sub(g.since) > Patience
		})
		if at >= 0 && (i < 0 || guests[at].since.Before(l.hosts[host][i].since)) {
			host, i = h, at
		}
	}
	return host, i
}

// Begin notes that the node has answered a connection's handshake, which then has more time. When thousands of clients
// come at once, handshakes take longer than [Patience]. If each were evicted for the next one, none would be completed.
func (l *Lobby) Begin(c net.Conn) {
	host := hostOf(c)
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.find(host, c); i >= 0 {
		l.hosts[host][i].begun = true
	}
}

// Trim closes the excess connections of a lobby that has shrunk, in eviction order.
func (l *Lobby) Trim() {
	places := l.places()
	var out []net.Conn
	l.mu.Lock()
	for l.count > places {
		busiest, its := l.busiest()
		out = append(out, its[0].conn)
		l.remove(busiest, 0)
	}
	l.mu.Unlock()
	for _, c := range out {
		c.Close()
	}
}

// busiest returns the host with the most connections; of several, that with the oldest one.
func (l *Lobby) busiest() (host netip.Addr, its []guest) {
	for h, guests := range l.hosts {
		if len(guests) > len(its) || len(guests) == len(its) && guests[0].since.Before(its[0].since) {
			host, its = h, guests
		}
	}
	return host, its
}

// Leave removes a connection from the lobby, if it is there.
func (l *Lobby) Leave(c net.Conn) {
	host := hostOf(c)
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.find(host, c); i >= 0 {
		l.remove(host, i)
	}
}

func (l *Lobby) find(host netip.Addr, c net.Conn) int {
	return slices.IndexFunc(l.hosts[host], func(g guest) bool { return g.conn == c })
}

func (l *Lobby) remove(host netip.Addr, i int) {
	l.count--
	if l.hosts[host] = slices.Delete(l.hosts[host], i, i+1); len(l.hosts[host]) == 0 {
		delete(l.hosts, host)
	}
}

// hostOf returns where a connection comes from. With IPv6 that is its network, in which a host can take any address.
func hostOf(c net.Conn) netip.Addr {
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	host := remote.AddrPort().Addr().Unmap()
	if host.Is6() {
		return netip.PrefixFrom(host, 64).Masked().Addr()
	}
	return host
}
