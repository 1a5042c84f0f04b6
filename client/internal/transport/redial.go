package transport

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
)

// After a failure, a node is not dialled again for half of the time for which it has been failing. Each pause varies
// randomly by a quarter.
const (
	// redialAfter is the shortest pause.
	redialAfter = 50 * time.Millisecond
	// redialSoon is the longest pause after a failure that costs the node nothing, or that calls do not retry.
	redialSoon = 800 * time.Millisecond
	// redialMost is the longest pause while handshakes lead nowhere. A cluster that was restored, or has reached its
	// limit of connections, may turn all its clients away for hours.
	redialMost = 5 * time.Second
)

// If a node seems crowded, the pause is random, up to a bound that doubles from crowdedFirst to crowdedMost.
const crowdedFirst, crowdedMost = 500 * time.Millisecond, 4 * time.Second

// redial says when a node may be dialled again. The zero value allows it at once.
type redial struct {
	at      time.Time
	since   time.Time     // when the present series of failures began
	most    time.Duration // the longest pause for that series
	crowded time.Duration // the bound of the pause; zero unless the node seemed crowded
}

// postponeDial sets the earliest time of the next dial, after one has failed.
func (r *redial) postponeDial(err *errs.Error) {
	now := time.Now()
	failure, hasStep := errors.AsType[*stepError](err)
	if hasStep && failure.suggestsCrowd() {
		bound := min(max(2*r.crowded, crowdedFirst), crowdedMost)
		*r = redial{at: now.Add(bound/4 + rand.N(bound*3/4)), crowded: bound}
		return
	}
	most := redialMost
	if !err.Retryable || hasStep && failure.step < stepHandshake {
		most = redialSoon
	}
	if most != r.most || now.Sub(r.at) > most { // A client that dials rarely needs no pause.
		*r = redial{since: now, most: most}
	}
	pause := min(now.Sub(r.since)/2, most)
	r.at = now.Add(max(pause*3/4+rand.N(pause/2+1), redialAfter))
}
