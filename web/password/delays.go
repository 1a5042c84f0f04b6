package password

import (
	"net/netip"
	"sync"
	"time"
)

// Delays slows guessing down, without letting a stranger lock anybody out.
//
// Every failure counts against its network, and against the name at that network. It counts against the account itself
// only if the password or the code was right. Both are checked together and get one answer, so somebody who has neither
// learns nothing from a try, and somebody who has one cannot guess the other from many networks.
type Delays struct {
	mu                        sync.Mutex
	networks, names, accounts failures
}

// NewDelays returns delays that know of no failure.
func NewDelays() *Delays {
	strict := schedule{free: 5, longest: 15 * time.Minute, remembered: 24 * time.Hour}
	return &Delays{
		networks: failures{schedule{free: 30, longest: time.Minute, remembered: time.Hour}, map[string]failure{}},
		names:    failures{strict, map[string]failure{}},
		accounts: failures{strict, map[string]failure{}},
	}
}

// Begin returns how long a try has to wait. If that is 0, the try counts as a failure until [Delays.Succeed] or
// [Delays.Cancel] is called, so that parallel tries gain nothing.
func (d *Delays) Begin(name string, from netip.Prefix, now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	wait := max(d.networks.wait(from.String(), now), d.names.wait(nameAt(name, from), now))
	if wait == 0 {
		d.networks.add(from.String(), now)
		d.names.add(nameAt(name, from), now)
	}
	return wait
}

// Admit counts a try in which at least one factor was right, and reports whether the account may be tried now. If it
// may not, the caller must answer as for a wrong password. Another answer would reveal that a factor was right.
func (d *Delays) Admit(name string, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.accounts.wait(name, now) > 0 {
		return false
	}
	d.accounts.add(name, now)
	return true
}

// Succeed ends a try in which both factors were right. The other failures of the network still count.
func (d *Delays) Succeed(name string, from netip.Prefix) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.networks.undo(from.String())
	delete(d.names.byKey, nameAt(name, from))
	delete(d.accounts.byKey, name)
}

// Cancel ends a try that could not be checked.
func (d *Delays) Cancel(name string, from netip.Prefix) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.networks.undo(from.String())
	d.names.undo(nameAt(name, from))
}

// Forget removes old failures, and with them the addresses that they came from.
func (d *Delays) Forget(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, f := range []*failures{&d.networks, &d.names, &d.accounts} {
		for key, known := range f.byKey {
			if now.Sub(known.last) > f.remembered {
				delete(f.byKey, key)
			}
		}
	}
}

func nameAt(name string, from netip.Prefix) string { return name + " " + from.String() }

// maxKeys bounds each table of failures. A cluster has no more accounts than this, so theirs never overflows.
const maxKeys = 1 << 16

// A schedule allows some failures without a delay. The delay then begins at 2 s, and doubles with each failure.
type schedule struct {
	free                int
	longest, remembered time.Duration
}

type failure struct {
	count int
	last  time.Time
}

type failures struct {
	schedule
	byKey map[string]failure
}

func (f *failures) wait(key string, now time.Time) time.Duration {
	known := f.byKey[key]
	if known.count < f.free {
		return 0
	}
	return max(known.last.Add(min(2*time.Second<<min(known.count-f.free, 20), f.longest)).Sub(now), 0)
}

func (f *failures) add(key string, now time.Time) {
	known, exists := f.byKey[key]
	if !exists && len(f.byKey) >= maxKeys {
		for random := range f.byKey {
			delete(f.byKey, random)
			break
		}
	}
	if now.Sub(known.last) > f.remembered {
		known.count = 0
	}
	f.byKey[key] = failure{known.count + 1, now}
}

func (f *failures) undo(key string) {
	if known := f.byKey[key]; known.count > 1 {
		f.byKey[key] = failure{known.count - 1, known.last}
	} else {
		delete(f.byKey, key)
	}
}
