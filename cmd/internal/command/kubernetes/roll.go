package kubernetes

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/cmd/internal/kubectl"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
)

const rollHelp = `Replaces the pods that differ from the StatefulSet, one at a time. Before each one, all
pods must be ready, "sealmq status" must be OK, and every node must have complete copies.
Pods are evicted, so the disruption budget also covers a host that is being drained.

If the cluster is not healthy within --wait, the command stops. It exits with code 6 if
it has replaced no pod, and otherwise with 9. Run it again to continue. It never runs
"sealmq upgrade finish".

To replace all pods, as after a changed Secret, first run
"kubectl rollout restart statefulset/sealmq", which only marks them as outdated.`

func newRoll(a *cli.App) *cobra.Command {
	r := &roll{say: a.Out.Say}
	c := &cobra.Command{
		Use: "roll", Short: "Replace outdated pods, one at a time", Long: rollHelp, Args: cobra.NoArgs,
	}
	c.Flags().DurationVar(&r.wait, "wait", 10*time.Minute, "time limit for the cluster to become healthy")
	c.Flags().DurationVar(&r.pause, "pause", 5*time.Second, "how long it must stay healthy before a pod is replaced")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if r.wait <= 0 || r.pause < 0 {
			return fail.Usage("--wait must be above zero, and --pause must not be negative")
		}
		file, err := a.LoadContext()
		if err != nil {
			return err
		}
		namespace, err := findNamespace(file)
		if err != nil {
			return err
		}
		r.pods, r.confirmed = statefulSet{kubectl.Namespace{Name: namespace, Timeout: a.Timeout}}, a.Yes
		if _, err := r.pods.listPods(cmd.Context()); err != nil {
			return err
		}
		// Through the tunnel, the status is sure to be that of the pods that kubectl would evict.
		a.OpenTunnel(cmd)
		a.AcceptAnyNodeVersion() // The roll refuses a low feature level itself, with its own advice.
		return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			if !fail.HasRole(c.Principal()) {
				return &fail.Error{Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
					Message: "only operators can replace pods", Hint: advice.AsOperator}
			}
			r.readStatus = func(ctx context.Context) (*admin.Status, error) {
				ctx, cancel := a.Request(ctx)
				defer cancel()
				return admin.New(c).Status(ctx)
			}
			r.checkNodes = func(ctx context.Context) (map[string]string, error) {
				ctx, cancel := a.Request(ctx)
				defer cancel()
				return checkNodes(ctx, c)
			}
			if err := r.run(ctx); err != nil {
				return err
			}
			a.Out.Say("all pods are up to date")
			return a.Out.Document(api.Restart{Kind: "Restart", Items: append([]api.RestartItem{}, r.replaced...)})
		})
	}
	return c
}

// checkNodes returns the version of each node, or the reason why none of them may be stopped.
func checkNodes(ctx context.Context, c *client.Client) (versions map[string]string, err error) {
	status, err := doctor.Status(ctx, c)
	if err != nil {
		return nil, err
	}
	if status.Health != admin.HealthOK && !status.OnlySlowDisks {
		return nil, fmt.Errorf("the status is %s", strings.ToUpper(status.Health))
	}
	versions = map[string]string{}
	for _, n := range status.Nodes {
		if _, err := admin.New(c).CheckNode(ctx, n.Node); err != nil {
			return nil, fmt.Errorf("node %s: %w", n.Node, err)
		}
		versions[n.Node] = n.Version
	}
	return versions, nil
}

// roll replaces outdated pods. Kubernetes knows which these are, so a new run continues an interrupted one.
type roll struct {
	pods interface {
		listPods(context.Context) ([]pod, error)
		evictPod(context.Context, pod) error
	}
	readStatus  func(context.Context) (*admin.Status, error)
	checkNodes  func(context.Context) (versions map[string]string, err error)
	say         func(format string, args ...any)
	wait, pause time.Duration
	confirmed   bool // accept the downtime in a cluster of fewer than three nodes

	replaced []api.RestartItem
}

// checkEvery is the time between two checks of the cluster.
const checkEvery = time.Second

func (r *roll) run(ctx context.Context) error {
	for {
		pods, versions, err := r.awaitHealth(ctx)
		if err != nil {
			return r.explainStop(err)
		}
		for i, item := range r.replaced {
			r.replaced[i].To = versions[item.Node]
		}
		// Two runs at once choose the same pod, and only one of them can evict it.
		next := slices.IndexFunc(pods, func(p pod) bool { return p.outdated })
		if next < 0 {
			return nil
		}
		if err := r.checkFloor(ctx); err != nil {
			return err
		}
		if len(pods) < 3 && !r.confirmed {
			return fail.Usage("a cluster of fewer than three nodes is unavailable while a pod is replaced: " +
				"add --yes to confirm")
		}
		name := pods[next].name
		r.say("replacing %s", name)
		if err := r.pods.evictPod(ctx, pods[next]); err != nil {
			return r.explainStop(err)
		}
		r.replaced = append(r.replaced, api.RestartItem{Node: name, State: "restarted", From: versions[name]})
	}
}

// checkFloor refuses a cluster in which a new pod would serve no mail, and so would never become ready.
func (r *roll) checkFloor(ctx context.Context) error {
	status, err := r.readStatus(ctx)
	if err != nil {
		return r.explainStop(err)
	}
	if level := clidoc.UpgradeOf(status).Level; level < release.FloorLevel {
		return fail.BelowFloor(level)
	}
	return nil
}

// awaitHealth returns when the cluster has been healthy for r.pause.
func (r *roll) awaitHealth(ctx context.Context) ([]pod, map[string]string, error) {
	var healthySince time.Time
	var reason string
	for deadline := time.Now().Add(r.wait); ; {
		pods, versions, err := r.checkHealth(ctx)
		if err != nil {
			healthySince = time.Time{}
		} else if healthySince.IsZero() {
			healthySince = time.Now()
		}
		switch {
		case err == nil && time.Since(healthySince) >= r.pause:
			return pods, versions, nil
		case err != nil && time.Now().After(deadline):
			return nil, nil, err
		case err != nil && err.Error() != reason:
			reason = err.Error()
			r.say("waiting: %s", reason)
		}
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case <-time.After(checkEvery):
		}
	}
}

func (r *roll) checkHealth(ctx context.Context) ([]pod, map[string]string, error) {
	pods, err := r.pods.listPods(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, p := range pods {
		if p.trouble != "" {
			return nil, nil, fmt.Errorf("the pod %s %s", p.name, p.trouble)
		}
	}
	versions, err := r.checkNodes(ctx)
	if err == nil && len(versions) != len(pods) {
		err = fmt.Errorf("the cluster has %d nodes, but the StatefulSet has %d replicas", len(versions), len(pods))
	}
	return pods, versions, err
}

func (r *roll) explainStop(err error) error {
	e := &fail.Error{
		Exit: fail.ExitConflict, Code: "precondition_failed",
		Message: "no pod was replaced: " + fail.Explain(err).Message,
		Hint: "see sealmq doctor and the pod's log, and run this command again when the cluster is healthy. If a " +
			"change keeps a pod from starting, undo the change and delete only that pod",
	}
	if n := len(r.replaced); n > 0 {
		e.Exit, e.Code = fail.ExitPartial, "partial"
		e.Message = fmt.Sprintf("stopped after %s: %s", r.replaced[n-1].Node, fail.Explain(err).Message)
	}
	return e
}
