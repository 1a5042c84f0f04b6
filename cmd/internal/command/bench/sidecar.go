package bench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

const sidecarHelp = `Compares the sidecar with the Go client. Messages are sent through one sidecar process, and
are received and acknowledged through another. Each round runs the following workloads one
after the other, each on new nodes and sidecars. --runs sets the number of rounds.

  e2e           the workload "bench e2e", with the Go client
  http          the same through the HTTP API, with ten messages in each request
  sqs           the same through the SQS API, with ten messages in each request
  fifo          one receiver drains a FIFO queue with one group, and asks for ten messages
                at a time; the backlog has 500 messages for each second of --duration
  fifo-batches  the same with sidecar --sqs-group-batches
  e2e-latency   e2e with --rate single messages per second
  http-latency  the same through the HTTP API; both sidecars add to the latency
  sqs-latency   the same through the SQS API

The workload "memory" runs once, after the rounds. It reports the peak resident memory of
a sidecar while it receives one message from each of --mailboxes mailboxes, twice in a row,
and while --polls long polls wait and then get a message each, three times in a row.
It then uploads and downloads a body of an eighth of --large, and one of --large.

A receive does not wait for ten messages, so the result shows the mean number of messages
in a request. A workload fails if a message is lost or its body has changed.

The load generator shares the CPUs with the sidecars and the nodes, so its cost lowers the
rates. The result shows the CPU time per message of each, in microseconds. In e2e, the
generator's time includes the Go client. In http and sqs, it is that of an HTTP client,
base64 and SigV4. The generator parses no JSON and checks no MD5, so an SDK costs more.

`

// memoryWorkload is the name of the workload that measures memory.
const memoryWorkload = "memory"

// The limits of --size: a stamp must fit into the text of an SQS message, and ten messages into one SQS request.
const (
	sidecarMinSize = 64
	sidecarMaxSize = 100 << 10
)

// sidecarRun is one run of "bench sidecar".
type sidecarRun struct {
	benchRun
	only      []string
	large     string
	socketDir string // for profiling the sidecars
}

func newSidecar(a *cli.App) *cobra.Command {
	b := &sidecarRun{benchRun: benchRun{App: a, workload: bench.Workload{Name: "sidecar", Own: true, Receives: true}}}
	b.workload.Rate, b.o.Rate = 200, 200
	c := &cobra.Command{
		Use: "sidecar", Short: "Compare the HTTP and SQS APIs with the Go client", Args: cobra.NoArgs,
		Long: sidecarHelp + ownHelp + MoreHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := aboveZero(cmd, "receivers", "polls"); err != nil {
				return err
			}
			if err := b.checkFlags(); err != nil {
				return err
			}
			return b.prepared(cmd.Context(), b.measureAll)
		},
	}
	b.flags(c)
	f := c.Flags()
	f.Lookup("keyed").Hidden = true
	f.Lookup("rate").Usage = "total messages per second in the latency workloads"
	f.Lookup("senders").Usage = "number of senders"
	f.StringSliceVar(&b.only, "only", nil,
		"run only the workloads with these `NAMES`, and those they are compared with")
	f.IntVar(&b.o.Receivers, "receivers", 16, "concurrent receives from each mailbox in http and sqs")
	f.IntVar(&b.o.Polls, "polls", 1000, "number of long polls in memory")
	f.StringVar(&b.large, "large", "1GiB", "`SIZE` of the large body in memory")
	return c
}

func (b *sidecarRun) checkFlags() (err error) {
	if b.o.LargeBody, err = parse.Size(b.large); err != nil {
		return fail.Usage("--large: %v", err)
	}
	switch {
	case b.o.Keyed:
		return fail.Usage("--keyed does not apply to bench sidecar")
	case b.o.Size < sidecarMinSize || b.o.Size > sidecarMaxSize:
		return fail.Usage("--size must be from %d to %d", sidecarMinSize, sidecarMaxSize)
	}
	all := bench.SidecarWorkloads()
	for _, name := range b.only {
		if i := slices.IndexFunc(all, func(w bench.SidecarWorkload) bool { return w.Name == name }); i >= 0 {
			b.only = append(b.only, all[i].Base)
		} else if name != memoryWorkload {
			return fail.Usage("--only: there is no workload %q; sealmq bench sidecar --help lists them", name)
		}
	}
	return nil
}

func (b *sidecarRun) selected(name string) bool {
	return len(b.only) == 0 || slices.Contains(b.only, name)
}

func (b *sidecarRun) measureAll(ctx context.Context, disk string, limits bench.Limits) (api.Document, error) {
	if b.profiles != "" {
		dir, err := memoryDir()
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(dir)
		b.socketDir = dir
	}
	d := clidoc.BenchSidecar{Kind: "BenchSidecar", Batch: bench.SidecarBatch, Receivers: b.o.Receivers}
	rounds, rate := b.o.Runs, b.o.Rate
	b.o.Runs = 1
	measure := func(name string, round int) (*bench.Report, error) {
		r, err := b.measure(ctx, filepath.Join(disk, fmt.Sprintf("%d-%s", round, name)))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if d.Version == "" {
			d.Version, d.Settings, d.Machine = r.Version, r.Settings, r.Machine
		}
		d.Settings.Placement = r.Settings.Placement // the last workload has sidecars, if any has
		return r, nil
	}
	workloads := slices.DeleteFunc(bench.SidecarWorkloads(), func(w bench.SidecarWorkload) bool {
		return !b.selected(w.Name)
	})
	reports := map[string][]*bench.Report{}
	for round := range rounds {
		for _, w := range workloads {
			if b.o.Rate, b.workload.Run, b.sockets = 0, bench.EndToEnd, nil; w.Latency {
				b.o.Rate = rate
			}
			if w.UsesSidecars() {
				b.useSidecars(w.Run, w.Flags...)
			}
			b.Out.Step("round %d of %d: %s", round+1, rounds, w.Name)
			r, err := measure(w.Name, round)
			if err != nil {
				return nil, err
			}
			if r.PerSecMedian == 0 {
				return nil, errEmptyRun
			}
			reports[w.Name] = append(reports[w.Name], r)
		}
	}
	if b.selected(memoryWorkload) {
		b.useSidecars(func(ctx context.Context, s *bench.Sidecars, o bench.Options) (r *bench.Report, err error) {
			r, d.Memory, err = s.Memory(ctx, o)
			return r, err
		})
		if _, err := measure(memoryWorkload, 0); err != nil {
			return nil, err
		}
	}
	d.Settings.Runs, d.Settings.Rate, d.Machine.Limits = rounds, rate, limits
	for _, w := range workloads {
		if w.Latency {
			d.Latencies = append(d.Latencies, newSidecarLatency(w, reports[w.Name], reports[w.Base]))
		} else {
			d.Rates = append(d.Rates, newSidecarRate(w, reports[w.Name], reports[w.Base]))
		}
	}
	return d, nil
}

// overRounds returns the median, minimum and maximum of a figure of each round.
func overRounds(rounds []*bench.Report, figure func(round int, r *bench.Run) float64) (median, least, most float64) {
	values := make([]float64, len(rounds))
	for i, r := range rounds {
		values[i] = figure(i, &r.Runs[0])
	}
	return bench.Spread(values)
}

func medianOf(rounds []*bench.Report, figure func(*bench.Run) float64) float64 {
	median, _, _ := overRounds(rounds, func(_ int, r *bench.Run) float64 { return figure(r) })
	return median
}

// newSidecarRate summarizes the rounds of a workload. base has the same rounds of its base, or is nil.
func newSidecarRate(w bench.SidecarWorkload, rounds, base []*bench.Report) clidoc.SidecarRate {
	rate := clidoc.SidecarRate{
		Workload: w.Name, Base: w.Base,
		PerSecMedian:         medianOf(rounds, func(r *bench.Run) float64 { return r.PerSec }),
		ClientCPUPerMillion:  medianOf(rounds, func(r *bench.Run) float64 { return r.ClientCPUPerMillion }),
		SidecarCPUPerMillion: medianOf(rounds, func(r *bench.Run) float64 { return r.SidecarCPUPerMillion }),
		NodesCPUPerMillion:   medianOf(rounds, func(r *bench.Run) float64 { return r.NodesCPUPerMillion }),
		OthersCPUShare:       medianOf(rounds, func(r *bench.Run) float64 { return r.OthersCPUShare }),
	}
	if w.UsesSidecars() {
		rate.PerSend, _, _ = overRounds(rounds, func(i int, _ *bench.Run) float64 { return rounds[i].PerSend })
		rate.PerReceive, _, _ = overRounds(rounds, func(i int, _ *bench.Run) float64 { return rounds[i].PerReceive })
	}
	if base != nil {
		rate.Ratio, rate.RatioMin, rate.RatioMax = overRounds(rounds, func(i int, r *bench.Run) float64 {
			return r.PerSec / base[i].Runs[0].PerSec
		})
	}
	return rate
}

// newSidecarLatency is like newSidecarRate, for a workload at a fixed rate.
func newSidecarLatency(w bench.SidecarWorkload, rounds, base []*bench.Report) clidoc.SidecarLatency {
	l := clidoc.SidecarLatency{
		Workload: w.Name,
		P50US:    medianOf(rounds, func(r *bench.Run) float64 { return float64(r.LatencyUS.P50) }),
		P99US:    medianOf(rounds, func(r *bench.Run) float64 { return float64(r.LatencyUS.P99) }),
	}
	if base != nil {
		l.Added = &clidoc.AddedUS{Base: w.Base}
		l.Added.Median, l.Added.Min, l.Added.Max = overRounds(rounds, func(i int, r *bench.Run) float64 {
			return float64(r.LatencyUS.P50 - base[i].Runs[0].LatencyUS.P50)
		})
	}
	return l
}
