package bench

import (
	"context"
	"errors"
)

const (
	// withKeys ends the name of a workload whose messages have ordering keys.
	withKeys = "-keys"
	// customers is the number of those keys. Each message draws one at random, so a backlog of 65,536 has about four
	// messages for each key, far apart.
	customers = 16384
	// lowRate is the name of the workload that measures latency at a tenth of the usual rate.
	lowRate = "latency-200"
)

// VariantWorkloads returns the variants of [Workloads] that only comparisons run.
func VariantWorkloads() []Workload {
	return []Workload{
		{Name: "e2e" + withKeys, Receives: true, Run: needFeatures(endToEndWithKeys)},
		{
			Name: "drain" + withKeys, Fills: true, Receives: true, Unused: []string{"rate", "duration", "warmup"},
			Run: needFeatures(drainWithKeys),
		},
		{
			Name: lowRate, Rate: 200, Unused: []string{"rate"},
			Run: func(ctx context.Context, t Target, o Options) (*Report, error) { return sends(ctx, t, lowRate, o) },
		},
	}
}

func needFeatures(run func(context.Context, FeatureTarget, Options) (*Report, error),
) func(context.Context, Target, Options) (*Report, error) {
	return func(ctx context.Context, t Target, o Options) (*Report, error) {
		target, ok := t.(FeatureTarget)
		if !ok {
			return nil, errors.New("this broker does not support ordering keys")
		}
		return run(ctx, target, o)
	}
}

func endToEndWithKeys(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
	report, err := ordered(ctx, t, o, customers, 0)
	if err == nil {
		report.Workload = "e2e" + withKeys
	}
	return report, err
}

func drainWithKeys(ctx context.Context, t FeatureTarget, o Options) (*Report, error) {
	o.drainKeys = customers
	return drain(ctx, "drain"+withKeys, t, o, t.Receiver, nil)
}
