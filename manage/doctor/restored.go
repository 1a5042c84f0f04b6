package doctor

import (
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/schema"
)

// unfinishedBackups is the name in [admin.Backups.ToDo] that stands for the backups of the restored cluster.
const unfinishedBackups = "backups"

// checkUnfinishedRestore reports what has yet to be set up again after a restore.
func (d *diagnosis) checkUnfinishedRestore() {
	if b := d.Status.Backups; b != nil {
		d.findings = append(d.findings, Unfinished(b, d.Status.Nodes)...)
	}
}

// Unfinished returns a finding for each item that a restore could not carry over and that has not been set up again.
func Unfinished(b *admin.Backups, nodes []admin.NodeStatus) []Finding {
	var all findings
	for _, name := range b.ToDo {
		why, next := SetUpAgain(name)
		var lacking []string
		for _, n := range nodes {
			if n.Info != nil && !slices.Contains(n.Info.Omitted(), name) {
				lacking = append(lacking, n.Node)
			}
		}
		switch {
		case name == schema.FormerBackupsTask: // See checkFormerDestination.
			continue
		case name != unfinishedBackups && lacking != nil:
			why += "; not set up on " + joinList(lacking)
		case name != unfinishedBackups, b.Signer != "" && b.Schedule.Every > 0:
			continue
		case b.Signer != "":
			why, next = "the restored cluster has no backup schedule", "sealmq backup schedule --every 5m"
		default:
			next = adviseOnSetUp(b)
		}
		all.add(restoreUnfinished, name, "%s.\nIf you do not need it: sealmq backup dismiss %s", why, name).
			advise("%s", next)
	}
	return all
}

// adviseOnSetUp returns the command that gives a cluster its backup destination.
func adviseOnSetUp(b *admin.Backups) string {
	switch {
	case !slices.Contains(b.ToDo, unfinishedBackups):
		return "sealmq backup init"
	case len(b.Recipients) == 0:
		return InitWithRecipients("DESTINATION")
	}
	return FinishRestore
}

// setUpAgain has what a restore cannot carry over: what the former cluster had, and how to set it up again.
var setUpAgain = map[string]struct{ was, next string }{
	unfinishedBackups: {"the restored cluster has no backup destination", FinishRestore},
	schema.FormerBackupsTask: {"an earlier cluster has left its backups at another destination",
		"delete them there, then: sealmq backup dismiss " + schema.FormerBackupsTask},
	"leader-zone": {"the original cluster preferred one zone for its leaders",
		"when the nodes have their zones: sealmq cluster set leader-zone=ZONE"},
	"root_key": {"a passphrase or a key service protected the original root keys, which a restore does not repeat",
		"on each node, set root_key and point old_root_key to the present key, then: sealmq key rotate --root"},
	"operator.listen":  {"the original nodes served metrics and health checks", ""},
	"zone":             {"the original nodes had zones", ""},
	"client.advertise": {"clients reached the original nodes at addresses that differ from cluster.members", ""},
	"journal.max":      {"the journal size was tuned for the original disks", ""},
	"raft.timeout":     {"the original nodes had a short timeout that was tuned for their network", ""},
}

// SetUpAgain describes an item that a restore could not carry over, and returns advice on how to set it up again.
func SetUpAgain(name string) (was, next string) {
	s := setUpAgain[name]
	if s.was == "" {
		s.was = "the original nodes had this setting"
	}
	if s.next == "" {
		s.next = "set " + name + " on each node, then: sealmq node restart-all"
	}
	return s.was, s.next
}

// FinishRestore is the command that prints the plan for what remains after a restored cluster was opened.
const FinishRestore = "sealmq backup finish --kit FILE --key FILE"

// InitWithRecipients returns the command that sets up backups if the previous recipients are unknown.
func InitWithRecipients(destination string) string {
	return "sealmq backup init --to " + destination + " --recipient A --recipient B"
}

// ScheduleText describes a backup schedule, such as "every 5m".
func ScheduleText(everySeconds, rateBytes int64) string {
	text := "no schedule"
	if everySeconds > 0 {
		text = "every " + human.Span(everySeconds)
	}
	if rateBytes > 0 {
		text += ", at most " + human.Bytes(rateBytes) + "/s"
	}
	return text
}
