package outbox

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/outbox"
)

func (o *command) newStatus() *cobra.Command {
	var maxAge time.Duration
	c := &cobra.Command{
		Use: "status", Short: "Show what waits in the outbox, and why", Args: cobra.NoArgs,
		Long: `Lists up to 100 destinations with rows that are not sent yet. It exits with 11 if a row is
held or older than --max-age, or if a person must accept a loss or another cluster. Nodes
cannot see this backlog, so monitor this command or the relay's metrics.`,
		Example: `  sealmq outbox status --max-age 1m`,
		RunE: o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
			if maxAge <= 0 {
				return fail.Usage("--max-age must be above zero")
			}
			status, err := db.ReadStatus(ctx)
			if err != nil {
				return err
			}
			d := describeStatus(&status, maxAge)
			if err := o.Out.Document(d); err != nil || d.OK {
				return err
			}
			return &fail.Error{Exit: fail.ExitFindings, Silent: true, Message: "something is wrong"}
		}),
	}
	c.Flags().DurationVar(&maxAge, "max-age", 5*time.Minute, "the age at which an unsent row is a finding")
	return c
}

func describeStatus(s *outbox.Status, maxAge time.Duration) clidoc.OutboxStatus {
	d := clidoc.OutboxStatus{
		Kind: "OutboxStatus", Relay: s.HasRelay, Waiting: s.Waiting, Held: s.Held, Expired: s.Expired,
		OldestS: int64(s.Oldest.Seconds()), Destinations: []clidoc.OutboxDestination{},
		Findings: listFindings(s, maxAge),
	}
	d.OK = len(d.Findings) == 0
	if r := s.Repair; !r.At.IsZero() {
		d.Repair = &clidoc.OutboxRepair{
			At: api.Time(r.At), RecoveryPoint: api.Time(r.RecoveryPoint), Exact: r.Exact, Rows: r.Rows,
		}
	}
	if !s.Loss.Until.IsZero() {
		d.Loss = &clidoc.OutboxLoss{From: api.Time(s.Loss.From), Until: api.Time(s.Loss.Until)}
	}
	for _, to := range s.Destinations {
		shown := clidoc.OutboxDestination{
			Destination: to.Name, Waiting: to.Waiting, Held: to.Held, OldestS: int64(to.Oldest.Seconds()),
			Problems: []clidoc.OutboxProblem{},
		}
		for _, p := range to.Problems {
			shown.Problems = append(shown.Problems, clidoc.OutboxProblem{
				Code: p.Code, Detail: p.Detail, Held: p.Held, Rows: p.Rows, FirstID: api.Uint64(p.FirstID),
			})
		}
		if len(to.Problems) > 0 {
			shown.Problem = to.Problems[0].Code
		}
		d.Destinations = append(d.Destinations, shown)
	}
	return d
}

func listFindings(s *outbox.Status, maxAge time.Duration) []clidoc.OutboxFinding {
	all := []clidoc.OutboxFinding{}
	add := func(code, format string, args ...any) {
		all = append(all, clidoc.OutboxFinding{Code: code, Text: fmt.Sprintf(format, args...)})
	}
	if s.Offered != (outbox.Target{}) {
		add("other_cluster", "A relay has stopped, because it would send as %s. The rows were sent as %s. "+
			"If the change is intended, run: sealmq outbox accept --cluster",
			describeTarget(s.Offered), describeTarget(s.Target))
	}
	if !s.Loss.Until.IsZero() {
		add("loss", "The restored backup may lack the rows that were sent %s, and these were already pruned. "+
			"Send them again from your own data if you can. To accept the loss, run: sealmq outbox accept --loss",
			describePeriod(s.Loss))
	}
	if s.Held > 0 {
		add("held", "Rows are held, and with them the later rows of their keys. When the cause is cured, and "+
			"unless the mailbox was erased, run: sealmq outbox retry --to MAILBOX. To delete them for good, "+
			"see: sealmq outbox drop --help")
	}
	if s.Oldest <= maxAge {
		return all
	}
	why := "The relay has not caught up, or its destination has a problem."
	if !s.HasRelay {
		why = "No relay is running, or none reaches the cluster."
	} else if slices.ContainsFunc(s.Destinations, waitsForOwner) {
		why = "If a mailbox has a new owner that may read the rows of the former one, run: " +
			"sealmq outbox retry --to MAILBOX --accept-owner"
	}
	add("too_old", "A row is older than --max-age. %s", why)
	return all
}

func waitsForOwner(to outbox.Destination) bool {
	return slices.ContainsFunc(to.Problems, func(p outbox.Problem) bool { return p.Code == outbox.ProblemOtherOwner })
}

func describeTarget(t outbox.Target) string {
	return fmt.Sprintf("%q to cluster %s in incarnation %d", t.Service, t.Cluster, t.Incarnation)
}

func describePeriod(p outbox.Period) string {
	if p.From.IsZero() {
		return "until " + api.Time(p.Until).String()
	}
	return fmt.Sprintf("from %s until %s", api.Time(p.From), api.Time(p.Until))
}
