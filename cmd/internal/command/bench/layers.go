package bench

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const layersHelp = `Measures the cost of each layer of protection. The benchmark runs durable sends with all
layers, and then with one layer changed at a time. --runs sets the number of rounds, and
each measurement uses new nodes.

fsync and replication are measured by disabling them. Sealing, TLS and encryption at rest
cannot be disabled, so they are applied twice instead. The cost is a percentage of the
time per message at full load. A cost below the noise level can be zero or negative.

`

func newLayers(a *cli.App) *cobra.Command {
	b := &benchRun{App: a, workload: bench.Workload{Name: "layers", Run: bench.Send, Own: true}}
	c := &cobra.Command{
		Use: "layers", Short: "Measure what each layer of protection costs", Args: cobra.NoArgs,
		Long: layersHelp + ownHelp + MoreHelp,
		RunE: func(cmd *cobra.Command, _ []string) error { return b.runLayers(cmd.Context()) },
	}
	b.flags(c)
	return c
}

// layer is one change to a cluster.
type layer struct {
	Name string // its name in the document; "none" if nothing is changed
	How  string
	node string // value of --layers for the nodes
	seal bool   // the client seals twice
	one  bool   // the cluster has only one node
}

const (
	layerAgain = "done twice"
	layerOut   = "left out"
)

var layers = []layer{
	{Name: "none", How: "as it is"},
	{Name: "sealing", How: layerAgain, seal: true},
	{Name: layerTLS, How: layerAgain, node: layerTLS},
	{Name: layerAtRest, How: layerAgain, node: layerAtRest},
	{Name: layerFsync, How: layerOut, node: layerFsync},
	{Name: "replication", How: layerOut, one: true},
}

func (b *benchRun) runLayers(ctx context.Context) error {
	return b.prepared(ctx, func(ctx context.Context, disk string, limits bench.Limits) (api.Document, error) {
		rounds, nodes := b.o.Runs, b.nodes
		b.o.Runs = 1
		reports := make([][]*bench.Report, len(layers))
		for round := range rounds {
			for i := range layers {
				b.layer, b.nodes = &layers[i], nodes
				if b.layer.one {
					b.nodes = 1
				}
				b.Out.Step("round %d of %d: %s %s", round+1, rounds, b.layer.Name, b.layer.How)
				r, err := b.measure(ctx, filepath.Join(disk, fmt.Sprintf("%d-%d", round, i)))
				if err != nil {
					return nil, err
				}
				reports[i] = append(reports[i], r)
			}
		}
		d := clidoc.BenchLayers{Kind: "BenchLayers", Version: api.BuildVersion().Version,
			Settings: reports[0][0].Settings,
			Machine:  reports[0][0].Machine}
		d.Settings.Nodes, d.Settings.Runs, d.Machine.Limits = nodes, rounds, limits
		for i, l := range layers {
			cost, err := newLayerCost(l, reports[0], reports[i])
			if err != nil {
				return nil, err
			}
			d.Layers = append(d.Layers, cost)
		}
		return d, nil
	})
}

var errEmptyRun = &fail.Error{Exit: fail.ExitFailure, Code: "failure", Hint: "set a longer --duration",
	Message: "a run ended before any message was acknowledged"}

// newLayerCost compares the rounds in which one layer was changed with those in which none was.
func newLayerCost(l layer, all, changed []*bench.Report) (clidoc.LayerCost, error) {
	c := clidoc.LayerCost{Layer: l.Name, How: l.How}
	var rates, cpu, costs []float64
	for i, r := range changed {
		if all[i].PerSecMedian == 0 || r.PerSecMedian == 0 {
			return c, errEmptyRun
		}
		ratio := all[i].PerSecMedian / r.PerSecMedian // time of a message: with the change, divided by that without
		cost := 1 - ratio
		if l.How == layerAgain {
			cost = -cost
		}
		rates, cpu, costs = append(rates, r.PerSecMedian), append(cpu, r.Runs[0].CPUPerMillion), append(costs, cost)
	}
	c.PerSecMedian, c.PerSecMin, c.PerSecMax = bench.Spread(rates)
	c.CPUPerMillion, _, _ = bench.Spread(cpu)
	c.Cost, c.CostMin, c.CostMax = bench.Spread(costs)
	return c, nil
}
