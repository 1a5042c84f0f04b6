package months

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

// A host is a machine on which a service runs.
type host struct {
	empty bool          // it has the identity, but neither pins nor keyrings
	pins  *client.Pins  // nil for those of the identity
	ahead time.Duration // how far its clock is ahead

	formerKeys []string // files with identity keys that were lost
	file       *file    // nil for the present credentials
	program    *program // nil for a new client
}

// isOutdated reports whether the host lacks the present key of a service.
func (h host) isOutdated(s *service) bool { return h.file != nil && !h.file.hasKeyOf(s) }

// keyOf returns the key with which a service sends from the host.
func (h host) keyOf(s *service) *lifetimes.Key {
	if h.isOutdated(s) {
		return h.file.key
	}
	return s.key
}

func (h host) String() string {
	return fmt.Sprintf("host(empty=%v ahead=%v running=%v)", h.empty, h.ahead, h.program != nil)
}

func (r *run) anyHost() host { return host{empty: r.chance(35)} }

func (r *run) newHostDir() string { return filepath.Join(r.world.Scratch, r.newName("host")) }

// runAs calls f with a client of a service.
func (r *run) runAs(s *service, h host, f func(*client.Client)) {
	if r.ctx.Err() != nil {
		return
	}
	if h.program != nil {
		f(h.program.Client)
		return
	}
	dir := r.newHostDir()
	defer files.RemoveAll(dir)
	c, err := r.world.ConnectAhead(r.ctx, h.ahead, r.prepareHost(s, h, dir))
	if r.must("connect as "+s.Name, err) {
		defer c.Close()
		f(c)
	}
}

// prepareHost returns the options of a new client, whose own files are in dir.
func (r *run) prepareHost(s *service, h host, dir string) client.Options {
	o := s.Options()
	switch {
	case h.file != nil:
		o = r.deployFile(s, h.file, dir)
	case r.world.Credentials:
		o = r.deployFile(s, r.packFile(s), dir)
	case h.empty:
		keys, err := client.OpenKeyStore(dir)
		r.must("create a key store", err)
		o.KeyStore, o.Pins = keys, client.NewPins()
	}
	o.FormerKeyFiles = h.formerKeys
	if h.pins != nil {
		o.Pins = h.pins
	}
	return o
}

// useWrongClock uses a mailbox once from a host whose clock is wrong. The other hosts must not notice.
func (r *run) useWrongClock() {
	b, h := pick(r, r.attended()...), r.anyHost()
	h.ahead = pick(r, 20*time.Minute, 2*time.Hour, 2*day, 8*day, 45*day, 200*day)
	if r.chance(25) {
		h.ahead = -h.ahead
	}
	switch r.rng.IntN(5) {
	case 0:
		r.sendFrom(r.anySender(), b, h)
	case 1:
		r.renewKeys(b, h)
	default:
		r.receiveFrom(b, h, r.settleAtRandom)
	}
	r.checkKeyDate(b)
}

// A key record is valid for recordLife, and is by default extended to a year.
const recordLife, year = 30 * day, 365 * day

// checkKeyDate requires that the keys of a mailbox last as long as was promised, and no longer than keys that are
// published today.
func (r *run) checkKeyDate(b *mailbox) {
	const tolerance = 10 * time.Minute
	until, _, err := r.world.Admin().KeysUntil(r.ctx, b.Name)
	if err != nil || time.Until(until) > max(recordLife, b.longestExtension)+tolerance {
		r.Reportf(lifetimes.Dated, "the keys of %s last until %v: %v", b.Name, until, err)
	} else if r.Before(b.keysUntil) && until.Before(b.keysUntil.Add(-tolerance)) {
		r.Reportf(lifetimes.StaysOpen, "the keys of %s last until %v instead of %v", b.Name, until, b.keysUntil)
	}
}
