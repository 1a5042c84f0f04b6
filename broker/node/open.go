package node

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/raftlog"
	"github.com/sealmq/sealmq/storage"
)

// repeatedEvery is how often a repeating log line is written at most.
const repeatedEvery = time.Second

// Open locks the data directory. The node does not open its log or join any group until [Node.Start]. If Open returns
// an error, there is nothing to close.
func Open(o Options) (*Node, error) {
	n := &Node{
		o: o, log: o.Logger, repeated: throttle.New(o.Logger, repeatedEvery), opened: time.Now(),
		clock: newClock(o.Testing.Wall, rig.OfCluster(o.Cluster)), metrics: newMetrics(o.Metrics, o.DataDir),
		alike: newSettingsComparison(o.Alike, o.Logger), keyedQuota: keyedQuota{memory: o.Memory, log: o.Logger},
	}
	n.clock.confirmAfter = cmp.Or(o.Testing.ConfirmAfter, confirmAfter)
	var err error
	n.dir, err = datadir.Open(&n.o.Config)
	if err != nil {
		return nil, err
	}
	n.dir.MarkRunning()
	if err := n.dir.Staging().RemoveRemains(); err != nil {
		n.log.Warn("cannot remove the remains of a snapshot transfer", "err", err)
	}
	n.peers, err = n.dir.ReadPeerKeys()
	if err != nil {
		n.dir.Close()
		return nil, err
	}
	n.tasks = background.NewGroup(context.Background())
	n.rpc = newPeerClient(n)
	n.membership = newMembership(n)
	for id := range uint16(o.Groups) {
		n.mail = append(n.mail, &MailGroup{node: n, id: id + 1, receipts: make(chan struct{}, 1)})
	}
	n.disks = newDiskMonitor(n)
	n.storeSizes = background.NewReading(storeSizesTimeout, func() []storage.Metrics { return n.stores.Metrics() })
	n.snapshots = newSnapshots(n)
	n.checksums.init(n)
	n.quorumReads.node = n
	n.backups = newBackups(n)
	n.bodies = newBodies(n)
	n.keys, n.erasures = newErasures(n)
	n.rpc.Local = n.peerHandlers()
	if err := errors.Join(n.disks.Space.ReleaseReserveIfNeeded(), n.erasures.LoadProgress()); err != nil {
		n.dir.Close()
		return nil, datadir.UnusableError(n.dir.Path, err, false)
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
	n.journal, err = n.dir.OpenJournal(n.fatal)
	if err != nil {
		return err
	}
	n.stores, err = storage.Open(n.dir.StoreOptions(n.fatal))
	if err != nil {
		return datadir.StoresError(n.dir.Path, err, true)
	}
	if n.o.Testing.Opened != nil {
		*n.o.Testing.Opened = Opened{n.journal, n.stores}
	}
	n.journalLimit = n.o.JournalBytes
	if n.journalLimit == 0 {
		share := n.disks.Space.Usage().Total / 100 * int64(n.o.JournalPercent)
		n.journalLimit = max(share, bodies.LeastSegments*n.o.JournalSegmentBytes)
	}
	return nil
}

// newHost creates the Raft host, which connects this node to the others. The host accepts their connections from peers,
// and closes that listener when it is closed.
func (n *Node) newHost(peers net.Listener) (*raftlog.Host, error) {
	preferred, first := map[uint16]string{}, membership.Names(n.o.Members)
	for id := range uint16(n.o.Groups + 1) {
		preferred[id] = preferredLeader(id, first)
	}
	host, err := raftlog.NewHost(raftlog.Options{
		Cluster: n.dir.PeerCluster(), Node: n.o.Node, Replica: n.dir.Replica(),
		Members: membership.RaftVoters(n.o.Members), Roster: n.membership.Roster, Preferred: preferred,
		Log:      func(id uint16) raftlog.Log { return n.journal.Group(id) },
		Listener: peers, Dial: n.o.Dial, CacheBytes: n.o.Memory.Entries, Timeout: n.o.RaftTimeout,
		Report: n.encodeOwnReport, Reach: n.journal.Reach, Body: n.bodies.ReadEntryPart, ServePeer: n.rpc.Local.Serve,
		Lacking: n.replaceLaggingGroup, Admitting: n.recordAdmission,
		Lobby: n.o.Lobby, Logger: n.log, Fatal: n.fatal,
	})
	n.newestHost.Store(host)
	return host, err
}

// joinGroups creates the Raft host, and starts the control group and every mail group whose rows are in the stores.
func (n *Node) joinGroups() (err error) {
	n.bodies.Attach(n.journal, n.stores, n.journalLimit)
	n.host, err = n.newHost(n.o.Listener)
	if err != nil {
		return err
	}
	if hold := n.o.Testing.Joining; hold != nil {
		hold()
	}
	rights, err := machine.OpenControl(n.stores)
	if err != nil {
		return datadir.StoresError(n.dir.Path, err, true)
	}
	n.control = newControl(n, rights)
	n.control.publishLayout()
	if err := n.control.start(n.control.onLeaderChange, n.control.onApplied); err != nil {
		return datadir.UnusableError(n.dir.Path, err, true)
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
	n.tasks.Go(
		n.snapshots.Run, n.membership.Run, n.backups.Run, n.bodies.Run, n.erasures.Run, n.disks.Run,
		n.watchNodes, n.rebalanceLeaders, n.control.keepGrantsFresh, n.control.recordAuditEvents, n.checksums.run,
		n.flushPeriodically, n.drainL0, n.watchIdle,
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
		n.dir.StopWrites()
		n.bodies.Close()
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
		n.dir.Close()
	})
	return err
}
