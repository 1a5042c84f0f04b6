package finish

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/command/cluster"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/tree"
)

// jobNeeds has the steps on which each job depends. A job runs once when it is installed, and that run must succeed.
var jobNeeds = map[string][]string{
	"verify": {backupsStep, revocationsStep},
	"prune":  {backupsStep},
	"renew":  {revocationsStep, certificatesStep, dataStep},
	"report": {revocationsStep},
}

// readJobFlags checks --job and --elsewhere, and sets f.jobs.
func (f *finisher) readJobFlags() (err error) {
	for _, name := range f.elsewhere {
		if err := parse.OneOf(name, install.Jobs...); err != nil {
			return fail.Usage("--elsewhere: %v", err)
		}
	}
	f.jobs = map[string][]byte{}
	for _, text := range f.jobFlags {
		name, file, _ := strings.Cut(text, "=")
		if err := parse.OneOf(name, install.Jobs...); err != nil {
			return fail.Usage("--job: %v", err)
		}
		if _, isRepeated := f.jobs[name]; isRepeated || slices.Contains(f.elsewhere, name) {
			return fail.Usage("the job %s is named twice in --job and --elsewhere", name)
		}
		if f.jobs[name], err = install.ReadEnvironment(file); err != nil {
			return err
		}
	}
	return nil
}

// jobTask is the step that does "sealmq job install" for one job.
type jobTask struct {
	*finisher
	job         install.Job
	isNamed     bool // --job names it
	isInstalled bool // this invocation has installed it
}

// listJobSteps returns a step for each job. A cluster can do without reports, so that job must be named.
func (f *finisher) listJobSteps() (steps []step) {
	for _, name := range install.Jobs {
		variables, isNamed := f.jobs[name]
		if name == "report" && !isNamed {
			continue
		}
		t := &jobTask{finisher: f, job: install.Job{Name: name, Environment: variables}, isNamed: isNamed}
		steps = append(steps, step{name: "job " + name, inspect: t.inspect, perform: t.perform})
	}
	return steps
}

func (t *jobTask) inspect(ctx context.Context) (api.FinishStep, error) {
	name := t.job.Name
	t.job.CA = t.caDir
	if slices.Contains(t.elsewhere, name) {
		return describeElsewhere(name, "it runs elsewhere"), nil
	}
	if err := t.job.CheckHost(); err != nil && t.isNamed {
		return api.FinishStep{}, err
	} else if !t.job.HasUser() {
		return describeElsewhere(name, "this machine lacks the package or is a node, so set the job up elsewhere"), nil
	}
	b, err := ask(ctx, t.finisher, (*admin.Client).Backups)
	if err != nil {
		return api.FinishStep{}, err
	}
	// A named job is installed anew by each run, because its files do not show whether its first run has succeeded.
	isDue := t.isNamed && t.Yes || name == "renew" && t.findMovedTree() != ""
	if t.isInstalled || t.job.IsInstalled(b.Signer) && !isDue {
		return describe(api.StepDone, "sealmq-%s.timer is enabled", name), nil
	}
	if !t.isNamed && !t.job.IsInstalled(b.Signer) {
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
	if dir := t.job.FindObstacle(); dir != "" {
		return describeWaiting(fmt.Sprintf("mv -T %s %[1]s.old", dir), "%s has the keys of an earlier job", dir), nil
	}
	if waiting, found := t.findUnsettled(jobNeeds[t.job.Name]...); found {
		return waiting, nil
	}
	dir := tree.OfCA(t.caDir)
	if t.job.Name != "renew" || install.IsRenewTree(dir) {
		return describe(api.StepPlanned, "install it, and run it once"), nil
	}
	copies, err := t.findDataCopies(ctx)
	if copies.used != nil {
		return describeWaiting("run sealmq renew from a timer of your own, and pass --elsewhere renew instead",
			"the job needs the directory %s for itself, but a node runs from there", dir), nil
	}
	return describe(api.StepPlanned, "move %s to %s, install the job, and run it once", dir, install.RenewTree), err
}

func (t *jobTask) perform(ctx context.Context) error {
	if t.job.Name == "renew" {
		if err := t.moveTree(); err != nil {
			return err
		}
	}
	err := cluster.InstallJob(ctx, t.App, &t.job)
	t.isInstalled = err == nil
	return err
}

// findMovedTree returns what an interrupted move has left of the directory that the context was named in, or "".
func (f *finisher) findMovedTree() string {
	path, err := f.ContextFile()
	if err != nil {
		return ""
	}
	return install.FindMovedTree(path)
}

// moveTree gives the directory to the renewal job, and continues with the context there.
func (f *finisher) moveTree() error {
	if err := install.MoveTree(tree.OfCA(f.caDir), f.findMovedTree()); err != nil {
		return err
	}
	f.ContextPath, f.caDir = tree.ContextFile(install.RenewTree), tree.CADir(install.RenewTree)
	return nil
}
