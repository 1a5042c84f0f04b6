package world

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// stopWithin is how long "sealmq server" allows for a graceful shutdown.
const stopWithin = 9 * time.Second

// process is one run of a node's broker. Goroutines cannot be killed, so a process dies by being cut off: its host is
// disconnected, a copy of its disk is set aside, and whatever it does until it is closed has no effect.
type process struct {
	node  *Node
	began time.Time

	alive, wanted context.Context // wanted also ends when the process is asked to stop
	kill, stop    context.CancelFunc

	seeding    atomic.Bool  // it is in a snapshot transfer
	syncing    atomic.Int32 // the number of its fsyncs that are under way
	diskFailed atomic.Bool  // its disk has been full or has returned an error
	learning   sync.Map     // by group, whether it has copied the group without having a vote in it

	// These are set before broker is.
	inner   *node.Node
	opened  node.Opened
	metrics prometheus.Gatherer

	// The node's mutex guards these.
	broker *broker.Broker // nil until it has started
	left   *simdisk.Disk  // the disk as it was when the process died
	exit   error          // why it ended by itself
	ending []Event        // how it ended
}

// newProcess must be called with the node's mutex held.
func newProcess(n *Node) *process {
	p := &process{node: n, began: time.Now()}
	p.alive, p.kill = context.WithCancel(context.Background())
	p.wanted, p.stop = context.WithCancel(p.alive)
	p.diskFailed.Store(n.faults.full)
	return p
}

func (w *World) logger(source string, p *process) *slog.Logger {
	return slog.New(logHandler{world: w, source: source, process: p})
}

var stoppedGracefully = Declare("process stopped gracefully")

// run returns when no goroutine of the process is left.
func (p *process) run() {
	n, o := p.node, p.node.Options()
	o.Logger, o.Fatal, o.Program = n.world.logger(n.Name, p), p.fatal, p
	o.Testing.Inspect = func(inner *node.Node, metrics prometheus.Gatherer) { p.inner, p.metrics = inner, metrics }
	o.Testing.Opened = &p.opened
	o.Testing.Joining = func() {
		if n.corrupting.Swap(false) {
			p.corruptBodies()
		}
	}
	b, err := broker.Open(p.wanted, o)
	if err != nil {
		if p.wanted.Err() == nil {
			p.fatal(err)
		}
		return
	}
	n.mu.Lock()
	p.broker = b
	n.mu.Unlock()
	n.served.Store(true)
	<-p.wanted.Done()
	if p.alive.Err() != nil {
		b.Close()
		return
	}
	ctx, cancel := context.WithTimeout(p.alive, stopWithin)
	defer cancel()
	if err := b.Shutdown(ctx); err != nil {
		p.fatal(err)
	} else if p.alive.Err() == nil {
		n.world.Count(stoppedGracefully)
	}
}

// fatal does what "sealmq server" does when its node fails.
func (p *process) fatal(err error) {
	p.node.mu.Lock()
	defer p.node.mu.Unlock()
	if errors.Is(err, broker.ErrNeedsSeed) {
		p.node.world.Logf("%s reopens: %v", p.node.Name, err)
		p.stop()
	} else if p.die(false) {
		p.node.world.Logf("%s exits: %v", p.node.Name, err) // at once, because closing the broker may hang
		p.exit = err
	}
}

// Rehearse implements server.Program.
func (p *process) Rehearse(context.Context, uint8) (version string, err error) {
	o := p.node.Options()
	return o.Version, o.Check()
}

// Restart implements server.Program.
func (p *process) Restart() { p.stop() }

// die cuts the process off, and reports whether it was alive. It must be called with the node's mutex held.
func (p *process) die(powerCut bool) bool {
	if p.alive.Err() != nil {
		return false
	}
	// The network goes first, so that the copy of the disk has everything that the process has told anyone.
	if n := p.node; powerCut {
		n.host.PowerOff()
		p.left = n.afterPowerCut()
	} else {
		n.host.Crash()
		p.left = n.disk.Clone()
	}
	p.kill()
	p.node.applySpace()
	return true
}

// PowerCuts counts the power cuts of machines whose broker was running or starting. Cutting three at once counts three.
var PowerCuts = Declare("power cut")

var (
	cutInWrite    = Declare("power cut inside a write")
	cutInRecovery = Declare("power cut during recovery")
	cutInTransfer = Declare("power cut during a snapshot transfer")
	cutInShutdown = DeclareRare("power cut during a shutdown")
)

// notePowerCut records what a power cut has interrupted. It must be called with the node's mutex held.
func (p *process) notePowerCut(inside *Part) {
	p.ending = []Event{PowerCuts}
	if inside != nil {
		p.ending = append(p.ending, inside.cut)
	}
	if inside != nil || p.syncing.Load() > 0 {
		p.ending = append(p.ending, cutInWrite)
	}
	switch {
	case p.seeding.Load():
		p.ending = append(p.ending, cutInTransfer)
	case p.broker == nil:
		p.ending = append(p.ending, cutInRecovery)
	case p.inner.Stopping():
		p.ending = append(p.ending, cutInShutdown)
	}
	var names []string
	for _, e := range p.ending {
		names = append(names, e.Name)
	}
	p.node.world.Logf("%s: %s", p.node.Name, strings.Join(names, ", "))
}
