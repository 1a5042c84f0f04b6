package schema

const (
	groupLimits   = "Limits and retention"
	groupDelivery = "Delivery"
	groupFailures = "Failures"
	groupSecurity = "Security and formats"
)

// Groups are the headings under which settings are shown, in order.
var Groups = []string{groupDelivery, groupFailures, groupLimits, groupSecurity}

const deletesRetained = "Lowering it deletes retained messages."

// Settings are all mailbox settings, in the order of their numbers. To add one, append a row with the next number and
// the unreleased feature level, and run "make generate". In a released row, only the explanations may change.
var Settings = []Setting{
	{
		Number: 1, Const: "SettingLife", Name: "ttl", OldName: "life", Level: 3, Group: groupLimits,
		Kind: Duration, Min: minute, Max: MaxTTLMillis, Default: DefaultTTLMillis,
		Help: "How long a message is kept before it expires. Only the owner can set more than the default.",
	},
	{
		Number: 2, Const: "SettingLease", Name: "lease", Level: 3, Group: groupDelivery,
		Kind: Duration, Min: MinLeaseMillis, Max: MaxLeaseMillis, Default: DefaultLeaseMillis,
		Help: "The visibility timeout for receivers that do not set their own.",
	},
	{
		Number: 3, Const: "SettingFailures", Name: "failures", Level: 3, Group: groupFailures,
		Kind: Count, Min: 1, Max: MaxFailures, Default: DefaultFailures,
		Help: "The number of failures after which a message is dead-lettered.",
	},
	{
		Number: 4, Const: "SettingMaxMessages", Name: "max-messages", Level: 3, Group: groupLimits,
		Kind: Count, Min: 1, Max: MaxAmount,
		Help: "The maximum number of messages, in any state.",
	},
	{
		Number: 5, Const: "SettingMaxBytes", Name: "max-bytes", Level: 3, Group: groupLimits,
		Kind: Size, Min: 1, Max: MaxAmount,
		Help: "The maximum total size of the sealed messages.",
	},
	{
		Number: 6, Const: "SettingOverflow", Name: "overflow", Level: 3, Group: groupLimits,
		Kind: Choice, Values: []Value{
			{Word: "reject", Const: "OverflowReject", Doc: "a full mailbox refuses new messages"},
			{Word: "drop-oldest", Const: "OverflowDropOldest", Doc: "it deletes its oldest unleased messages"},
		},
		Help:    "What a full mailbox does when a message arrives.",
		Warning: "With drop-oldest, a full mailbox deletes messages unread.",
	},
	{
		Number: 7, Const: "SettingPause", Name: "pause", Level: 3, Group: groupDelivery,
		Kind: Choice, Values: []Value{
			{Word: "none"},
			{Word: "send", Const: "PauseSending", Doc: "the bit that pauses sending"},
			{Word: "receive", Const: "PauseReceiving", Doc: "the bit that pauses receiving"},
			{Word: "both"},
		},
		Help: "The operations that are paused.",
	},
	{
		Number: 8, Const: "SettingBackOff", Name: "backoff", Level: 3, Group: groupFailures,
		Kind: Duration, Min: MinBackoffMillis, Max: MaxRetryDelayMillis, Default: second,
		Help: "The retry delay after the first failure. It doubles with each further failure.",
	},
	{
		Number: 9, Const: "SettingBackOffMost", Name: "backoff-max", OldName: "backoff-most",
		Level: 3, Group: groupFailures,
		Kind: Duration, Min: MinBackoffMillis, Max: MaxRetryDelayMillis, Default: 5 * minute,
		Help: "The maximum retry delay.",
	},
	{
		Number: 10, Const: "SettingDedupWindow", Name: "dedup-window", Level: 3, Group: groupDelivery,
		Kind: Duration, Min: DefaultDedupMillis, Max: MaxDedupMillis, Default: DefaultDedupMillis,
		Help: "The minimum time for which an idempotency key is remembered.",
	},
	{
		Number: 11, Const: "SettingDeadKeep", Name: "dead-keep", Level: 3, Group: groupFailures,
		Kind: Duration, Min: minute, Max: DefaultTTLMillis, Default: DefaultTTLMillis,
		Help: "How long a dead letter is kept, counted from when it became one.",
	},
	{
		Number: 15, Const: "SettingKeys", Name: "keys", Level: 3, Group: groupSecurity, OwnerOnly: true,
		Kind: Choice, ClientDefault: 1, Values: []Value{
			{Word: "local", Const: "KeysUnset", Doc: "like KeysLocal, until the owner chooses", OutputOnly: true},
			{Word: "cluster", Const: "KeysCluster", Doc: "in the cluster, sealed to the owner's identity"},
			{Word: "local", Const: "KeysLocal", Doc: "only on the owner's hosts"},
		},
		Help: "Where the private keys are stored.",
		Details: "In the cluster, they are sealed to the owner's identity. Local keys are only on the owner's hosts. " +
			"Only a new mailbox can be set to local.",
	},
	{
		Number: 16, Const: "SettingTargetAge", Name: "target-age", Level: 3, Group: groupDelivery,
		Kind: Duration, Min: second, Max: MaxTTLMillis, Default: 10 * minute,
		Help: "How long a message can wait before monitoring reports the mailbox as unhealthy.",
	},
	{
		Number: 17, Const: "SettingOpens", Name: "opens", Level: 3, Group: groupSecurity, OwnerOnly: true,
		Kind: Flags, Values: []Value{
			{Word: "compressed", Const: "OpensCompressed", Doc: "the body was compressed before it was sealed"},
			{Word: "large", Const: "OpensLarge", Doc: "the body is stored in pieces"},
			{Word: "shared", Const: "OpensShared", Doc: "the body was sealed once for many mailboxes"},
			{Word: "receipts", Const: "OpensReceipts", Doc: "the cluster's own, unsealed receipts", Level: 4},
		},
		Help:    "The message formats that all receivers support and senders may use.",
		Details: "The cluster's own receipts are accepted only if receipts is listed by name.",
	},
	{
		Number: 18, Const: "SettingOrder", Name: "order", Level: 4, Group: groupDelivery,
		Kind: Choice, Values: []Value{
			{Word: "key", Const: "OrderByKey", Doc: "messages with the same ordering key are delivered in order"},
			{Word: "strict", Const: "OrderStrict", Doc: "the whole mailbox behaves like one ordering key"},
		},
		Help: "Which messages are handled in order, one at a time: those with the same ordering key, or all (strict).",
	},
	{
		Number: 19, Const: "SettingOnDead", Name: "on-dead", Level: 4, Group: groupFailures,
		Kind: Choice, Values: []Value{
			{Word: "hold", Const: "OnDeadHold", Doc: "the messages behind a dead letter wait"},
			{Word: "continue", Const: "OnDeadContinue", Doc: "they are delivered"},
		},
		Help:    "What the messages behind a dead letter with the same ordering key do.",
		Details: "With hold, they wait until it is requeued, discarded or expired.",
	},
	{
		Number: 20, Const: "SettingKeep", Name: "keep", Level: 4, Group: groupLimits,
		Kind: Duration, Min: minute, Max: MaxTTLMillis,
		Help:    "How long acknowledged messages are retained for replay. Only the owner can enable or lengthen it.",
		Details: "They never stay beyond their TTL. Whoever steals the owner's keys in that time can read them.",
		Warning: deletesRetained,
	},
	{
		Number: 21, Const: "SettingKeepMessages", Name: "keep-messages", Level: 4, Group: groupLimits,
		Kind: Count, Min: 1, Max: MaxAmount,
		Help:    "The maximum number of retained messages. Only the owner can raise it.",
		Details: "The oldest are deleted first.",
		Warning: deletesRetained,
	},
	{
		Number: 22, Const: "SettingKeepBytes", Name: "keep-bytes", Level: 4, Group: groupLimits,
		Kind: Size, Min: 1, Max: MaxAmount,
		Help:    "The maximum total size of the retained messages. Only the owner can raise it.",
		Warning: deletesRetained,
	},
	{
		Number: 23, Const: "SettingReceipts", Name: "receipts", Level: 4, Group: groupSecurity, OwnerOnly: true,
		Kind: Choice, Values: []Value{
			{Word: "unsigned", Const: "ReceiptsUnsigned", Doc: "only the cluster reports an acknowledgement"},
			{Word: "signed", Const: "ReceiptsSigned", Doc: "receivers sign a receipt if the sender asks for one"},
		},
		Help:    "Whether receivers sign the receipts that senders ask for.",
		Details: "A signed receipt proves to a third party that the owner got the message, and cannot be withdrawn.",
	},
	{
		Number: 24, Const: "SettingAudit", Name: "audit", Level: 4, Group: groupSecurity,
		Kind: Choice, Values: []Value{
			{Word: "none", Const: "AuditNone", Doc: "no access is recorded"},
			{Word: "access", Const: "AuditAccess", Doc: "the cluster records who sends and reads the messages"},
		},
		Help: "Whether the cluster records who sends and reads which messages. Only an operator can then turn it " +
			"off, or delete the mailbox.",
		Warning: "With none, nobody can tell later who has read the messages.",
	},
	{
		Number: 25, Const: "SettingKeysLast", Name: "keys-last", Level: 4, Group: groupSecurity, OwnerOnly: true,
		Kind: Choice, ClientDefault: 2, Values: []Value{
			{Word: "30d", Const: "KeysLastDefault", Doc: "senders can use a key record for 30 days"},
			{Word: "ttl", Const: "KeysLastTTL", Doc: "they can use it for as long as the mailbox's TTL"},
			{Word: "1y", Const: "KeysLastYear", Doc: "they can use it for 365 days, whatever the TTL", Level: 5},
		},
		Help: "How long senders can send while the owner is away.",
		Details: "With ttl, that is the mailbox's TTL, which must be above 30d. With ttl or 1y, all messages of " +
			"that time are sealed to one key, and a compromised node can offer a stolen key to new senders for " +
			"that long. The default is 30d for a mailbox with local keys.",
	},
	{
		Number: 26, Const: "SettingLeaseExpiry", Name: "lease-expiry", Level: 5, Group: groupFailures,
		Kind: Choice, Values: []Value{
			{Word: "crash", Const: "LeaseExpiryCrash", Doc: "a failure only for a message that was isolated"},
			{Word: "failure", Const: "LeaseExpiryFailure", Doc: "a failure of each message that was being handled"},
		},
		Help: "What an expired lease counts as. With crash, poison messages are isolated before they fail.",
	},
	{
		Number: 27, Const: "SettingMaxLeased", Name: "max-leased", Level: 7, Group: groupDelivery,
		Kind: Count, Min: 1, Max: MaxInFlight,
		Help: "The maximum number of messages that all receivers together have leased at a time.",
	},
	{
		Number: 28, Const: "SettingDeliveryRate", Name: "delivery-rate", Level: 7, Group: groupDelivery,
		Kind: Rate, Min: 1, Max: MaxDeliveriesPerHour,
		Help:    "The maximum rate of deliveries to all receivers together, including retries.",
		Details: "A backlog that takes longer than the TTL at this rate expires unread.",
	},
	{
		Number: 29, Const: "SettingRetryOrder", Name: "retry-order", Level: 7, Group: groupFailures,
		Kind: Choice, ClientDefault: 1, Values: []Value{
			{Word: "oldest", Const: "RetryOrderOldest", Doc: "a message that comes back goes before newer ones"},
			{Word: "turns", Const: "RetryOrderTurns", Doc: "messages that keep coming back take turns with the others"},
		},
		Help: "Whether messages that keep coming back go first, or take turns with the others.",
		Details: "With turns, they get one delivery in eleven while others are ready. With oldest, they can starve " +
			"the others.",
	},
}
