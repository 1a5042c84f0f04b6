package doctor

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup/exactness"
)

// Backups are overdue when the newest is older than three intervals and lateShort, or two intervals and lateLong.
const lateShort, lateLong = 30 * time.Second, 10 * time.Minute

// isOverdue reports whether backups have a schedule, and the newest one is too old for it.
func isOverdue(b *admin.Backups, now time.Time) bool {
	every := b.Schedule.Every
	return every > 0 && now.Sub(b.Newest.Time) > min(3*every+lateShort, 2*every+lateLong)
}

// Backups returns the findings about a cluster's backups that keep their state from being OK.
func Backups(b *admin.Backups, now time.Time) []Finding {
	d := &diagnosis{Facts: &Facts{Now: now, Status: &admin.Status{Backups: b}}}
	d.checkBackupState()
	return d.findings
}

// BackupWarnings returns the findings that need an operator, but leave the state of the backups OK. Scripts rely on the
// exit code of "backup status --strict", so later kinds of findings are no part of that state.
func BackupWarnings(b *admin.Backups) []Finding {
	d := &diagnosis{Facts: &Facts{Status: &admin.Status{Backups: b}}}
	d.checkNewerBackup()
	d.checkDrill()
	return d.findings
}

// checkBackups adds all findings about the cluster's backups.
func (d *diagnosis) checkBackups() {
	d.checkBackupState()
	d.checkNewerBackup()
	d.checkDrill()
	d.checkBackupExactness()
}

// NewerBackupID is the ID of the finding about [admin.Backups.Newer], by which an operator dismisses it.
const NewerBackupID = "newer_backup"

// DescribeNewerBackup says what a backup has more than some groups, and what the operator should do about it.
func DescribeNewerBackup(n admin.NewerBackup) (evidence, next string) {
	var groups []string
	for _, group := range n.Groups {
		groups = append(groups, strconv.Itoa(group))
	}
	evidence = fmt.Sprintf("backup %d of %s is newer than group(s) %s, and may have messages and changes that are "+
		"missing there. Its mailbox secrets expire at %s", n.Number, formatTime(n.Time.UnixMilli()),
		strings.Join(groups, ", "), formatTime(n.SecretsExpire.UnixMilli()))
	next = fmt.Sprintf("stop the prune job, or copy the destination now. The recovered cluster gets each mailbox "+
		"back with: sealmq backup export MAILBOX --backup %d (see \"A backup is newer than the survivor\" in "+
		"docs/operating/disaster-recovery.md)", n.Number)
	return evidence, next
}

// checkNewerBackup reports each backup that has more than a recovered group, or that there may be one.
func (d *diagnosis) checkNewerBackup() {
	b := d.Status.Backups
	if b == nil {
		return
	}
	const dismiss = "sealmq backup dismiss " + NewerBackupID
	for _, newer := range b.Newer {
		evidence, next := DescribeNewerBackup(newer)
		d.add(newerBackup, "", "%s", evidence).advise("%s. When you have what you need: %s", next, dismiss)
	}
	if b.Uncompared != "" {
		d.add(newerBackup, "", "the recovered cluster could not be compared with its backups: %s", b.Uncompared).
			advise("stop the prune job and remove that cause, and the nodes try again. To give up: %s", dismiss)
	}
}

// checkDrill reports that the newest restore drill has failed.
func (d *diagnosis) checkDrill() {
	if b := d.Status.Backups; b != nil && b.Drill.Failed {
		d.add(drillFailed, "", "a restore drill failed at %s, and none has passed since with backup %d or a later one",
			formatTime(b.Drill.Time.UnixMilli()), b.Drill.Backup).
			advise("see the error and fix its cause, until this passes: sealmq backup drill --kit FILE --key FILE")
	}
}

// checkBackupExactness reports that the newest backup does not show a single instant.
func (d *diagnosis) checkBackupExactness() {
	b := d.Status.Backups
	if b == nil || b.Inexact == "" {
		return
	}
	k, next := backupInexact, "sealmq backup create"
	switch b.Inexact {
	case exactness.Level.Reason(): // The newest backup is from before an upgrade.
		k.Severity = Note
		k.rank = noSchedule.rank
	case exactness.Erasure.Reason(), exactness.Disk.Reason():
		next += "; if this recurs, raise the rate limit of backups or use a faster destination"
	case exactness.Partial.Reason():
		next = "if the groups are lost, restore this backup; otherwise: " + next
	}
	d.add(k, "", "backup %d may lack messages that were passed between mailboxes: %s", b.Newest.Number,
		exactness.Explain(b.Inexact)).advise("%s", next)
}

// checkBackupState reports backups that are not set up, unscheduled, failing, overdue, incomplete or damaged, and
// problems with their ledger or destination.
func (d *diagnosis) checkBackupState() {
	b := d.Status.Backups
	if b == nil {
		return
	}
	// A cluster that was restored has had backups, so it is not without them by choice, unless an operator has said so.
	missed := func(k Kind) Kind {
		if !b.Restored.IsZero() && slices.Contains(b.ToDo, unfinishedBackups) {
			k.Severity, k.rank = Warning, backupFailing.rank
		}
		return k
	}
	if b.Signer == "" {
		d.add(missed(noBackups), "", "backups are not set up").advise("%s", adviseOnSetUp(b))
		return
	}
	if b.LedgerUnapplied != "" {
		d.add(ledgerUnapplied, "", "%s", b.LedgerUnapplied).
			advise("remove that cause, and the nodes apply the ledger. If the destination is lost, repeat the latest " +
				"erasures and blocks, and set another one: sealmq backup init --to DESTINATION")
	}
	d.checkBackupDamage(b)
	for _, n := range b.Nodes {
		if n.Tested && n.Reason != "" {
			d.add(destinationUnusable, n.Node, "%s", n.Reason).
				advise("%s\nto test all nodes again: sealmq backup init --to DESTINATION", DestinationAdvice(n.Reason))
		}
	}
	switch {
	case b.Failure != "":
		d.add(backupFailing, "", "%s", b.Failure).
			advise("find the cause with sealmq backup status, fix it, then run: sealmq backup create")
	case b.Retrying != "" && isOverdue(b, d.Now):
		d.add(backupFailing, "", "a backup is overdue, and node %s is retrying: %s", b.Run.Node, b.Retrying).
			advise("fix the destination; the backup then continues by itself")
	case b.Newest.Time.IsZero():
		k := missed(noBackups)
		if b.Run.Node == "" && b.Next.IsZero() { // Whoever has set a destination wants backups.
			k.Severity, k.rank = Warning, backupFailing.rank
		}
		d.add(k, "", "no backup has been created yet").advise("sealmq backup create")
	case isOverdue(b, d.Now):
		d.add(backupFailing, "", "the newest backup is from %s", formatTime(b.Newest.Time.UnixMilli())).
			advise("check sealmq backup status; if backups take longer than their interval, raise --rate or --every; " +
				"if none is running: sealmq backup create")
	}
	if b.Newest.Lost > 0 {
		d.add(backupIncomplete, "", "backup %d is missing %s messages that no node could read", b.Newest.Number,
			formatCount(uint64(b.Newest.Lost))).advise("start the nodes that are down, then: sealmq backup create")
	}
	if b.LedgerShipped < b.LedgerEntries {
		d.add(ledgerUnshipped, "", "%d of %d ledger entries are not confirmed to be at the destination",
			b.LedgerEntries-b.LedgerShipped, b.LedgerEntries).
			advise("if this persists, check the log of the control group's leader. To find the leader: sealmq status")
	}
	if b.Schedule.Every == 0 {
		d.add(missed(noSchedule), "", "there is no schedule").advise("sealmq backup schedule --every 5m")
	}
}

// checkBackupDamage reports damaged or missing files at the backup destination, including damage that has been
// repaired.
func (d *diagnosis) checkBackupDamage(b *admin.Backups) {
	damage := &b.Damage
	found := formatTime(damage.Found.UnixMilli())
	switch {
	case damage.Found.IsZero():
	case damage.Objects == 0 && damage.Backup != 0:
		d.add(backupWasDamaged, "", "backup %d was found damaged at %s; backup %d needs none of the damaged files",
			damage.Backup, found, damage.Whole).
			advise("find out what modifies files at the destination, then: sealmq backup verify")
	case damage.Objects == 0:
		d.add(backupWasDamaged, "", "the ledger was found damaged at %s and has been repaired", found).
			advise("find out what modifies files at the destination, then: sealmq backup verify")
	case damage.Whole != 0:
		d.add(backupDamaged, "", "the ledger contains damaged files that the nodes cannot replace: %s",
			joinList(damage.Names)).
			advise("move these files out of the destination, then: sealmq backup verify")
	default:
		f := d.add(backupDamaged, "", "%d file(s) were found damaged or missing at %s, such as %s", damage.Objects,
			found, joinList(damage.Names[:min(len(damage.Names), 1)]))
		f.advise("sealmq backup create")
		if b.Run.Node != "" {
			f.advise("a backup that replaces these files is running: sealmq backup status")
		}
	}
}

// unreachableStore matches the errors of a node whose packets are dropped.
var unreachableStore = regexp.MustCompile(`deadline exceeded|timeout|timed out|dial (tcp|udp)`)

// DestinationAdvice returns advice for a node that cannot use the backup destination for the given reason.
func DestinationAdvice(reason string) string {
	switch {
	case strings.Contains(reason, "read-only file system"):
		return "under systemd, add ReadWritePaths=-DIRECTORY to the node's unit and restart it: systemctl edit sealmq"
	case strings.Contains(reason, "permission denied"):
		return "give the directory to a user or group of the nodes that has the same ID on all hosts"
	case unreachableStore.MatchString(reason):
		return "check the mount or the network on that node's host. Under systemd, a store or a name server at a " +
			"public address needs: sealmq node install FILE --allow-address RANGE"
	}
	return "check the mount or the credentials on that node's host"
}
