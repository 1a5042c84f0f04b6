package doctor

import (
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
)

// unfinishedBackups is the one name in [client.Backups.ToDo] that is not that of a setting.
const unfinishedBackups = "backups"

func (d *diagnosis) restored() {
	if b := d.Status.Backups; b != nil {
		d.findings = append(d.findings, Unfinished(b, d.Status.Nodes)...)
	}
}

// Unfinished returns a finding for each thing that a restore could not carry over, and that is not set up again.
func Unfinished(b *client.Backups, nodes []client.NodeStatus) []Finding {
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
		case name != unfinishedBackups && lacking != nil:
			why += "; not done on " + list(lacking)
		case name != unfinishedBackups, b.Signer != "" && b.Schedule.Every > 0:
			continue
		case b.Signer != "":
			why, next = "the restored cluster has no schedule for backups", "sealmq backup schedule --every 5m"
		case len(b.Recipients) == 0:
			next += WithRecipients
		}
		all.add(restoreUnfinished, name, "%s.\nTo do without it: sealmq backup dismiss %s", why, name).next("%s", next)
	}
	return all
}

// setUpAgain has what a restore cannot carry over: what the former cluster had, and how to set it up again.
var setUpAgain = map[string]struct{ was, next string }{
	unfinishedBackups: {"the restored cluster has no destination for backups", "sealmq backup init --to DESTINATION"},
	"root_key": {"a passphrase or a key service protected the root keys; the new ones are plain files",
		"on each node set root_key, and old_root_key to the file; then: sealmq key rotate --root"},
	"operator.listen":  {"the nodes served metrics and health checks", ""},
	"zone":             {"the nodes had zones", ""},
	"client.advertise": {"clients reached the nodes at other addresses than those of cluster.members", ""},
	"journal.max":      {"the journals had a size that was chosen for the former disks", ""},
	"raft.timeout":     {"the nodes had a short timeout that was chosen for the former network", ""},
}

// SetUpAgain describes something that a restore could not carry over, and says how to set it up again.
func SetUpAgain(name string) (was, next string) {
	s := setUpAgain[name]
	if s.was == "" {
		s.was = "the former nodes had this setting"
	}
	if s.next == "" {
		s.next = "set " + name + " on each node, then: sealmq node restart-all"
	}
	return s.was, s.next
}

// WithRecipients ends the command that sets backups up, if the former recipients are not known.
const WithRecipients = " --recipient A --recipient B"

// ScheduleText describes a schedule of backups.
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
