package server

import (
	"sync"
	"time"
)

// outageFrom is how long a leader must stand still before that counts as an outage.
const outageFrom = 5 * time.Second

// outages records when a group last became available, so that its leases get a grace. Most outages end with an
// election. A leader can also keep its place while its process is suspended or the disks hang, for example if it is the
// only node. The expiry of leases then stands still too, and that is how the leader notices.
//
// Durations are measured by the wall clock, because the monotonic clock stops while a host is suspended.
type outages struct {
	mu            sync.Mutex
	leading       bool
	resumedMillis int64     // in the group's time
	lastCheck     time.Time // when the leader last looked for deadlines; zero while there are none
	proposed      int       // Expire commands without an outcome
	progressed    time.Time // when the first of them was proposed, or the last outcome came
}

// wallTime returns the current time without its monotonic reading.
func wallTime() time.Time { return time.Now().Round(0) }

// noteLeading records that this node has begun or ceased to lead, or that the group's time has jumped.
func (o *outages) noteLeading(leading bool, nowMillis int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.leading = leading
	o.resumedMillis = nowMillis
}

// noteDeadlineCheck records a look for deadlines, and whether the group was serving clients then.
func (o *outages) noteDeadlineCheck(serving bool, nowMillis int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.detectOutage(nowMillis)
	o.lastCheck = wallTime()
	if !serving {
		o.resumedMillis = nowMillis
	}
}

// noteIdle records that the leader stops looking, because there are no deadlines.
func (o *outages) noteIdle(nowMillis int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.detectOutage(nowMillis)
	o.lastCheck = time.Time{}
}

// noteProposal records an Expire command. noteOutcome must follow.
func (o *outages) noteProposal() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.proposed == 0 {
		o.progressed = wallTime()
	}
	o.proposed++
}

// noteOutcome records that an Expire command has completed or failed.
func (o *outages) noteOutcome(nowMillis int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.detectOutage(nowMillis)
	o.proposed--
	o.progressed = wallTime()
}

// findLastEnd returns when the last outage ended, or nowMillis if it continues.
func (o *outages) findLastEnd(nowMillis int64) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.detectOutage(nowMillis)
	return o.resumedMillis
}

// detectOutage records an outage that has lasted until now. The caller holds the lock.
func (o *outages) detectOutage(nowMillis int64) {
	suspended := !o.lastCheck.IsZero() && time.Since(o.lastCheck) >= outageFrom
	stalled := o.proposed > 0 && time.Since(o.progressed) >= outageFrom
	if !o.leading || suspended || stalled {
		o.resumedMillis = nowMillis
	}
}
