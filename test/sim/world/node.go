package world

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// The limits of nodes are small, so that light traffic already makes them compact logs and relocate bodies.
const (
	SegmentBytes = 64 << 10
	JournalBytes = 4 * SegmentBytes
	JournalGrace = 5 * time.Second
	BodyBytes    = 64 << 10

	memoryBytes   = 32 << 20
	checksumEvery = 15 * time.Second
	// restartAfter is RestartSec of the systemd unit.
	restartAfter = 5 * time.Second
)

// mailboxCaches are the sizes from which each node draws that of its mailbox caches: the usual one, none, and three
// that hold only a few queues of ordering keys. The replicas' checksums must be equal all the same.
var mailboxCaches = []int64{0, 1, 1_000, 4_000, 16_000}

// Node is a machine that runs a broker under a supervisor. Stop, Kill and CutPower each hold the node down until a
// matching call of Start, so that overlapping faults do not end each other.
type Node struct {
	Name string
	Dir  string // contains config.toml, root.key, tls/ and data/

	world *World
	disk  *simdisk.Disk
	// unmount takes the disk out of the tree. It may be called again.
	unmount func()

	clockAhead    atomic.Int64
	damaged       atomic.Bool // a file was damaged on purpose and is not repaired yet
	mayLackBodies atomic.Bool // the node has had a snapshot transfer or a damaged file
	served        atomic.Bool // one of its processes has opened the control group
	dismissed     atomic.Bool // the operator has asked the cluster to remove it
	corrupting    atomic.Bool // the next process overwrites its relocated bodies

	mu      sync.Mutex
	changed sync.Cond
	host    *simnet.Host
	options broker.Options
	rng     *rand.Rand
	process *process // nil while the node is down
	holds   int
	refusal error // why the node has exited with a status after which systemd does not restart it
	// unpowered is set if the power failed after the last process had ended, which still loses its unsynced writes.
	unpowered bool
	faults    diskFaults
}

func newNode(w *World, dir string, options broker.Options, disk *simdisk.Disk) *Node {
	n := &Node{
		Name: options.Node, Dir: dir, world: w, host: w.network.Host(options.Peer.Address), disk: disk,
		options: options, rng: w.Rand("node " + options.Node), unmount: sync.OnceFunc(disk.Mount(dir)),
	}
	n.changed.L = &n.mu
	o := &n.options
	o.JournalSegmentBytes, o.JournalBytes, o.JournalGrace = SegmentBytes, JournalBytes, JournalGrace
	o.BodyBytes, o.MemoryBytes = BodyBytes, memoryBytes
	o.Testing.MailboxBytes = mailboxCaches[w.Rand("cache of "+options.Node).IntN(len(mailboxCaches))]
	o.RaftTimeout = local.TimeoutAcross
	o.Testing.ChecksumEvery = checksumEvery
	o.Testing.Wall = func() time.Time { return time.Now().Add(time.Duration(n.clockAhead.Load())) }
	o.NextRootKey = func() (root, old string, err error) {
		o := n.Options()
		return o.RootKey, o.OldRootKey, nil
	}
	disk.SetCapacity(diskBytes)
	disk.SetHook(n.beforeDiskCall)
	return n
}

func (n *Node) String() string { return n.Name }

// Options returns the options with which the node starts next.
func (n *Node) Options() broker.Options {
	n.mu.Lock()
	o := n.options
	n.mu.Unlock()
	o.Logger = n.world.logger(n.Name, nil)
	if n.world.Tune != nil {
		n.world.Tune(&o)
	}
	return o
}

// Configure changes the node's options from its next start on. A rotation of the root key sees the change at once.
func (n *Node) Configure(change func(*broker.Options)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.options)
}

// serving returns the node's process, or nil if the node is down, starting or stopping.
func (n *Node) serving() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.process; p != nil && p.broker != nil && p.wanted.Err() == nil {
		return p
	}
	return nil
}

// Broker returns the running broker, or nil if the node is down, starting or stopping.
func (n *Node) Broker() *broker.Broker {
	if p := n.serving(); p != nil {
		return p.broker
	}
	return nil
}

// Ready reports whether the node can serve requests.
func (n *Node) Ready() bool {
	b := n.Broker()
	return b != nil && b.Ready()
}

// Stop shuts the node down gracefully, and returns when it is down.
func (n *Node) Stop() { n.takeDown(func(p *process) { p.stop() }) }

// Kill ends the node's process at once. The operating system keeps the writes that were not synced.
func (n *Node) Kill() {
	n.takeDown(func(p *process) {
		if p.die(false) {
			n.world.Logf("%s is killed", n.Name)
			p.ending = []Event{killed}
		}
	})
}

// CutPower cuts the power of the node's machine. Writes that were not synced are lost or torn.
func (n *Node) CutPower() { CutPower(n) }

// CutPower cuts the power of several machines at the same instant.
func CutPower(nodes ...*Node) {
	for _, n := range nodes {
		n.cutPower(nil)
	}
	for _, n := range nodes {
		n.awaitDown()
	}
}

// cutPower holds the node down and cuts its power, without waiting. inside is the part of the disk that the caller was
// about to change, if any.
func (n *Node) cutPower(inside *Part) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.holds++
	if p := n.process; p != nil && p.die(true) {
		p.notePowerCut(inside)
	} else {
		n.unpowered = true
		n.host.PowerOff()
	}
}

func (n *Node) takeDown(end func(*process)) {
	n.mu.Lock()
	n.holds++
	if n.process != nil {
		end(n.process)
	}
	n.mu.Unlock()
	n.awaitDown()
}

func (n *Node) awaitDown() {
	n.mu.Lock()
	defer n.mu.Unlock()
	wait(context.Background(), &n.changed, func() bool { return n.process == nil })
}

// Start undoes one Stop, Kill or CutPower. It does not wait for the node.
func (n *Node) Start() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.holds--
	n.changed.Broadcast()
}

// Refusal returns the error with which a damaged or removed node has exited for good, or nil.
func (n *Node) Refusal() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.refusal
}

// supervise runs one process after another, whenever nothing holds the node down.
func (n *Node) supervise() {
	for p := n.nextProcess(); p != nil; p = n.nextProcess() {
		p.run()
		if err := n.bury(p); err != nil {
			n.judgeExit(p, err)
		}
	}
}

// nextProcess waits until the node may start. It returns nil when the world has ended.
func (n *Node) nextProcess() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !wait(n.world.ctx, &n.changed, func() bool { return n.holds == 0 && n.refusal == nil }) {
		return nil
	}
	if n.unpowered {
		n.unpowered = false
		n.disk.Load(n.afterPowerCut())
	}
	n.host.Boot()
	n.process = newProcess(n)
	return n.process
}

// bury gives the disk the contents that it had when the process died. It returns the error with which the process has
// exited, if it ended by itself.
func (n *Node) bury(p *process) error {
	n.mu.Lock()
	if p.left != nil {
		n.disk.Load(p.left)
	}
	p.kill()
	n.process = nil
	n.applySpace()
	n.changed.Broadcast()
	n.mu.Unlock()
	for _, e := range p.ending {
		n.world.Count(e)
	}
	return p.exit
}

var (
	killed        = Declare("process killed")
	exitedOnDisk  = Declare("disk: node exited after a failed write")
	refusedDamage = Declare("damage: node refused its data")
)

// judgeExit fails the run unless a fault explains why a process has exited, and otherwise acts as systemd would.
func (n *Node) judgeExit(p *process, err error) {
	w := n.world
	final := errors.As(err, new(*broker.DataError)) || errors.As(err, new(*broker.KeyError)) ||
		errors.As(err, new(*broker.ConfigError))
	switch removed := errors.Is(err, node.ErrRemoved) && n.Dismissed(); {
	case final && (removed || n.damaged.Load()):
		if !removed {
			w.Count(refusedDamage)
		}
		n.mu.Lock()
		n.refusal = err
		n.mu.Unlock()
		return
	case !final && p.diskFailed.Load():
		w.Count(exitedOnDisk)
	case !n.damaged.Load():
		w.Failf("%s exited, and no fault explains it: %v", n.Name, err)
	}
	Sleep(w.ctx, restartAfter)
}
