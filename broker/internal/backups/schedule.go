package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/membership"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/storage"
)

const (
	// activePoll is how often the backup row is read once there is a destination.
	activePoll = 100 * time.Millisecond
	// backupTries is how many runs fail, each on the next node, before the backup counts as failed.
	backupTries = 3
	// backupRetry is how soon a schedule tries again after that.
	backupRetry = 5 * time.Minute
	// runnerSilence is the number of Raft timeouts without a reply after which a run goes to another node.
	runnerSilence = 10
	// ledgerRetry is the delay after a failed write of ledger entries.
	ledgerRetry = 10 * time.Second
)

// updateRow edits the backup row and commits it. After a concurrent change, it calls edit again with the new row.
func (b *Service) updateRow(ctx context.Context, edit func(*storage.Backups) error) error {
	control := b.node.Control()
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

// errOvertaken cancels work that a concurrent change has made obsolete.
var errOvertaken = errors.New("the backup state was changed concurrently")

// scheduleRuns starts runs and records their results, while this node leads the control group. A step that fails is
// repeated at the next poll, by this node or by the next leader.
func (b *Service) scheduleRuns(ctx context.Context) {
	control := b.node.Control()
	for background.NextBeat(ctx, b.pollInterval()) == nil {
		seen := control.Backups().Backups
		switch next := nextBackup(&seen); {
		case control.MustLead() != nil:
			b.storeReport(runReport{})
		case seen.Run.Node != "":
			b.watchRun(ctx, seen.Run)
		case seen.AskedMillis <= seen.StartedMillis && control.TimeState() != peerrpc.TimeState{}:
			// The schedule waits while the time is in doubt, because a backup keeps its date.
		case next != 0 && next <= control.NowMillis():
			b.updateRow(ctx, func(row *storage.Backups) error {
				if row.Version != seen.Version {
					return errOvertaken
				}
				b.assignRun(row, storage.BackupRun{RateBytes: row.AskedRateBytes})
				row.AskedRateBytes = 0
				return nil
			})
		}
	}
}

// nextBackup returns when the next run is due, 0 if none is. Missed intervals lead to only one backup.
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

// assignRun puts a run into the row with a new point, and assigns it to the next suitable node.
func (b *Service) assignRun(row *storage.Backups, run storage.BackupRun) {
	row.StartedMillis = max(b.node.Control().NowMillis(), row.StartedMillis+1)
	row.OldestSecretsMillis = cmp.Or(row.OldestSecretsMillis, row.StartedMillis)
	nodes := b.rankWriters()
	run.Point = backup.NewID(time.UnixMilli(row.StartedMillis))
	run.Node = nodes[(slices.Index(nodes, run.Node)+1)%len(nodes)]
	row.Run = run
}

// rankWriters returns the nodes that can make a backup, first those that lead the fewest mail groups, and last those
// that are joining or leaving or have a slow disk.
func (b *Service) rankWriters() (nodes []string) {
	leads := map[string]int{b.o.Self: 1}
	for group := 1; group <= b.o.Groups; group++ {
		leads[b.node.Leader(uint16(group))] += 2
	}
	for _, node := range b.node.Layout().Nodes {
		if node.State != storage.NodeMember {
			leads[node.Name] += 2 * (b.o.Groups + 1) // This outweighs leading every group.
		}
	}
	for _, m := range b.node.MemberStatuses() {
		if m.SlowDisk {
			leads[m.Node] += 2 * (b.o.Groups + 1)
		}
		if m.Node == b.o.Self || m.Reachable && !m.Stalled && m.Lacks == membership.LacksNothing {
			nodes = append(nodes, m.Node)
		}
	}
	usable := slices.Clone(nodes)
	for _, checked := range b.checker.allResults(b.node.Control().Backups().Destination) {
		usable = slices.DeleteFunc(usable, func(node string) bool { return node == checked.Node && checked.fails() })
	}
	if len(usable) > 0 {
		nodes = usable
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return leads[a] - leads[b] })
	return nodes
}

var errStalled = errors.New("the node's disk is stalled")

// isStalled reports whether the disk of a node hangs. Such a node still answers, but reaches no point of a backup.
func isStalled(self Node, node string) bool {
	return slices.ContainsFunc(self.MemberStatuses(),
		func(m membership.MemberStatus) bool { return m.Node == node && m.Stalled })
}

// watchRun asks the node that runs how far it is, and records the end of the run.
func (b *Service) watchRun(ctx context.Context, run storage.BackupRun) {
	call := &peerrpc.BackupProgress{Point: run.Point, Detailed: true}
	err := b.o.Peers.Call(ctx, run.Node, call)
	if err == nil && run.Node != b.o.Self && isStalled(b.node, run.Node) {
		err = errStalled // The node would go on reporting a run that cannot end.
	}
	report := runReport{point: run.Point}
	if err == nil {
		report.BackupReport = call.Reply
	}
	if before, heard := b.lastReport(); err == nil || before.point != run.Point {
		b.storeReport(report)
	} else if time.Since(heard) > runnerSilence*b.o.RaftTimeout {
		report.Failure = "the node does not respond"
	}
	if report.Failure == "" && report.Backup.Number == 0 {
		b.handOverIfCutOff(ctx, run, report.Retrying)
		return
	}
	err = b.updateRow(ctx, func(row *storage.Backups) error {
		switch {
		case row.Run != run:
			return errOvertaken
		case report.Failure == "":
			row.Newest = report.Backup
			row.OldestSecretsMillis = report.OldestSecretsMillis
			recordBackup(row)
		case run.Failures+1 < backupTries:
			row.Run.Failures++
			b.assignRun(row, row.Run)
		default:
			endRun(row, "node "+run.Node+": "+report.Failure)
		}
		return nil
	})
	if err == nil && report.Failure != "" && run.Failures+1 >= backupTries {
		b.o.Log.Error("backup failed after all retries", "node", run.Node, "err", report.Failure)
	}
}

// runReport is the progress of the run with a point.
type runReport struct {
	point [16]byte
	peerrpc.BackupReport
}

// endRun clears the running backup in the row, and records its failure, which is "" after a success.
func endRun(row *storage.Backups, failure string) {
	row.Run = storage.BackupRun{}
	row.EndedMillis = row.StartedMillis
	row.Failure = failure
}

// storeReport remembers the latest progress of the running backup, and when it arrived.
func (b *Service) storeReport(report runReport) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.report = report
	b.reportedAt = time.Now()
}

// lastReport returns the latest progress of the running backup, and when it arrived.
func (b *Service) lastReport() (runReport, time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.report, b.reportedAt
}
