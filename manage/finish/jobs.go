package finish

import (
	"context"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/tree"
)

// jobNeeds has the steps on which each job depends. A job runs once when it is installed, and that run must succeed.
var jobNeeds = map[string][]string{
	"verify": {backupsStep, revocationsStep},
	"prune":  {backupsStep},
	"renew":  {revocationsStep, certificatesStep, dataStep},
	"report": {revocationsStep},
}

// JobHost is the part of a [Host] that installs the routine jobs.
type JobHost interface {
	// ListJobs returns the names of all jobs, in the order of their installation.
	ListJobs() []string
	// Unit returns a job on this machine, for the cluster whose CAs are in a directory.
	Unit(job, caDir string) Unit

	// RenewTree returns where the renewal job needs the cluster's directory, and whether dir is that place.
	RenewTree(dir string) (path string, isThere bool)
	// IsMoveInterrupted reports whether a move has left the original of the directory behind.
	IsMoveInterrupted() bool
	// MoveTree gives the cluster's directory to the renewal job, and continues with the context there.
	MoveTree(dir string) (moved string, err error)
}

// A Unit is one routine job on this machine.
type Unit interface {
	// CheckHost returns an error unless this process can install the job.
	CheckHost() error
	// HasUser reports whether this machine is one that runs such a job.
	HasUser() bool
	// IsInstalled reports whether the job runs for this cluster, and for the backups of a signer.
	IsInstalled(signer string) bool
	// FindObstacle returns the directory with the keys of an earlier installation, or "".
	FindObstacle() string
	// Install installs the job, and runs it once.
	Install(context.Context) error
}

// jobTask is the step that does "sealmq job install" for one job.
type jobTask struct {
	*finisher
	name        string
	unit        Unit
	isNamed     bool // --job names it
	isInstalled bool // this invocation has installed it
}

// listJobSteps returns a step for each job. A cluster can do without reports, so that job must be named.
func (f *finisher) listJobSteps() (steps []step) {
	for _, name := range f.host.ListJobs() {
		t := &jobTask{finisher: f, name: name, isNamed: slices.Contains(f.Jobs, name)}
		if name != "report" || t.isNamed {
			steps = append(steps, step{name: "job " + name, inspect: t.inspect, perform: t.perform})
		}
	}
	return steps
}

func (t *jobTask) inspect(ctx context.Context) (api.FinishStep, error) {
	name := t.name
	t.unit = t.host.Unit(name, t.caDir)
	if slices.Contains(t.Elsewhere, name) {
		return describeElsewhere(name, "it runs elsewhere, until you add --job "+name), nil
	}
	if err := t.unit.CheckHost(); err != nil && t.isNamed {
		return api.FinishStep{}, err
	} else if !t.unit.HasUser() {
		return describeElsewhere(name, "this machine lacks the package or is a node, so set the job up elsewhere"), nil
	}
	b, err := ask(ctx, t.finisher, (*admin.Client).Backups)
	if err != nil {
		return api.FinishStep{}, err
	}
	// A named job is installed anew by each run, because its files do not show whether its first run has succeeded.
	isDue := t.isNamed && t.Yes || name == "renew" && t.host.IsMoveInterrupted()
	if t.isInstalled || t.unit.IsInstalled(b.Signer) && !isDue {
		return describe(api.StepDone, "sealmq-%s.timer is enabled", name), nil
	}
	if !t.isNamed && !t.unit.IsInstalled(b.Signer) {
		return describeWaiting(fmt.Sprintf("add --job %s, with =FILE for its variables, or --elsewhere %[1]s", name),
			"it is not installed for the restored cluster"), nil
	}
	return t.inspectInstallation(ctx)
}

// describeElsewhere returns the state of a job that this machine does not run.
func describeElsewhere(job, why string) api.FinishStep {
	s := describe(api.StepSkipped, "%s", why)
	switch job {
	case "prune":
		s.Next = "give it the new signer"
	case "renew":
		s.Next = "give it the restored directory, which has the certificates of the new nodes"
	}
	return s
}

// inspectInstallation returns the state of a job that is to be installed.
func (t *jobTask) inspectInstallation(ctx context.Context) (api.FinishStep, error) {
	if dir := t.unit.FindObstacle(); dir != "" {
		return describeWaiting(fmt.Sprintf("mv -T %s %[1]s.old", dir), "%s has the keys of an earlier job", dir), nil
	}
	if waiting, found := t.findUnsettled(jobNeeds[t.name]...); found {
		return waiting, nil
	}
	dir := tree.OfCA(t.caDir)
	renewTree, isThere := t.host.RenewTree(dir)
	if t.name != "renew" || isThere {
		return describe(api.StepPlanned, "install it, and run it once"), nil
	}
	copies, err := t.findDataCopies(ctx)
	if copies.used != nil {
		return describeWaiting("run sealmq renew from a timer of your own, and pass --elsewhere renew instead",
			"the job needs the directory %s for itself, but a node runs from there", dir), nil
	}
	return describe(api.StepPlanned, "move %s to %s, install the job, and run it once", dir, renewTree), err
}

func (t *jobTask) perform(ctx context.Context) error {
	if t.name == "renew" {
		_, wasThere := t.host.RenewTree(tree.OfCA(t.caDir))
		moved, err := t.host.MoveTree(tree.OfCA(t.caDir))
		if err == nil && !wasThere { // The move has copied the lock's file.
			err = t.lockTree(moved)
		}
		if err != nil {
			return err
		}
		t.caDir = tree.CADir(moved)
	}
	err := t.unit.Install(ctx)
	t.isInstalled = err == nil
	return err
}
