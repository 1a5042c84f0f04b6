package doctor

import "github.com/sealmq/sealmq/internal/human"

// setUpAgain has what a restore cannot carry over: what the former cluster had, and how to set it up again.
var setUpAgain = map[string]struct{ was, next string }{
	"backups": {"the restored cluster has no destination for backups", "sealmq backup init --to DESTINATION"},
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
