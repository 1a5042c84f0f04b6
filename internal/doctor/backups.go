package doctor

import (
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
)

// backupLate is what a backup may take beyond two periods of its schedule.
const backupLate = 10 * time.Minute

// releasedLevel is the feature level of 0.2.0.
const releasedLevel = 3

// Backups returns what is wrong with a cluster's backups.
func Backups(b *client.Backups, now time.Time) []Finding {
	d := &diagnosis{Facts: &Facts{Now: now, Status: &client.Status{Backups: b}}}
	d.backups()
	return d.findings
}

func (d *diagnosis) backups() {
	b := d.Status.Backups
	if b == nil {
		return
	}
	// A cluster that was restored has had backups, so it is not without them by choice, unless an operator has said so.
	// Nodes of 0.2.0 cannot be told.
	older := slices.ContainsFunc(d.Status.Nodes, func(n client.NodeStatus) bool { return n.Level == releasedLevel })
	missed := func(k Kind) Kind {
		if !b.Restored.IsZero() && (older || slices.Contains(b.ToDo, unfinishedBackups)) {
			k.Severity, k.rank = Warning, backupFailing.rank
		}
		return k
	}
	if b.Signer == "" {
		d.add(missed(noBackups), "", "backups are not set up").next("sealmq backup init")
		return
	}
	d.backupDamage(b)
	for _, n := range b.Nodes {
		if n.Tested && n.Reason != "" {
			d.add(destinationUnusable, n.Node, "%s", n.Reason).next("%s", DestinationAdvice(n.Reason))
		}
	}
	switch {
	case b.Failure != "":
		d.add(backupFailing, "", "%s", b.Failure).
			next("sealmq backup status; when the cause is gone: sealmq backup create")
	case b.Newest.Time.IsZero():
		d.add(missed(noBackups), "", "no backup was made yet").next("sealmq backup create")
	case b.Schedule.Every > 0 && d.Now.Sub(b.Newest.Time) > 2*b.Schedule.Every+backupLate:
		d.add(backupFailing, "", "the newest one is from %s", moment(b.Newest.Time.UnixMilli())).
			next("sealmq backup status; if none is being made: sealmq backup create")
	}
	if b.Newest.Lost > 0 {
		d.add(backupIncomplete, "", "backup %d lacks %s messages that no node could read", b.Newest.Number,
			count(uint64(b.Newest.Lost))).next("start the nodes that are down, then: sealmq backup create")
	}
	if b.LedgerShipped < b.LedgerEntries {
		d.add(ledgerUnshipped, "", "the destination is not known to have %d of %d entries",
			b.LedgerEntries-b.LedgerShipped, b.LedgerEntries).
			next("if this lasts, see why in the log of the control group's leader: sealmq status")
	}
	if b.Schedule.Every == 0 {
		d.add(missed(noSchedule), "", "there is no schedule").next("sealmq backup schedule --every 5m")
	}
}

func (d *diagnosis) backupDamage(b *client.Backups) {
	damage := &b.Damage
	found := moment(damage.Found.UnixMilli())
	switch {
	case damage.Found.IsZero():
	case damage.Objects == 0 && damage.Backup != 0:
		d.add(backupWasDamaged, "", "backup %d was found damaged at %s; backup %d needs none of those files",
			damage.Backup, found, damage.Whole).next("find out what changes files there, and: sealmq backup verify")
	case damage.Objects == 0:
		d.add(backupWasDamaged, "", "the ledger was found damaged at %s, and is whole again", found).
			next("find out what changes files there, and: sealmq backup verify")
	case damage.Whole != 0:
		d.add(backupDamaged, "", "the ledger has files that the nodes cannot replace: %s", list(damage.Names)).
			next("move these files out of the destination, then: sealmq backup verify")
	default:
		f := d.add(backupDamaged, "", "%d file(s) were found damaged or missing at %s, such as %s", damage.Objects,
			found, list(damage.Names[:min(len(damage.Names), 1)]))
		if f.next("sealmq backup create"); b.Run.Node != "" {
			f.next("a backup that replaces them is being made: sealmq backup status")
		}
	}
}

// DestinationAdvice says what to do about the reason why a node cannot use the destination.
func DestinationAdvice(reason string) string {
	switch {
	case strings.Contains(reason, "read-only file system"):
		return "under systemd, add ReadWritePaths=-DIRECTORY to the node's unit and restart it: systemctl edit sealmq"
	case strings.Contains(reason, "permission denied"):
		return "give the nodes' user or a common group the same id on all hosts, and the directory to it; " +
			"then: sealmq backup init"
	}
	return "check the mount or the credentials on that node's host; to test all nodes: sealmq backup init"
}
