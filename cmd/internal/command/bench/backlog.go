package bench

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const backlogHelp = `Fills one mailbox, and measures how fast one worker drains it to the end. Each round runs
these workloads with each number of --messages, each on new nodes. Every other round runs
them in reverse order. --runs sets the number of rounds.

  plain           messages without options
  keys            four adjacent messages for each ordering key, with idempotency keys
  priorities      three priorities in turn
  delays          delays of 100 to 500 ms, which are all due when the worker starts
  dead            dead letters, which are all requeued when the worker starts
  scattered-keys  like keys, but the keys take turns, so that a key's messages are far apart
  random-keys     like keys, but each message gets one of them at random

The benchmark fails if a message is lost, changed or repeated. Except with delays, it also
fails if a message is out of order. Each figure is the median of the rounds:

  MSG/S        messages drained per second, with the range of the rounds
  OF PLAIN     that rate, divided by the rate of plain in the same round
  OF SMALLEST  that rate, divided by the rate with the fewest --messages in the same round
  NODES US     CPU time of all nodes per drained message, in microseconds
  CLIENT US    the same for the worker
  PEAK RSS     most resident memory of a node, from the first send to the last ack
  FILL/S       messages sent per second, with one batch in flight to keep their order
  REQUEUE/S    dead letters listed and requeued per second
  OTHERS' CPU  share of the machine that other processes took; if it is high, repeat the run

--profile writes the profiles of each drain to a directory such as DIR/keys-500000.

`

// maxBacklogMessages bounds the memory that the check for repeated messages needs.
const maxBacklogMessages = 100_000_000

func newBacklog(a *cli.App) *cobra.Command {
	b := &benchRun{App: a, workload: bench.Workload{Name: "backlog", Own: true, Receives: true}}
	var only []string
	var sizes []int
	unused := []string{"senders", "inflight", "mailboxes", "keyed", "rate", "duration", "warmup"}
	c := &cobra.Command{
		Use: "backlog", Short: "Drain backlogs with ordering keys, priorities and delays", Args: cobra.NoArgs,
		Long: backlogHelp + ownHelp + MoreHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := rejectUnused(cmd, unused); err != nil {
				return err
			}
			if err := aboveZero(cmd, "concurrency"); err != nil {
				return err
			}
			cells, err := selectBacklogs(only, sizes)
			if err != nil {
				return err
			}
			return b.runBacklogs(cmd.Context(), cells)
		},
	}
	b.flags(c)
	f := c.Flags()
	f.StringSliceVar(&only, "only", nil, "run only the workloads with these `NAMES`")
	f.IntSliceVar(&sizes, "messages", []int{50_000, 500_000}, "`NUMBERS` of messages in a backlog")
	f.IntVar(&b.o.Concurrency, "concurrency", 32, "number of handlers of the worker")
	f.Lookup("runs").Usage = "number of rounds"
	for _, name := range unused {
		f.Lookup(name).Hidden = true
	}
	return c
}

// backlogCell is one workload at one size.
type backlogCell struct {
	bench.Backlog
	messages int
	rounds   []bench.Run
}

// selectBacklogs returns the cells of the named workloads, or of all if there are no names. Smaller ones come first.
func selectBacklogs(names []string, sizes []int) (cells []*backlogCell, err error) {
	if len(sizes) == 0 || slices.Min(sizes) < 1 || slices.Max(sizes) > maxBacklogMessages {
		return nil, fail.Usage("--messages must be numbers from 1 to %d", maxBacklogMessages)
	}
	all := bench.Backlogs()
	for _, name := range names {
		if !slices.ContainsFunc(all, func(b bench.Backlog) bool { return b.Name == name }) {
			return nil, unknownWorkload("backlog", name)
		}
	}
	for _, messages := range slices.Compact(slices.Sorted(slices.Values(sizes))) {
		for _, backlog := range all {
			if len(names) == 0 || slices.Contains(names, backlog.Name) {
				cells = append(cells, &backlogCell{Backlog: backlog, messages: messages})
			}
		}
	}
	return cells, nil
}

func (b *benchRun) runBacklogs(ctx context.Context, cells []*backlogCell) error {
	return b.prepared(ctx, func(ctx context.Context, disk string, limits bench.Limits) (api.Document, error) {
		d := clidoc.BenchBacklog{Kind: "BenchBacklog", Size: b.o.Size, Concurrency: b.o.Concurrency, Nodes: b.nodes,
			Rounds: b.o.Runs}
		order := slices.Clone(cells)
		for round := range d.Rounds {
			for _, cell := range order {
				b.Out.Step("round %d of %d: %s, %d messages", round+1, d.Rounds, cell.Name, cell.messages)
				r, err := cell.measure(ctx, *b, filepath.Join(disk, fmt.Sprint(round)))
				if err != nil {
					return nil, fmt.Errorf("%s, %d messages: %w", cell.Name, cell.messages, err)
				}
				cell.rounds = append(cell.rounds, r.Runs[0])
				d.Version, d.Machine = r.Version, r.Machine
			}
			slices.Reverse(order)
		}
		d.Machine.Limits = limits
		for _, cell := range cells {
			d.Backlogs = append(d.Backlogs, cell.summarize(cells))
		}
		return d, nil
	})
}

// measure runs the cell once, on new nodes.
func (c *backlogCell) measure(ctx context.Context, b benchRun, disk string) (_ *bench.Report, err error) {
	name := fmt.Sprintf("%s-%d", c.Name, c.messages)
	if b.profiles != "" {
		if b.profiles, err = profileDir(filepath.Join(b.profiles, name)); err != nil {
			return nil, err
		}
	}
	b.workload.Run = func(ctx context.Context, t bench.Target, o bench.Options) (*bench.Report, error) {
		return c.Run(ctx, t.(*bench.SealMQ), o, c.messages)
	}
	return b.measure(ctx, disk+"-"+name)
}

// summarize returns the figures of the cell, with its ratios to the others.
func (c *backlogCell) summarize(all []*backlogCell) clidoc.BacklogRate {
	of := func(figure func(round int) float64) (s clidoc.Spread) {
		values := make([]float64, len(c.rounds))
		for i := range values {
			values[i] = figure(i)
		}
		s.Median, s.Min, s.Max = bench.Spread(values)
		return s
	}
	ratioTo := func(name string, messages int) clidoc.Spread {
		for _, base := range all {
			if base != c && base.Name == name && base.messages == messages {
				return of(func(i int) float64 { return c.rounds[i].PerSec / base.rounds[i].PerSec })
			}
		}
		return clidoc.Spread{}
	}
	return clidoc.BacklogRate{
		Workload: c.Name, Messages: c.messages,
		PerSec:              of(func(i int) float64 { return c.rounds[i].PerSec }),
		OfPlain:             ratioTo(bench.Backlogs()[0].Name, c.messages),
		OfSmallest:          ratioTo(c.Name, all[0].messages),
		NodesCPUPerMillion:  of(func(i int) float64 { return c.rounds[i].NodesCPUPerMillion }),
		ClientCPUPerMillion: of(func(i int) float64 { return c.rounds[i].ClientCPUPerMillion }),
		PeakRSSBytes:        of(func(i int) float64 { return float64(c.rounds[i].Backlog.PeakRSSBytes) }),
		FillPerSec:          of(func(i int) float64 { return c.rounds[i].Backlog.FillPerSec }),
		RequeuePerSec:       of(func(i int) float64 { return c.rounds[i].Backlog.RequeuePerSec }),
		OthersCPUShare:      of(func(i int) float64 { return c.rounds[i].OthersCPUShare }),
	}
}
