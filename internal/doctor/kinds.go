package doctor

// Severity says how soon somebody has to act.
type Severity string

// The severities.
const (
	Problem Severity = "problem" // something does not work, or will not after the next restart
	Warning Severity = "warning" // it works, and needs attention
	Note    Severity = "note"
)

// Kind is what findings of one sort have in common. Scripts depend on its id, which never changes.
type Kind struct {
	ID       string
	Severity Severity
	Summary  string
	rank     int
}

var kinds []Kind

// Kinds returns everything that [Diagnose] can find.
func Kinds() []Kind { return kinds }

func kind(severity Severity, id, summary string) Kind {
	k := Kind{id, severity, summary, len(kinds)}
	kinds = append(kinds, k)
	return k
}

// Findings are shown in this order: by severity, and causes before what follows from them.
var (
	clusterUnreachable  = kind(Problem, "cluster_unreachable", "no node serves this client")
	contextUnusable     = kind(Problem, "context_unusable", "the context file cannot be used")
	wouldNotStart       = kind(Problem, "would_not_start", "the node would not start")
	foreignFiles        = kind(Problem, "files_of_another_owner", "files belong to another user")
	addressMissing      = kind(Problem, "address_missing", "the host lacks an address that the node listens on")
	notAMember          = kind(Problem, "not_a_member", "the node is not one of the cluster")
	certificateEnded    = kind(Problem, "certificate_ended", "a certificate has ended")
	certificateEarly    = kind(Problem, "certificate_not_valid_yet", "a certificate is not valid yet")
	clientEnded         = kind(Problem, "client_certificate_ended", "the certificate of a client has ended")
	authorityEnded      = kind(Problem, "authority_ended", "an authority has ended")
	authorityNotTrusted = kind(Problem, "authority_not_trusted", "a node does not trust another one's authority")
	diskStalled         = kind(Problem, "disk_stalled", "a disk does not answer")
	noQuorum            = kind(Problem, "no_quorum", "no majority of the nodes works together")
	timeAhead           = kind(Problem, "time_ahead", "the cluster's time is ahead of the clocks of its nodes")
	majorityLost        = kind(Problem, "majority_lost", "most nodes have lost their data")
	noLeader            = kind(Problem, "no_leader", "a group has no leader that answers")
	diskFull            = kind(Problem, "disk_full", "a disk is nearly full, and all sends are refused")
	clusterClosed       = kind(Problem, "cluster_closed", "the restored cluster is closed to services")
	nodeStopped         = kind(Problem, "node_stopped", "the node on this host is not running")
	nodeDown            = kind(Problem, "node_down", "a node does not answer")
	nodeHidden          = kind(Problem, "node_hidden", "a node runs, and this client cannot use it")
	linkDown            = kind(Problem, "link_down", "a node cannot reach another one that runs")
	backupDamaged       = kind(Problem, "backup_damaged", "the backups have damage that is not repaired yet")
	unitNotEnabled      = kind(Problem, "unit_not_enabled", "the node does not start with its host")

	nodeSeeding         = kind(Warning, "node_seeding", "a node is copying what it lacks")
	nodeStarting        = kind(Warning, "node_starting", "a node is not ready")
	nodeBehind          = kind(Warning, "node_behind", "a node is far behind")
	noNodeToSpare       = kind(Warning, "no_node_to_spare", "no node can be stopped now")
	settingsDiffer      = kind(Warning, "settings_differ", "nodes are configured differently")
	restartPending      = kind(Warning, "restart_pending", "the node runs with other settings than its file has")
	versionsDiffer      = kind(Warning, "versions_differ", "nodes run different versions")
	zoneHoldsQuorum     = kind(Warning, "zone_holds_quorum", "the cluster cannot lose a zone")
	zoneMissing         = kind(Warning, "zone_missing", "only some nodes have a zone")
	evenNodes           = kind(Warning, "even_nodes", "the cluster has an even number of nodes")
	timeHeld            = kind(Warning, "time_held", "expiry, delays and backups wait for the time to be confirmed")
	clockWrong          = kind(Warning, "clock_wrong", "a clock is wrong")
	diskFilling         = kind(Warning, "disk_filling", "a disk will soon be full")
	reserveSpent        = kind(Warning, "reserve_spent", "a node has no reserve of disk space")
	diskSlow            = kind(Warning, "disk_slow", "a disk is slow")
	journalLarge        = kind(Warning, "journal_large", "a journal is larger than it should be")
	memoryHigh          = kind(Warning, "memory_high", "a node holds more memory than its settings allow for")
	keyRotationStuck    = kind(Warning, "key_rotation_stuck", "a rotation of keys is not finished")
	certificateEndsSoon = kind(Warning, "certificate_ends_soon", "a certificate ends soon")
	clientEndsSoon      = kind(Warning, "client_certificate_ends_soon", "the certificate of a client ends soon")
	authorityEndsSoon   = kind(Warning, "authority_ends_soon", "an authority ends soon")
	unitGivesUp         = kind(Warning, "unit_gives_up", "the unit does not always start the node again")
	unitStartsEarly     = kind(Warning, "unit_starts_early", "the unit does not wait for the network")
	unitNeedsShare      = kind(Warning, "unit_needs_share", "the unit requires a path that the node can run without")
	backupWasDamaged    = kind(Warning, "backup_was_damaged", "no backup was verified since damage was found")
	destinationUnusable = kind(Warning, "destination_unusable", "a node cannot use the destination of backups")
	backupIncomplete    = kind(Warning, "backup_incomplete", "the newest backup lacks messages")
	ledgerUnshipped     = kind(Warning, "ledger_unshipped", "a restore might undo erasures, blocks or removed grants")
	backupFailing       = kind(Warning, "backup_failing", "backups fail or are late")
	restoreUnfinished   = kind(Warning, "restore_unfinished", "something was not set up again after a restore")
	noKit               = kind(Warning, "no_kit", "there is no recovery kit")
	kitOutdated         = kind(Warning, "kit_outdated", "the recovery kit is outdated")
	oldSecrets          = kind(Warning, "old_secrets", "backups keep secrets that should be gone")
	scraperIsOperator   = kind(Warning, "scraper_is_operator", "whoever reads the metrics may change the cluster")
	mailboxesInTrouble  = kind(Warning, "mailboxes_in_trouble", "mailboxes are in trouble")
	checkFailed         = kind(Warning, "check_failed", "the cluster did not answer a question")

	upgradeUnfinished   = kind(Note, "upgrade_unfinished", "an upgrade is not finished")
	temporaryEndsSoon   = kind(Note, "temporary_certificate_ends_soon", "a temporary certificate ends soon")
	authoritySuccession = kind(Note, "authority_succession", "a change of authorities is not finished")
	principalBlocked    = kind(Note, "principal_blocked", "somebody was blocked")
	noBackups           = kind(Note, "no_backups", "the nodes have the only copies")
	noSchedule          = kind(Note, "no_schedule", "backups are made only when somebody asks for one")
	notChecked          = kind(Note, "not_checked", "something could not be looked at")
)
