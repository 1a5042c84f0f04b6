package server

import (
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sealmq/sealmq/broker/machine"
)

// A mailbox takes any number of sessions. But each costs its receivers a key agreement, which takes longer than opening
// a hundred messages, and each node a row. So a principal may begin sessions only so fast.
const (
	sessionBurst     = 10_000 // at once, such as the replicas of a service that starts
	sessionsPerSec   = 50     // after that
	sessionRatesMost = 1 << 16
)

// sessionRates has the rates of those that have begun sessions of late. A new leader begins anew.
type sessionRates struct {
	mu sync.Mutex
	of map[sessionsOf]*rate.Limiter
}

type sessionsOf struct {
	principal string
	mailbox   [16]byte
}

// mayBegin returns an error if a principal begins too many sessions in a mailbox.
func (r *sessionRates) mayBegin(g Group, principal string, mailbox [16]byte, sessions int) error {
	if sessions == 0 || g.Level() < machine.LevelHeadersByNeed {
		return nil // the machine has a limit of its own
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	key := sessionsOf{principal, mailbox}
	limit := r.of[key]
	if limit == nil {
		if len(r.of) >= sessionRatesMost {
			r.forget()
		}
		if r.of == nil {
			r.of = map[sessionsOf]*rate.Limiter{}
		}
		limit = rate.NewLimiter(sessionsPerSec, sessionBurst)
		r.of[key] = limit
	}
	if now := time.Now(); !limit.AllowN(now, sessions) {
		wait := time.Duration((float64(sessions) - limit.TokensAt(now)) / sessionsPerSec * float64(time.Second))
		return rateLimited(wait, "this principal begins too many sessions in the mailbox")
	}
	return nil
}

// forget removes the rates that are back where they began. If most are not, it removes all.
func (r *sessionRates) forget() {
	for key, limit := range r.of {
		if limit.Tokens() >= sessionBurst {
			delete(r.of, key)
		}
	}
	if len(r.of) > sessionRatesMost/2 {
		clear(r.of)
	}
}
