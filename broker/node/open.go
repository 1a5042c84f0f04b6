package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage"
)

// Format creates the data directory of a replica with key rings, an empty journal and empty stores. It writes the NODE
// file last. The directory must be empty or not exist. If Format fails, it removes the files that it created. A replica
// that replaces an earlier one copies a snapshot from another node when it starts.
func Format(o *Options, replica string) (err error) {
	if o.Incarnation > 1 && replica == o.Node {
		return &ConfigError{Option: "cluster.incarnation",
			Reason: "belongs to a restored cluster, in which a node cannot start with empty data"}
	}
	d, err := createDataDir(o, replica)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			d.discard()
		}
		d.close()
	}()
	if err := journal.Create(d.journalOptions(o, nil)); err != nil {
		return fmt.Errorf("creating the journal: %w", err)
	}
	if err := storage.Create(d.storeOptions(o, nil)); err != nil {
		return fmt.Errorf("creating the stores: %w", err)
	}
	if replica != o.Node {
		if err := d.staging().Request(false); err != nil {
			return fmt.Errorf("marking the node for a snapshot transfer: %w", err)
		}
	}
	if err := d.saveInitialCopies(o); err != nil {
		return err
	}
	return d.writeNodeFile()
}

// repeatedEvery is how often a repeating log line is written at most.
const repeatedEvery = time.Second

// Open locks the data directory. The node does not open its log or join any group until [Node.Start]. If Open returns
// an error, there is nothing to close.
func Open(o Options) (*Node, error) {
	n := &Node{
		o: o, log: o.Logger, repeated: throttle.New(o.Logger, repeatedEvery), opened: time.Now(),
		clock: newClock(o.Testing.Wall, rig.OfCluster(o.Cluster)), metrics: newMetrics(o.Metrics, o.DataDir),
		alike: settingsComparison{own: digestsOf(o.Alike), differing: map[string][]string{}},
	}
	n.clock.confirmAfter = cmp.Or(o.Testing.ConfirmAfter, confirmAfter)
	var err error
	n.dir, err = openDataDir(&n.o)
	if err != nil {
		return nil, err
	}
	n.dir.markRunning()
	if err := n.dir.staging().RemoveRemains(); err != nil {
		n.log.Warn("cannot remove the remains of a snapshot transfer", "err", err)
	}
	n.peers, err = openPeerKeys(n.dir)
	if err != nil {
		n.dir.close()
		return nil, err
	}
	n.tasks = background.NewGroup(context.Background())
	n.rpc = newPeerClient(n)
	n.membership = newMembership(n)
	for id := range uint16(o.Groups) {
		n.mail = append(n.mail, &MailGroup{node: n, id: id + 1, receipts: make(chan struct{}, 1)})
	}
	n.space.node = n
	n.stalls.steppedAside = make(chan struct{}, 1)
	n.storeSizes = background.NewReading(storeSizesTimeout, func() []storage.Metrics { return n.stores.Metrics() })
	n.snapshots = newSnapshots(n)
	n.checksums.init(n)
	n.quorumReads.node = n
	n.backups = newBackups(n)
	n.keys.init(n)
	n.rpc.Local = n.peerHandlers()
	if err := errors.Join(n.space.releaseReserveIfNeeded(), n.erasures.loadProgress(n)); err != nil {
		n.dir.close()
		return nil, unusableError(n.dir.path, err, false)
	}
	return n, nil
}

// Start opens the log and the stores and joins the groups that the node holds. If the node needs a snapshot transfer,
// Start blocks until the transfer is complete or ctx is done. The caller must close the node even if Start fails.
func (n *Node) Start(ctx context.Context) error {
	if n.Seeding() {
		n.fromSnapshot.Store(true)
		if err := n.installSnapshot(ctx); err != nil {
			return err
		}
	}
	if err := n.openJournalAndStores(); err != nil {
		return err
	}
	if err := n.joinGroups(); err != nil {
		return err
	}
	n.storeSizes.Get() // so that there are figures if the disk hangs later
	n.startTasks()
	n.registerMetrics()
	n.backups.RegisterMetrics(func(name, help string, value func() float64) {
		n.metrics.registerGauge(nil, name, help, value)
	})
	return nil
}

// openJournalAndStores opens the journal and the stores.
func (n *Node) openJournalAndStores() (err error) {
	n.journal, err = openJournal(n.dir, &n.o, n.fatal)
	if err != nil {
		return err
	}
	n.stores, err = storage.Open(n.dir.storeOptions(&n.o, n.fatal))
	if err != nil {
		return storesError(n.dir.path, err, true)
	}
	if n.o.Testing.Opened != nil {
		*n.o.Testing.Opened = Opened{n.journal, n.stores}
	}
	n.journalLimit = n.o.JournalBytes
	if n.journalLimit == 0 {
		n.journalLimit = max(n.space.own.Total/100*int64(n.o.JournalPercent), LeastSegments*n.o.JournalSegmentBytes)
	}
	return nil
}

// openJournal opens the journal, and refuses one that cannot belong to the stores. It looks at all three stores before
// it opens the journal, because that writes the journal's tail again. So whatever is refused has not been changed.
func openJournal(d *dataDir, o *Options, fatal func(error)) (*journal.Journal, error) {
	var present []uint16 // the log of an absent group may begin anywhere
	applied, err := storage.InspectRows(d.storeOptions(o, fatal), o.Groups+1, func(rows storage.Reader) error {
		present = append(present, rows.GroupID())
		return machine.CheckLevel(rows)
	})
	if err != nil {
		return nil, storesError(d.path, err, false)
	}
	log := d.journalOptions(o, fatal)
	log.Applied = map[uint16]uint64{}
	for _, id := range present {
		log.Applied[id] = applied[id].Index
	}
	j, err := journal.Open(log)
	if err != nil {
		return nil, unusableError(log.Dir, err, false)
	}
	return j, nil
}

// newHost creates the Raft host, which connects this node to the others. The host accepts their connections from peers,
// and closes that listener when it is closed.
func (n *Node) newHost(peers net.Listener) (*raftlog.Host, error) {
	preferred, first := map[uint16]string{}, memberNames(n.o.Members)
	for id := range uint16(n.o.Groups + 1) {
		preferred[id] = preferredLeader(id, first)
	}
	host, err := raftlog.NewHost(raftlog.Options{
		Cluster: n.dir.node.peerCluster(), Node: n.o.Node, Replica: n.dir.node.replica,
		Members: logMembers(n.o.Members), Roster: n.membership.Roster, Preferred: preferred,
		Log:      func(id uint16) raftlog.Log { return n.journal.Group(id) },
		Listener: peers, Dial: n.o.Dial, CacheBytes: n.o.Memory.Entries, Timeout: n.o.RaftTimeout,
		Report: n.encodeOwnReport, Reach: n.journal.Reach, Body: n.readEntryPart, ServePeer: n.rpc.Local.Serve,
		Lacking: n.replaceLaggingGroup, Admitting: n.recordAdmission,
		Lobby: n.o.Lobby, Logger: n.log, Fatal: n.fatal,
	})
	n.newestHost.Store(host)
	return host, err
}

// joinGroups creates the Raft host, and starts the control group and every mail group whose rows are in the stores.
func (n *Node) joinGroups() (err error) {
	n.host, err = n.newHost(n.o.Listener)
	if err != nil {
		return err
	}
	if hold := n.o.Testing.Joining; hold != nil {
		hold()
	}
	rights, err := machine.OpenControl(n.stores)
	if err != nil {
		return storesError(n.dir.path, err, true)
	}
	n.control = n.newControl(rights)
	n.control.publishLayout()
	if err := n.control.start(n.control.onLeaderChange, n.control.onApplied); err != nil {
		return unusableError(n.dir.path, err, true)
	}
	for _, g := range n.mail {
		g.rows = n.stores.Reader(g.id)
		if n.stores.Absent(g.id) {
			continue
		}
		if _, err := g.startReplica(); err != nil {
			return err
		}
	}
	n.joined.Store(&n.mail)
	return nil
}

// newGroup returns a group for a state machine, and connects the machine to the node's checksums and backups. It does
// not start the group.
func (n *Node) newGroup(id uint16, rules rules) Group {
	rules.OnChecksum(func(index uint64, rows storage.Reader, done io.Closer) {
		n.checksums.enqueueRows(id, index, rows, done)
	})
	rules.OnPoint(func(point [16]byte, rows storage.Reader, done io.Closer) {
		if hold := n.o.Testing.AtPoint; hold != nil {
			hold(id)
		}
		n.backups.KeepPoint(id, rules, point, rows, done)
	})
	life, end := context.WithCancel(context.Background())
	return Group{node: n, id: id, rules: rules, rows: n.stores.Reader(id), compacting: make(chan struct{}, 1),
		life: life, end: end, onFreed: func(*machine.Outcome) {},
		time: &groupTime{clock: n.clock, rules: rules, seen: rules.Clock()}}
}

// startTasks starts the background work, which Close stops.
func (n *Node) startTasks() {
	for g := range n.heldReplicas() {
		n.tasks.Go(g.proposeTicks)
	}
	relocator := newRelocator(n)
	n.tasks.Go(
		n.snapshots.Run, n.membership.Run, n.backups.Run,
		n.watchNodes, n.rebalanceLeaders, n.control.keepGrantsFresh, n.control.recordAuditEvents, n.checksums.run,
		n.flushPeriodically, n.drainL0, relocator.run, n.trackDiskTrend, n.watchIdle, n.watchStalls, n.watchDiskSpeed,
		n.purgeDestroyedKeys, n.erasures.run, n.keys.finishRotations,
	)
}

// Refuse makes all groups reject new commands.
func (n *Node) Refuse() {
	n.stopping.Store(true)
	for _, g := range n.startedGroups() {
		g.proposer.refuseCommands()
	}
}

// Close releases everything that Open and Start acquired, even if Start failed. If flush is true, Close first flushes
// the stores until ctx is done, so that the next start has less of the log to replay. No acknowledged write is lost in
// either case.
func (n *Node) Close(ctx context.Context, flush bool) (err error) {
	n.closeOnce.Do(func() {
		n.stopping.Store(true)
		n.tasks.Stop()
		n.keys.close()
		n.bodyCheckMu.Lock() // never unlocked, so that no other check begins
		if n.host != nil {
			err = errors.Join(err, n.host.Close())
		} else {
			n.o.Listener.Close()
		}
		for _, g := range n.startedGroups() {
			g.proposer.close()
		}
		n.snapshots.Close()
		n.checksums.close()
		n.backups.Close()
		n.storeSizes.Close()
		if n.stores != nil {
			if flush {
				// What is not flushed in time is still in the journal.
				if e := n.flushStores(ctx); ctx.Err() == nil {
					err = errors.Join(err, e)
				}
			}
			err = errors.Join(err, n.stores.Close())
		}
		if n.journal != nil {
			err = errors.Join(err, n.journal.Close())
		}
		n.dir.close()
	})
	return err
}

// journalOptions returns the options for opening or creating the journal of this directory.
func (d *dataDir) journalOptions(o *Options, fatal func(error)) journal.Options {
	disk := journal.OSFS()
	if o.JournalFS != nil {
		disk = o.JournalFS(disk)
	}
	return journal.Options{
		Dir: filepath.Join(d.path, journalDir), FS: disk, Ring: d.rings.Ring(atrest.RingJournal),
		Store: d.node.journal, SegmentBytes: o.JournalSegmentBytes, Fatal: fatal, Logger: o.Logger,
	}
}

// storeOptions returns the options for opening or creating the stores of this directory, each with its key ring.
func (d *dataDir) storeOptions(o *Options, fatal func(error)) storage.Options {
	return storage.Options{
		Dir: d.path, CacheBytes: o.Memory.Rows, OpenTables: o.OpenTables, Logger: o.Logger, Fatal: fatal,
		FS: storage.OnDisk(func(k storage.Kind) (*atrest.Ring, atrest.StoreID) {
			switch k {
			case storage.State:
				return d.rings.Ring(atrest.RingMessages), d.node.state
			case storage.Bodies:
				return d.rings.Ring(atrest.RingMessages), d.node.bodies
			default:
				return d.rings.Ring(atrest.RingKeys), d.node.keys
			}
		}),
	}
}
