// Package metadata names the kinds of metadata that a cluster holds about a principal, and says what happens to each
// when the principal's metadata is erased. Nodes and the command line share it. docs/reference/audit.md lists the
// kinds for users.
package metadata

// The names of the kinds, as they appear in the protocol and in JSON.
const (
	Mailboxes     = "mailboxes"
	Grants        = "grants"
	Account       = "account"
	Issuer        = "issuer"
	AddressRule   = "address_rule"
	Quota         = "quota"
	Certificates  = "certificates"
	Statements    = "statements"
	Block         = "block"
	Changes       = "changes"
	Sessions      = "sessions"
	MessageIDs    = "message_ids"
	Leases        = "leases"
	AccessRecords = "access_records"
	AuditEvents   = "audit_events"
	Allowance     = "audit_allowance"
	Ledger        = "ledger"
	Other         = "other"

	PastStatements   = "past_statements"
	Withdrawals      = "withdrawals"
	RevokedKeys      = "revoked_keys"
	DeletedMailboxes = "deleted_mailboxes"
	PatternGrants    = "pattern_grants" // The command line finds these, among the grants that its user may list.
)

// Kind describes a kind of metadata.
type Kind struct {
	Name, What string
	// Stays says why an erasure does not remove the kind, and Until says when it goes. Both are empty if it is removed.
	Stays, Until string
}

// Kinds lists all kinds, in the order in which commands show them.
var Kinds = []Kind{
	{Name: Mailboxes, What: "mailboxes that it owns, with their settings, keys and messages"},
	{Name: Grants, What: "its permissions, and those of others on its mailboxes"},
	{Name: Account, What: "its role, credentials and recent sign-ins"},
	{Name: Issuer, What: "the URL at which it signs people in"},
	{Name: AddressRule, What: "the addresses from which it may connect"},
	{Name: Quota, What: "its storage quota"},
	{Name: Certificates, What: "its certificates, for warnings and renewals"},
	{Name: Statements, What: "its signed name and its titles"},
	{PastStatements, "its signed name and its titles from before an erasure",
		"the recipients need them to verify its messages and receipts",
		"no such message can be stored any more: 7 to 416 days after the erasure"},
	{Withdrawals, "hashes of its withdrawn titles", "the titles could be uploaded again", "the cluster is gone"},
	{DeletedMailboxes, "mailboxes that it has recently deleted, which sealmq backup export can still recover",
		"a deleted mailbox cannot be erased", "7 days after each deletion, if you create a backup daily"},
	{Block, "the revocation of its certificates", "its certificates would work again",
		"you run sealmq unblock, after its last certificate has expired"},
	{RevokedKeys, "its revoked public keys", "a thief could use them again", "the cluster is gone"},
	{PatternGrants, "grants of others that have the name in a pattern, or in that of a mailbox that it does not own",
		"they can also apply to the mailboxes of others", "you remove them with sealmq grant rm"},
	{Changes, "grants, blocks, rules and accounts of others that it has made", "others depend on them",
		"they are removed"},
	{Sessions, "its origin on messages that it has sent", "the recipients need it to open and verify those messages",
		"about a day after the session has ended and its last message is deleted"},
	{MessageIDs, "ids of its recent messages", "a retry must not be stored twice",
		"some time after the mailbox's dedup-window has passed"},
	{Leases, "leases that it holds", "the messages are in flight", "the block returns them, or the lease expires"},
	{AccessRecords, "its sends and reads in audited mailboxes", "they are evidence, in a hash chain",
		"90 days after each record"},
	{AuditEvents, "events of the audit log by it or about it", "they are evidence, in a hash chain",
		"400 days after each event"},
	{Allowance, "the count of its recent audit events", "it limits the rate of events",
		"the allowance has refilled, by one event each minute"},
	{Ledger, "entries of the ledger by it or about it", "a restore must not undo them", "the cluster is gone"},
	{Other, "other rows about messages that have its hash", "they belong to messages of others",
		"those messages are acknowledged or expire"},
}
