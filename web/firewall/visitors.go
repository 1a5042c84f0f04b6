package firewall

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	maxVisitors = 16384
	// sameIDFor is how long the refusals of a client share one id, and thus one line of the log.
	sameIDFor = time.Minute
)

// visitors has the request rate and the last refusal of each client. When it is full, it forgets a random client. That
// gives one client a new burst, whereas refusing newcomers would let the owner of many addresses shut everybody out.
type visitors struct {
	limit rate.Limit

	mu    sync.Mutex
	known map[netip.Prefix]*visitor
}

type visitor struct {
	requests  *rate.Limiter
	refusal   string // its id
	why       cause
	refusedAt time.Time
}

func newVisitors(limit rate.Limit) *visitors {
	return &visitors{limit: limit, known: map[netip.Prefix]*visitor{}}
}

// admit counts a request as weight requests, unless that exceeds the client's rate.
func (all *visitors) admit(client netip.Addr, weight int, now time.Time) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.find(client).requests.AllowN(now, weight)
}

// refusalID returns the id of a refusal. If it is new, the caller logs it.
func (all *visitors) refusalID(client netip.Addr, why cause, now time.Time) (id string, isNew bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	v := all.find(client)
	if isNew = v.why != why || now.Sub(v.refusedAt) >= sameIDFor; isNew {
		v.refusal, v.why, v.refusedAt = newID(), why, now
	}
	return v.refusal, isNew
}

func (all *visitors) find(client netip.Addr) *visitor {
	network := Network(client)
	if v := all.known[network]; v != nil {
		return v
	}
	if len(all.known) >= maxVisitors {
		for other := range all.known {
			delete(all.known, other)
			break
		}
	}
	v := &visitor{requests: rate.NewLimiter(all.limit, int(all.limit)*burstSeconds)}
	all.known[network] = v
	return v
}
