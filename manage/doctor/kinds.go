package doctor

// Severity is the urgency of a finding.
type Severity string

// The severities, the most urgent first.
const (
	Problem Severity = "problem" // something is broken, or will break at the next restart
	Warning Severity = "warning" // everything works, but something needs attention
	Note    Severity = "note"
)

// Kind is a category of findings. Its ID never changes, because scripts depend on it.
type Kind struct {
	ID       string
	Severity Severity
	Summary  string
	rank     int
}

var kinds []Kind

// Kinds returns all kinds of findings that [Diagnose] can report.
func Kinds() []Kind { return kinds }

// kind registers a kind of finding for [Kinds], and returns it. Findings are sorted in the order of these calls.
func kind(severity Severity, id, summary string) Kind {
	k := Kind{id, severity, summary, len(kinds)}
	kinds = append(kinds, k)
	return k
}

// Findings are shown in this order: by severity, and causes before what follows from them.
var (
	clusterUnreachable  = kind(Problem, "cluster_unreachable", "this client cannot use any node")
	contextUnusable     = kind(Problem, "context_unusable", "the context file cannot be used")
	wouldNotStart       = kind(Problem, "would_not_start", "the node would fail to start")
	foreignFiles        = kind(Problem, "files_of_another_owner", "files belong to another user")
	addressMissing      = kind(Problem, "address_missing", "the host lacks one of the node's listen addresses")
	clusterSplit        = kind(Problem, "cluster_split", "nodes run as separate clusters")
	notAMember          = kind(Problem, "not_a_member", "the node is not a member of the cluster")
	certificateEnded    = kind(Problem, "certificate_ended", "a certificate has expired")
	certificateEarly    = kind(Problem, "certificate_not_valid_yet", "a certificate is not valid yet")
	clientEnded         = kind(Problem, "client_certificate_ended", "a client certificate has expired")
	authorityEnded      = kind(Problem, "authority_ended", "a CA certificate has expired")
	authorityNotTrusted = kind(Problem, "authority_not_trusted", "a node does not trust the CA of another node")
	diskStalled         = kind(Problem, "disk_stalled", "a disk is not responding")
	nodesOutdated       = kind(Problem, "nodes_outdated", "the cluster is too old for this version")
	noQuorum            = kind(Problem, "no_quorum", "the cluster has no quorum")
	timeAhead           = kind(Problem, "time_ahead", "the cluster's time is ahead of the nodes' clocks")
	majorityLost        = kind(Problem, "majority_lost", "a majority of the nodes have lost their data")
	noLeader            = kind(Problem, "no_leader", "a group has no reachable leader")
	notServed           = kind(Problem, "not_served", "the cluster does not serve this client")
	diskFull            = kind(Problem, "disk_full", "a disk is nearly full, so all sends are refused")
	mailboxesGrowing    = kind(Problem, "mailboxes_growing", "space is short, so growing mailboxes are refused")
	clusterClosed       = kind(Problem, "cluster_closed", "the restored cluster is closed to services")
	nodeStopped         = kind(Problem, "node_stopped", "the node on this host is not running")
	nodeDown            = kind(Problem, "node_down", "a node is not responding")
	nodeHidden          = kind(Problem, "node_hidden", "a node is running, but this client cannot use it")
	linkDown            = kind(Problem, "link_down", "a node cannot reach another running node")
	ledgerUnapplied     = kind(Problem, "ledger_unapplied", "a recovery may have undone erasures or blocks")
	backupDamaged       = kind(Problem, "backup_damaged", "the backups are damaged and not repaired yet")
	unitNotEnabled      = kind(Problem, "unit_not_enabled", "the node does not start at boot")
	caOnNode            = kind(Problem, "ca_on_node", "the private key of a CA is on a node's host")
	issuerOnNode        = kind(Problem, "issuer_on_node", "the private key of an issuer is on a node's host")
	anyProxy            = kind(Problem, "any_proxy", "anybody can forge a client address")
	webWouldNotStart    = kind(Problem, "web_would_not_start", "sealmq-web would fail to start")
	webSecretExposed    = kind(Problem, "web_secret_exposed", "other users can access a secret of sealmq-web")

	nodeSeeding         = kind(Warning, "node_seeding", "a node is receiving a snapshot transfer")
	nodeStarting        = kind(Warning, "node_starting", "a node is not ready")
	nodeBehind          = kind(Warning, "node_behind", "a node is lagging far behind")
	votersLost          = kind(Warning, "voters_lost", "groups have fewer copies than they had")
	noNodeToSpare       = kind(Warning, "no_node_to_spare", "stopping one more node would lose the quorum")
	settingsDiffer      = kind(Warning, "settings_differ", "nodes are configured differently")
	restartPending      = kind(Warning, "restart_pending", "a changed setting needs a restart of the node")
	versionsDiffer      = kind(Warning, "versions_differ", "nodes run different versions")
	zoneHoldsQuorum     = kind(Warning, "zone_holds_quorum", "losing one zone would lose the quorum")
	zoneMissing         = kind(Warning, "zone_missing", "only some nodes have a zone")
	leaderZoneUnused    = kind(Warning, "leader_zone_unused", "groups have no voter in the leader zone")
	evenNodes           = kind(Warning, "even_nodes", "the cluster has an even number of nodes")
	timeHeld            = kind(Warning, "time_held", "expiry, delays and backups are paused by a clock hold")
	clockWrong          = kind(Warning, "clock_wrong", "a clock is wrong")
	diskFilling         = kind(Warning, "disk_filling", "a disk will soon be full")
	reserveSpent        = kind(Warning, "reserve_spent", "a node has used up its disk space reserve")
	diskSlow            = kind(Warning, "disk_slow", "a disk is slow")
	journalLarge        = kind(Warning, "journal_large", "a journal is larger than expected")
	memoryHigh          = kind(Warning, "memory_high", "a node uses more memory than its settings allow")
	keyRotationStuck    = kind(Warning, "key_rotation_stuck", "a key rotation is not finished")
	certificateEndsSoon = kind(Warning, "certificate_ends_soon", "a certificate expires soon")
	wrongHost           = kind(Warning, "certificate_wrong_host", "a certificate is for another address")
	clientEndsSoon      = kind(Warning, "client_certificate_ends_soon", "a client certificate expires soon")
	authorityEndsSoon   = kind(Warning, "authority_ends_soon", "a CA certificate expires soon")
	unitGivesUp         = kind(Warning, "unit_gives_up", "the unit does not always restart the node")
	unitStartsEarly     = kind(Warning, "unit_starts_early", "the unit does not wait for the network")
	unitNeedsShare      = kind(Warning, "unit_needs_share", "the unit requires a path that the node does not need")
	newerBackup         = kind(Warning, NewerBackupID, "a backup may have messages that a recovery has lost")
	drillFailed         = kind(Warning, "drill_failed", "the newest restore drill has failed")
	backupWasDamaged    = kind(Warning, "backup_was_damaged", "no backup was verified since damage was found")
	destinationUnusable = kind(Warning, "destination_unusable", "a node cannot use the backup destination")
	backupIncomplete    = kind(Warning, "backup_incomplete", "the newest backup is missing messages")
	backupInexact       = kind(Warning, "backup_inexact", "the newest backup does not show one instant")
	ledgerUnshipped     = kind(Warning, "ledger_unshipped", "a restore might undo erasures, blocks or removed grants")
	backupFailing       = kind(Warning, "backup_failing", "backups are failing or overdue")
	restoreUnfinished   = kind(Warning, "restore_unfinished", "something must be set up again after a restore")
	noKit               = kind(Warning, "no_kit", "there is no recovery kit")
	kitOutdated         = kind(Warning, "kit_outdated", "the recovery kit is outdated")
	oldSecrets          = kind(Warning, "old_secrets", "backups contain secrets that are due for deletion")
	diskNotDestroyed    = kind(Warning, "disk_not_destroyed", "a removed node keeps erasures from completing")
	scraperIsOperator   = kind(Warning, "scraper_is_operator", "the metrics scraper has operator permissions")
	mailboxCheck        = kind(Warning, "mailbox_check", "mailboxes fail the checks of this client")
	mailboxesInTrouble  = kind(Warning, "mailboxes_in_trouble", "some mailboxes are unhealthy")
	rootKeyBesideData   = kind(Warning, "root_key_beside_data", "a copy of one disk has both the data and its key")
	runsAsRoot          = kind(Warning, "runs_as_root", "a node runs as root")
	unconfined          = kind(Warning, "unconfined", "a node runs without a sandbox")
	classicalClients    = kind(Warning, "classical_key_exchange", "clients may connect without post-quantum TLS")
	buildOld            = kind(Warning, "build_old", "a node runs an old build")
	dataKeysOld         = kind(Warning, "data_keys_old", "a node's data keys are old")
	grantWide           = kind(Warning, "grant_wide", "a grant gives far-reaching permissions")
	namesUnsigned       = kind(Warning, "names_unsigned", "the organisation has not signed some names or owners")
	titlesOverlap       = kind(Note, "titles_overlap", "several services may own the same mailboxes")
	successorUnsigned   = kind(Warning, "successor_unsigned", "the organisation has not signed the key of a rekey")
	formerOrgKey        = kind(Warning, "org_key_replaced", "services believe a replaced key of the organisation")
	statementsEnding    = kind(Warning, "signed_names_end_soon", "signed names or titles expire soon")
	backupUnverified    = kind(Warning, "backup_unverified", "no recent backup has been verified")
	jobIsOperator       = kind(Warning, "verify_job_is_operator", "the verify job has the rights of an operator")
	operatorUnattended  = kind(Note, "operator_unattended", "a program has the rights of an operator")
	accountUnused       = kind(Warning, "account_unused", "an account has not been used for a long time")
	webFileUnusable     = kind(Warning, "web_file_unusable", "sealmq-web cannot use one of its files")
	firewallDetects     = kind(Warning, "firewall_detects_only", "the firewall of sealmq-web only logs attacks")
	firewallSkips       = kind(Warning, "firewall_skips_rules", "rules of the firewall of sealmq-web are switched off")
	providerUnconfirmed = kind(Warning, "provider_unconfirmed", "a provider need not prove a recent sign-in")
	providerOneFactor   = kind(Note, "provider_one_factor", "a provider need not prove a second factor")
	securityUnchecked   = kind(Warning, "security_not_checked", "a part of the security audit was not possible")
	checkFailed         = kind(Warning, "check_failed", "a query to the cluster failed")

	upgradeUnfinished   = kind(Note, "upgrade_unfinished", "an upgrade is not finished")
	temporaryEndsSoon   = kind(Note, "temporary_certificate_ends_soon", "a temporary certificate expires soon")
	authoritySuccession = kind(Note, "authority_succession", "a CA rotation is not finished")
	principalBlocked    = kind(Note, "principal_blocked", "a principal was blocked recently")
	noBackups           = kind(Note, "no_backups", "the cluster has no backups")
	noSchedule          = kind(Note, "no_schedule", "backups are only created manually")
	listenerOpen        = kind(Note, "listener_open", "a listener has no allow-list")
	noAddressRule       = kind(Note, "no_address_rule", "certificates work from any address")
	grantUnused         = kind(Note, "grant_unused", "a grant is for a service that has no known certificate")
	nameUnknown         = kind(Note, "name_unknown", "a title or a quota is for a name that no known service has")
	ownersOverlap       = kind(Note, "owners_overlap", "grants let several services create the same mailboxes")
	signingKeysInFiles  = kind(Note, "signing_keys_in_files", "keys that can speak for every service are files")
	signingKeysExternal = kind(Note, "signing_keys_external", "keys are in an HSM or KMS")
	namesInLog          = kind(Note, "names_in_log", "a node's log has the names of mailboxes and services")
	notChecked          = kind(Note, "not_checked", "a check was skipped")
)
