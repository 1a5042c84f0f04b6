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
	messagingLane lane = iota // its operations overlap
	operatorLane              // its operations run one at a time
)

func withLarge(c Config) bool { return c.Large }

// operations is everything that the workload does.
var operations = []operation{
	{name: "send", weight: 22, run: sendOne},
	{name: "send asynchronously", weight: 6, run: sendStream},
	{name: "add to the backlog", weight: 6, run: addToBacklog},
	{name: "repeat a key", weight: 6, run: repeatKey},
	{name: "fan out", weight: 6, run: fanOut},
	{name: "resume an upload", weight: 4, when: withLarge, run: resumeUpload},
	{name: "schedule and cancel", weight: 2, run: scheduleAndCancel},
	{name: "exceed the rate limit", weight: 1, run: exceedRate},
	{name: "request", weight: 2, run: request},
	{name: "receive", weight: 28, run: receiveSome},
	{name: "receive with a pattern", weight: 3, run: receiveWithPattern},
	{name: "clear dead letters", weight: 7, run: clearDeadLetters},
	{name: "postpone until the TTL", weight: 1, run: postponeUntilExpiry},
	{name: "requeue before dead-keep", weight: 1, run: requeueBeforeDeadKeep},
	{name: "poison a worker", weight: 1, run: poisonWorker},
	{name: "use a temporary mailbox", weight: 2, run: useTemporaryMailbox},
	{name: "restart a service", weight: 1, run: restartService},
}
