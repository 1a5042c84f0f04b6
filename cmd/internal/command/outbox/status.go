package outbox

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/outbox"
)

func (o *command) newStatus() *cobra.Command {
	var maxAge time.Duration
	c := &cobra.Command{
		Use: "status", Short: "Show what waits in the outbox, and why",
		Long: `Lists up to 100 destinations with rows that are not sent yet. It exits with 11 if a row is
held, waits for a title or a key, or is older than --max-age, or if a person must accept a
loss or another cluster. Nodes cannot see this backlog, so monitor this command or the
relay's metrics. A warning does not change the exit code.`,
		Example: `  sealmq outbox status --max-age 1m`,
		RunE: o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
			if maxAge <= 0 {
				return fail.Usage("--max-age must be above zero")
			}
			status, err := db.ReadStatus(ctx)
			if err != nil {
				return err
			}
			d := o.describeStatus(&status, maxAge)
			if err := o.Out.Document(d); err != nil || d.OK {
				return err
			}
			return &fail.Error{Exit: fail.ExitFindings, Silent: true, Message: "something is wrong"}
		}),
	}
	c.Flags().DurationVar(&maxAge, "max-age", 5*time.Minute, "the age at which an unsent row is a finding")
	return c
}

func (o *command) describeStatus(s *outbox.Status, maxAge time.Duration) clidoc.OutboxStatus {
	d := clidoc.OutboxStatus{
		Kind: "OutboxStatus", Relay: s.HasRelay, Waiting: s.Waiting, Held: s.Held, Expired: s.Expired,
		OldestS: int64(s.Oldest.Seconds()), Destinations: []clidoc.OutboxDestination{},
		Findings: listFindings(s, maxAge), Warnings: listWarnings(s, maxAge),
	}
	d.OK = len(d.Findings) == 0
	for _, all := range [][]clidoc.OutboxFinding{d.Findings, d.Warnings} {
		for i := range all {
			all[i].Text = o.completeHints(all[i].Text)
		}
	}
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
				Code: p.Code, Detail: o.completeHints(p.Detail), Held: p.Held, Rows: p.Rows,
				FirstID: api.Uint64(p.FirstID),
			})
		}
		if len(to.Problems) > 0 {
			shown.Problem = to.Problems[0].Code
		}
		d.Destinations = append(d.Destinations, shown)
	}
	return d
}

const (
	lossHint  = "Send them again from your own data if you can. To accept the loss, run: sealmq outbox accept --loss"
	noKeyHint = "If you have the credentials file that has sent them, restart the relay with --former-credentials FILE"
)

func listFindings(s *outbox.Status, maxAge time.Duration) []clidoc.OutboxFinding {
	all := []clidoc.OutboxFinding{}
	add := func(code, format string, args ...any) {
		all = append(all, clidoc.OutboxFinding{Code: code, Text: fmt.Sprintf(format, args...)})
	}
	if s.Offered != (outbox.Target{}) {
		add("other_cluster", "%s", describeOffer(s))
	}
	if s.Lacking > 0 {
		add("former_service", "The restored backup may lack %d kept rows of a former service, so the relay has not "+
			"repeated them. If it does, they come after newer rows, and %s. To repeat them, run: "+
			"sealmq outbox resend --since %s\nTo accept the loss, run: sealmq outbox accept --loss",
			s.Lacking, describeTwice(s.Lacking), api.Time(s.LackingFrom))
	}
	if !s.Loss.Until.IsZero() && (s.IsPruned || s.Lacking == 0) {
		fate := "have since expired or been dropped"
		if s.IsPruned {
			fate = "were already pruned"
		}
		add("loss", "The restored backup may lack rows that were sent %s, and that %s. %s",
			describePeriod(s.Loss), fate, lossHint)
	}
	for _, mailbox := range slices.Sorted(maps.Keys(s.Skipped)) {
		skip := s.Skipped[mailbox]
		add("missed", "%s has missed rows for %s %s, and a resend does not bring them: %s\n%s", mailbox,
			cmp.Or(skip.Topic, "it"), describePeriod(outbox.Period{From: skip.From, Until: skip.Until}), skip.Cause,
			lossHint)
	}
	if s.Untitled > 0 {
		add("no_title", "%d copies wait, because the owner of their mailbox has no title for it. Sign one, or delete "+
			"the mailbox. After --keep, the copies are lost.", s.Untitled)
	}
	if s.Unreadable > 0 {
		add("unreadable", "%d rows must be repeated, but the relay has no key for them, so later rows overtake them. "+
			"After --keep, they are lost.\n%s", s.Unreadable, noKeyHint)
	}
	if s.Held > 0 {
		add("held", "Some rows are held, and block the later rows of their ordering keys. To delete them, see: "+
			"sealmq outbox drop --help\nWhen the cause is cured, and unless the mailbox was erased, run:%s",
			listRetries(s, "", func(p outbox.Problem) bool { return p.Held }))
	}
	if retries := listRetries(s, " --accept-owner", waitsForOwner); retries != "" && s.Oldest > maxAge {
		add("other_owner", "If a mailbox has a new owner that may read the rows of the former one, run:%s", retries)
	}
	if s.Oldest <= maxAge {
		return all
	}
	why := "The relay has not caught up, or its destination has a problem."
	if !s.HasRelay {
		why = "No relay is running, or none can work. The log of a relay says why."
	}
	add("too_old", "A row is older than --max-age. %s", why)
	return appendNotices(all, s.Obstacles)
}

// listWarnings returns what does not fail the status. An obstacle becomes a finding when a row is too old.
func listWarnings(s *outbox.Status, maxAge time.Duration) []clidoc.OutboxFinding {
	all := appendNotices([]clidoc.OutboxFinding{}, s.Hazards)
	if s.Oldest <= maxAge {
		all = appendNotices(all, s.Obstacles)
	}
	return all
}

func appendNotices(all []clidoc.OutboxFinding, notices []outbox.Notice) []clidoc.OutboxFinding {
	for _, n := range notices {
		all = append(all, clidoc.OutboxFinding(n))
	}
	return all
}

// describeOffer says why a relay has stopped, and what it does if a person accepts its target.
func describeOffer(s *outbox.Status) string {
	text := fmt.Sprintf("A relay has stopped, because it would send as %s. The rows were sent as %s. ",
		describeTarget(s.Offered), describeTarget(s.Target))
	if s.Offered.Service != s.Target.Service {
		text += "Two services that share a database need an outbox each, with its own --schema. "
	}
	if manage, isDjango := strings.CutSuffix(os.Getenv(wrapperVariable), "sealmq_outbox"); isDjango {
		text += "To accept the change and send only Django's unfinished tasks again, run: " + manage +
			"sealmq_resend\nThe rest is for a project without tasks. "
	}
	if s.Target.HasClusterOf(s.Offered) {
		text += "Accepting the change repeats no kept row"
	} else {
		text += "Accepting the change repeats all kept rows, unless --since limits them"
	}
	if s.Twice > 0 {
		text += "; " + describeTwice(s.Twice)
	}
	return text + ". If the change is intended, run: sealmq outbox accept --cluster"
}

func describeTwice(rows int64) string {
	return fmt.Sprintf("up to %d rows can take effect twice, because another service may have sent them already", rows)
}

func waitsForOwner(p outbox.Problem) bool { return p.Code == outbox.ProblemOtherOwner }

// listRetries returns a line with a command for each destination that has a kind of problem.
func listRetries(s *outbox.Status, flags string, matches func(outbox.Problem) bool) string {
	var lines strings.Builder
	for _, to := range s.Destinations {
		if slices.ContainsFunc(to.Problems, matches) {
			fmt.Fprintf(&lines, "\n  sealmq outbox retry --to %s%s", shell.Quote(to.Name), flags)
		}
	}
	return lines.String()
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
