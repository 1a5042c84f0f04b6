package server

import (
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// routeKey identifies a process that waits for replies in a mailbox.
type routeKey struct {
	mailbox [16]byte
	route   wire.ReplyRoute
}

// reservation is a reply that is stored with a delay, until a pull with its route takes it. See
// [machine.LeaseReserved].
type reservation struct {
	to      routeKey
	message machine.MessageKey
	bytes   uint64
}

// reservationsPerTurn limits the reservations that a group makes within [machine.ReservationMillis]. Further replies go
// to any receiver.
const reservationsPerTurn = 32 << 10

// reservations are those that no pull has taken yet, in one group. They are forgotten after one or two turns, when
// their delay is over.
type reservations struct {
	mu           sync.Mutex
	young, old   map[routeKey][]reservation
	made         int // in this turn
	turnedMillis int64
}

// admit reports whether there is room for another reservation, and counts it.
func (all *reservations) admit(nowMillis int64) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	if age := nowMillis - all.turnedMillis; age >= machine.ReservationMillis || age < -machine.ReservationMillis {
		all.old = all.young
		all.young = nil
		all.made = 0
		all.turnedMillis = nowMillis
	}
	all.made++
	return all.made <= reservationsPerTurn
}

// add records a reply that is reserved for its route.
func (all *reservations) add(r reservation) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.young == nil {
		all.young = map[routeKey][]reservation{}
	}
	all.young[r.to] = append(all.young[r.to], r)
}

// has reports whether replies are reserved for a route.
func (all *reservations) has(to routeKey) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.old[to])+len(all.young[to]) > 0
}

// take removes and returns the oldest replies of a route, as many as fit into a lease. The first may be larger.
func (all *reservations) take(to routeKey, messages uint32, bytes uint64) (taken []machine.MessageKey) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, turn := range []map[routeKey][]reservation{all.old, all.young} {
		waiting := turn[to]
		for ; len(waiting) > 0; waiting = waiting[1:] {
			if len(taken) == int(min(messages, machine.MaxReserved)) || len(taken) > 0 && waiting[0].bytes > bytes {
				turn[to] = waiting
				return taken
			}
			bytes -= min(bytes, waiting[0].bytes)
			taken = append(taken, waiting[0].message)
		}
		delete(turn, to)
	}
	return taken
}

// replyMarginMinutes is how long a reply outlasts its caller's wait. The wait and the present time are both rounded
// down, so at least one minute remains.
const replyMarginMinutes = 3

// findReplyTTL returns the TTL in minutes of a reply that nobody will want after its caller's wait. ok is false for any
// other item. A mailbox with keep would lose its retained copy with that TTL.
func findReplyTTL(item *wire.SendItem, out *machine.SendItem, mb *storage.Mailbox) (minutes uint32, ok bool) {
	wait, ok := item.CallerWait()
	if !ok || item.Life() != 0 || out.DueMillis != 0 || out.Link != nil {
		return 0, false
	}
	settings, ttl := machine.SettingsOf(mb), uint64(wait)+replyMarginMinutes
	return uint32(ttl), settings[machine.SettingKeep] == 0 && ttl*60_000 < settings[machine.SettingLife]
}

// mayReserve reports whether a delay would hide a reply for just its time, and a lease could end that.
func (g *mailGroup) mayReserve(mb *storage.Mailbox) bool {
	return !machine.Strict(mb) && !machine.LimitsDeliveries(mb) && g.TimeState().Held == 0
}

// reserveReplies gives a delay to the items of a command that have a route, and returns their reservations. The command
// lacks the items of m that were refused. A message with rules or a delay of its own stays as it is.
func (g *mailGroup) reserveReplies(command *machine.Send, m *wire.Send, mb *storage.Mailbox, refused []refusedItem,
) (reserved []reservation) {
	skipped := 0
	for i := range m.Items {
		if skipped < len(refused) && refused[skipped].index == i {
			skipped++
			continue
		}
		route, out := m.Items[i].ReplyRoute(), &command.Items[i-skipped]
		if route == (wire.ReplyRoute{}) || out.DueMillis != 0 || out.Rules != nil || out.Link != nil {
			continue
		}
		now := g.NowMillis()
		due := now + machine.ReservationMillis
		expiresFirst := due >= int64(out.NotAfterMinutes)*60_000
		if expiresFirst || !g.mayReserve(mb) || !g.reservations.admit(now) {
			continue
		}
		out.DueMillis = due
		reserved = append(reserved, reservation{
			to: routeKey{mb.ID, route}, message: machine.KeyOfMessage(command.Principal, m.Items[i].Header.ID),
			bytes: uint64(1 + len(out.Header) + len(out.Sealed)),
		})
	}
	return reserved
}

// offerReserved records the reservations of one send, and wakes the pulls that wait for them. The send must have been
// proposed, so that their leases follow it in the log.
func (g *mailGroup) offerReserved(reserved []reservation) {
	routes := make(map[wire.ReplyRoute]bool, len(reserved))
	for _, r := range reserved {
		g.reservations.add(r)
		routes[r.to.route] = true
	}
	g.waits.forEachOf(reserved[0].to.mailbox, func(r *receiver) {
		if routes[r.route] {
			r.tryStartRound()
		}
	})
}

// hasReserved reports whether replies are reserved for the receiver.
func (r *receiver) hasReserved() bool {
	return r.route != (wire.ReplyRoute{}) && r.group.reservations.has(routeKey{r.mailbox.ID, r.route})
}

// encodeLease returns the function that appends a lease command, with the replies that are reserved for the receiver.
func (r *receiver) encodeLease(command *machine.Lease) func(dst []byte) []byte {
	if r.route == (wire.ReplyRoute{}) {
		return command.Append
	}
	reserved := r.group.reservations.take(routeKey{r.mailbox.ID, r.route}, command.MaxMessages, command.MaxBytes)
	if len(reserved) == 0 {
		return command.Append
	}
	return (&machine.LeaseReserved{Lease: *command, Reserved: reserved}).Append
}
