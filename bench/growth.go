package bench

import "context"

// growthFactor is how much larger than the usual size the second workload of each pair in Growth is.
const growthFactor = 10

// Growth returns pairs of workloads: one at the size in the options, and one that has ten times as much of one thing.
func Growth() (all []Feature) {
	type run = func(context.Context, FeatureTarget, Options) (*Report, error)
	pair := func(name string, do run, enlarge func(*Options)) {
		larger := func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
			enlarge(&o)
			return do(ctx, t, o)
		}
		usual := "usual-" + name
		all = append(all, Feature{Name: usual, Run: do}, Feature{Name: name, Base: usual, Run: larger})
	}
	backlog := func(o *Options) { o.Backlog *= growthFactor }
	pair("backlog", plain(Drain), backlog)
	pair("mailboxes", func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
		o.Mailboxes = o.BusyMailboxes
		return Patterns(ctx, t, o)
	}, func(o *Options) { o.BusyMailboxes *= growthFactor })
	pair("keys", func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
		return ordered(ctx, t, o, o.OrderKeys, 0)
	}, func(o *Options) { o.OrderKeys *= growthFactor })
	pair("kept", replay, backlog)
	pair("dead", func(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
		o.Backlog = max(o.Backlog/growthFactor, int64(o.Size*o.Senders)) // dead letters are rarer than other messages
		return drain(ctx, "dead", t, o, t.Requeuer, func(ctx context.Context, filled *load) error {
			return settleAll(ctx, t.Rejecter, filled)
		})
	}, backlog)
	return all
}
