package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/storage"
)

// The leader of the control group decides when a backup is made, and by which node. It writes that into the row about
// backups, so the next leader goes on where it was. The leader of each group sees the row and proposes a point, at
// which the group's holders take the rows (backup_run.go). The leader asks the chosen node how far it is, and notes the
// result.

const (
	backupLook = 100 * time.Millisecond
	// backupTries is how many runs fail, each on the next node, before the cluster says so.
	backupTries = 3
	// backupRetry is how soon a schedule tries again after that.
	backupRetry = 5 * time.Minute
	// runnerSilence is after how many Raft timeouts without an answer a run goes to another node.
	runnerSilence = 10
	// ledgerRetry is how soon entries of the ledger are written again that the destination has not taken.
	ledgerRetry = 10 * time.Second
)

// Backups schedules, runs and monitors the cluster's backups on this node.
type Backups struct {
	node    *Node
	runner  runner
	lender  lender
	checker checker
	setUp   chan struct{} // holds a token during Init, which waits for other nodes

	mu    sync.Mutex
	said  runReport // the last answer of the node that runs
	heard time.Time
}

// Backups returns the node's backup service.
func (n *Node) Backups() *Backups { return &n.backups }

// change changes the row about backups. If somebody else was faster, it calls edit again with the new row.
func (b *Backups) change(ctx context.Context, edit func(*storage.Backups) error) error {
	control := b.node.control
	for {
		if err := control.MustLead(); err != nil {
			return err
		}
		command := machine.BackupsPut{Row: control.Backups().Backups, LedgerKey: newSecret()}
		if err := edit(&command.Row); err != nil {
			return err
		}
		command.Row.Version++
		switch code, err := control.Commit(ctx, &command); {
		case err != nil || code == machine.CodeOK:
			return err
		case code != machine.CodePrecondition:
			return fmt.Errorf("the control group rejected the update of the backup state: %v", code)
		}
	}
}

// errOvertaken ends a change whose reason no longer holds.
var errOvertaken = errors.New("the backup state was changed concurrently")

// lead begins runs and notes their ends, while this node leads the control group. What cannot be noted now is at the
// next look, here or on the next leader.
func (b *Backups) lead(ctx context.Context) {
	control := b.node.control
	for background.NextBeat(ctx, b.look()) == nil {
		seen := control.Backups().Backups
		switch next := nextBackup(&seen); {
		case control.MustLead() != nil:
			b.hear(runReport{})
		case seen.Run.Node != "":
			b.watch(ctx, seen.Run)
		case seen.AskedMillis <= seen.StartedMillis && control.TimeState() != TimeState{}:
			// The schedule waits while the time is in doubt, because a backup keeps its date.
		case next != 0 && next <= control.NowMillis():
			b.change(ctx, func(row *storage.Backups) error {
				if row.Version != seen.Version {
					return errOvertaken
				}
				b.begin(row, storage.BackupRun{RateBytes: row.AskedRateBytes})
				row.AskedRateBytes = 0
				return nil
			})
		}
	}
}

// look returns how long to wait between looks at the row about backups.
func (b *Backups) look() time.Duration {
	if b.node.control.Backups().Destination == "" {
		return reportLook
	}
	return backupLook
}

// nextBackup returns when the next run is due, 0 if none is. A schedule that has slept makes one backup, not many.
func nextBackup(row *storage.Backups) (atMillis int64) {
	switch {
	case row.AskedMillis > row.StartedMillis:
		return row.AskedMillis
	case row.EveryMillis == 0 || row.Destination == "":
		return 0
	case row.Failure != "":
		return row.StartedMillis + min(row.EveryMillis, backupRetry.Milliseconds())
	}
	return row.StartedMillis + row.EveryMillis
}

// begin gives a run a point and a node, other than the one that it has.
func (b *Backups) begin(row *storage.Backups, run storage.BackupRun) {
	row.StartedMillis = max(b.node.control.NowMillis(), row.StartedMillis+1)
	row.OldestSecretsMillis = cmp.Or(row.OldestSecretsMillis, row.StartedMillis)
	nodes := b.runners()
	run.Point = backup.NewID(time.UnixMilli(row.StartedMillis))
	run.Node = nodes[(slices.Index(nodes, run.Node)+1)%len(nodes)]
	row.Run = run
}

// runners returns the nodes that can make a backup, first those that lead the fewest mail groups, and last those
// that are joining or leaving.
func (b *Backups) runners() (nodes []string) {
	n := b.node
	leads := map[string]int{n.o.Node: 1}
	for _, g := range n.mail {
		leads[g.Leader()] += 2
	}
	for _, node := range n.membership.Roster.Layout().Nodes {
		if node.State != storage.NodeMember {
			leads[node.Name] += 2 * (MaxGroups + 1)
		}
	}
	for _, m := range n.MemberStatuses() {
		if m.Node == n.o.Node || m.Reachable && m.Lacks == LacksNothing {
			nodes = append(nodes, m.Node)
		}
	}
	usable := slices.Clone(nodes)
	for _, checked := range b.checker.nodes(n.control.Backups().Destination) {
		usable = slices.DeleteFunc(usable, func(node string) bool { return node == checked.Node && checked.fails() })
	}
	if len(usable) > 0 {
		nodes = usable
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return leads[a] - leads[b] })
	return nodes
}

// watch asks the node that runs how far it is, and notes the end of the run.
func (b *Backups) watch(ctx context.Context, run storage.BackupRun) {
	n := b.node
	question := seedQuestion{what: seedBackup, id: run.Point}
	answer, err := n.askNode(ctx, run.Node, &question)
	said := runReport{point: run.Point}
	if err == nil {
		err = said.parse(answer)
	}
	if before, heard := b.lastHeard(); err == nil || before.point != run.Point {
		b.hear(said)
	} else if time.Since(heard) > runnerSilence*n.o.RaftTimeout {
		said.failure = "the node does not respond"
	}
	if said.failure == "" && said.made.Number == 0 {
		return
	}
	err = b.change(ctx, func(row *storage.Backups) error {
		switch {
		case row.Run != run:
			return errOvertaken
		case said.failure == "":
			row.Newest, row.OldestSecretsMillis = said.made, said.oldestSecretsMillis
			noteRepaired(row)
			endRun(row, "")
		case run.Failures+1 < backupTries:
			row.Run.Failures++
			b.begin(row, row.Run)
		default:
			endRun(row, "node "+run.Node+": "+said.failure)
		}
		return nil
	})
	if err == nil && said.failure != "" && run.Failures+1 >= backupTries {
		n.log.Error("backup failed after all retries", "node", run.Node, "err", said.failure)
	}
}

func endRun(row *storage.Backups, failure string) {
	row.Run, row.EndedMillis, row.Failure = storage.BackupRun{}, row.StartedMillis, failure
}

func (b *Backups) hear(said runReport) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.said, b.heard = said, time.Now()
}

func (b *Backups) lastHeard() (runReport, time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.said, b.heard
}

// askNode asks a member, which may be this node, a question that it can answer at once.
func (n *Node) askNode(ctx context.Context, node string, q *seedQuestion) ([]byte, error) {
	if node == n.o.Node {
		return n.answerPeer(node, q.append(nil))
	}
	ctx, cancel := context.WithTimeout(ctx, 2*n.o.RaftTimeout)
	defer cancel()
	return n.host.AskSeed(ctx, node, q.append(nil))
}

// keepLedger writes new entries of the ledger to the destination, while this node leads the control group.
func (b *Backups) keepLedger(ctx context.Context) {
	control := b.node.control
	for background.NextBeat(ctx, b.look()) == nil {
		seen := control.Backups()
		if seen.Destination == "" || seen.LedgerShipped >= seen.Ledger.Entries || control.MustLead() != nil {
			continue
		}
		at, stop := b.whileAt(ctx, seen.Destination)
		if err := b.shipLedger(at, &seen.Backups); err != nil && at.Err() == nil {
			b.node.log.Warn("cannot write ledger entries to the backup destination; a restore would undo these changes",
				"err", err)
			background.Sleep(at, ledgerRetry)
		}
		stop()
	}
}

// whileAt returns a context that ends when backups get another destination. A store that is down is waited for long.
func (b *Backups) whileAt(ctx context.Context, address string) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	b.node.tasks.Go(func(context.Context) {
		for background.NextBeat(ctx, backupLook) == nil {
			if b.node.control.Backups().Destination != address {
				cancel(errOvertaken)
			}
		}
	})
	return ctx, func() { cancel(nil) }
}

func (b *Backups) shipLedger(ctx context.Context, seen *storage.Backups) error {
	ledger, err := readLedger(b.node.control.rows, seen.LedgerShipped)
	if err != nil {
		return err
	}
	store, err := b.node.openDestination(seen.Destination)
	if err != nil {
		return err
	}
	defer store.Close()
	if err := backup.ShipLedger(ctx, store, b.node.o.Cluster, seen.Secret, ledger); err != nil {
		return err
	}
	b.change(ctx, func(row *storage.Backups) error {
		if row.Destination != seen.Destination || row.LedgerShipped != seen.LedgerShipped ||
			row.Damage.FoundMillis != seen.Damage.FoundMillis {
			return errOvertaken
		}
		row.LedgerShipped = uint64(len(ledger.Entries))
		return nil
	})
	return nil
}

func readLedger(rows storage.Reader, shipped uint64) (backup.Ledger, error) {
	head, err := rows.LedgerHead()
	l := backup.Ledger{Key: head.Key, Shipped: shipped}
	if err == nil {
		err = rows.Ledger(1, func(e *storage.LedgerEntry) error {
			l.Entries = append(l.Entries, e.Append(nil))
			return nil
		})
	}
	return l, err
}

func (n *Node) openDestination(address string) (destination.Store, error) {
	store, err := destination.Open(address)
	if err == nil && n.o.Testing.Destination != nil {
		store = n.o.Testing.Destination(store)
	}
	return store, err
}
