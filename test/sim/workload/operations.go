package workload

// An operation is something that applications or operators do.
type operation struct {
	name   string
	weight int // how often it runs, compared with the other operations of its lane
	lane   lane
	when   func(Config) bool // nil if it is part of every mix
	run    func(*turn)
}

// A lane is a sequence of operations with its own pace.
type lane int

const (
	messagingLane  lane = iota // its operations overlap
	operatorLane               // its operations run one at a time
	membershipLane             // its operations run one at a time, beside those of the operator
)

func withLarge(c Config) bool { return c.Large }

func withRestore(c Config) bool { return c.Restore }

// operations is everything that the workload does.
var operations = []operation{
	{name: "send", weight: 18, run: sendOne},
	{name: "send asynchronously", weight: 6, run: sendStream},
	{name: "add to the backlog", weight: 6, run: addToBacklog},
	{name: "repeat a key", weight: 6, run: repeatKey},
	{name: "fan out", weight: 6, run: fanOut},
	{name: "publish", weight: 1, run: publish},
	{name: "send in order", weight: 6, run: sendInOrder},
	{name: "work in order", weight: 2, run: workInOrder},
	{name: "send by priority", weight: 1, run: sendByPriority},
	{name: "overflow a mailbox", weight: 3, run: overflow},
	{name: "resume an upload", weight: 4, when: withLarge, run: resumeUpload},
	{name: "schedule and cancel", weight: 2, run: scheduleAndCancel},
	{name: "exceed the rate limit", weight: 3, run: exceedRate},
	{name: "receive under limits", weight: 2, run: receiveUnderLimits},
	{name: "retry now", weight: 2, run: retryNow},
	{name: "request", weight: 2, run: request},
	{name: "receive", weight: 28, run: receiveSome},
	{name: "receive with a pattern", weight: 3, run: receiveWithPattern},
	{name: "peek", weight: 4, run: peek},
	{name: "purge", weight: 1, run: purgeStanding},
	{name: "inspect and purge", weight: 2, run: inspectAndPurge},
	{name: "fall behind the retention", weight: 1, run: fallBehind},
	{name: "collect receipts", weight: 3, run: collectReceipts},
	{name: "clear dead letters", weight: 7, run: clearDeadLetters},
	{name: "postpone until the TTL", weight: 2, run: postponeUntilExpiry},
	{name: "requeue before dead-keep", weight: 1, run: requeueBeforeDeadKeep},
	{name: "poison a worker", weight: 2, run: poisonWorker},
	{name: "use a temporary mailbox", weight: 2, run: useTemporaryMailbox},
	{name: "restart a service", weight: 2, run: restartService},

	{name: "back up", weight: 2, lane: operatorLane, run: func(t *turn) { t.backUp() }},
	{name: "prune", weight: 1, lane: operatorLane, run: (*turn).prune},
	{name: "drill", weight: 1, lane: operatorLane, run: (*turn).drill},
	{name: "restore", weight: 3, lane: operatorLane, when: withRestore, run: (*turn).restore},
	{name: "rotate the data keys", weight: 1, lane: operatorLane, run: (*turn).rotateDataKeys},
	{name: "rotate the root key", weight: 1, lane: operatorLane, run: (*turn).rotateRootKey},
	{name: "renew by name", weight: 1, lane: operatorLane, run: (*turn).renewByName},
	{name: "replace the CAs", weight: 3, lane: operatorLane, run: (*turn).replaceCAs},
	{name: "rekey an owner", weight: 2, lane: operatorLane, run: (*turn).rekeyOwner},
	{name: "rekey a sender", weight: 1, lane: operatorLane, run: (*turn).rekeySender},
	{name: "change labels", weight: 1, lane: operatorLane, run: (*turn).changeLabels},
	{name: "erase", weight: 1, lane: operatorLane, run: (*turn).erase},
	{name: "export during traffic", weight: 1, lane: operatorLane, run: (*turn).exportStanding},
	{name: "reimport", weight: 1, lane: operatorLane, run: (*turn).reimport},
	{name: "import in stages", weight: 1, lane: operatorLane, run: (*turn).importInStages},
	{name: "recover a mailbox", weight: 1, lane: operatorLane, run: (*turn).recoverMailbox},
	{name: "change access", weight: 2, lane: operatorLane, run: (*turn).changeAccess},
	{name: "change quotas and accounts", weight: 1, lane: operatorLane, run: (*turn).changeTenancy},
	{name: "verify the audit log", weight: 2, lane: operatorLane, run: (*turn).verifyAudit},
	{name: "look at background work", weight: 2, lane: operatorLane, run: func(t *turn) { t.pollEffects() }},

	{name: "add a node", weight: 3, lane: membershipLane, run: steadily((*turn).grow)},
	{name: "remove a node", weight: 2, lane: membershipLane, run: steadily((*turn).shrink)},
	{name: "replace a node", weight: 2, lane: membershipLane, run: steadily((*turn).replaceNode)},
	{name: "cancel a removal", weight: 1, lane: membershipLane, run: steadily((*turn).removeAndCancel)},
	{name: "move a node", weight: 1, lane: membershipLane, run: steadily((*turn).moveNode)},
	{name: "change the copies", weight: 2, lane: membershipLane, run: steadily((*turn).changeCopies)},
	{name: "force out a dead node", weight: 1, lane: membershipLane, run: (*turn).forceOut},
	{name: "await a repair", weight: 1, lane: membershipLane, run: (*turn).awaitRepair},

	// These need days or months to pass, so only [Workload.Perform] runs them.
	{name: "renew what is due", lane: operatorLane, run: (*turn).renewDue},
	{name: "prune a former signer", lane: operatorLane, run: (*turn).pruneFormer},
	{name: "close erasures", lane: operatorLane, run: (*turn).closeErasures},
	{name: "check the key epochs", lane: operatorLane, run: (*turn).checkEpochs},
	{name: "fill the backlog", lane: operatorLane, run: (*turn).fillBacklog},
	{name: "read the backlog", lane: operatorLane, run: (*turn).readBacklog},
	{name: "delete leftover mailboxes", lane: operatorLane, run: (*turn).removeLeftovers},
	{name: "prepare a hop", lane: operatorLane, run: (*turn).prepareHop},
	{name: "check the clock hold", lane: operatorLane, run: (*turn).checkHold},
	{name: "confirm the clock hold", lane: operatorLane, run: (*turn).confirmHold},
	{name: "outwait the clock hold", lane: operatorLane, run: (*turn).outwaitHold},
}
