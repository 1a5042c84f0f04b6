// Package finish has the procedure of "sealmq backup finish": what remains after a restored cluster was opened.
//
// The procedure is a list of steps, each of which calls the code of another command. It records no progress. A step
// finds out from the cluster and from the files whether it is done, so a run can end anywhere. A step that fails or
// waits holds up only the steps that depend on it.
//
// The order of the steps matters in these ways:
//
//   - Backups come first, and depend on no other step.
//   - A block revokes all certificates that were issued before it. So the revocations precede each step that issues or
//     renews a certificate.
//   - The kit follows the confirmations, so that it has their results. It does not wait for them.
//   - The restored data is deleted before the directory moves to the renewal job.
package finish

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/organisation"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/manage/tree"
)

// Options are the operator's choices for one run.
type Options struct {
	Kit         *restore.KitRenewal
	Destination string   // of the new backups; "" for the kit's
	Jobs        []string // the jobs to install on this machine
	Elsewhere   []string // the jobs that still run on another machine; later runs remember them
	Code        string   // confirms the listed names and certificates; it is empty, or passes [IsCode]

	NotRehearsal bool
	Yes          bool // without it, the run only plans
}

// Host is the program on the CA machine. It finds the operator's files, and does the work of its other commands.
type Host interface {
	// FindDirectories returns the directory of the CAs, and that of the operator's identity.
	FindDirectories() (caDir, identityDir string, err error)
	// FitHint adapts the hint of an error to the operator's context.
	FitHint(hint string) string

	AwaitBackup(context.Context) error
	Block(ctx context.Context, principal string) error
	NewRenewal(caDir string) *renewal.Renewal
	NewOrgOperator() (*organisation.Operator, error)
	Diagnose(context.Context) (api.Diagnosis, error)

	JobHost
}

// finisher is one run of the procedure.
type finisher struct {
	ops.Env
	Options
	host      Host
	client    *client.Client
	caDir     string
	restored  time.Time // when the cluster was restored
	ownIssued time.Time // when the certificate of this invocation was issued
	locks     []files.File
	result    api.BackupFinish
}

// Run takes all steps, and returns their states. With an error, the result is nil unless every step was taken.
func Run(ctx context.Context, e ops.Env, host Host, c *client.Client, o Options) (*api.BackupFinish, error) {
	f := &finisher{Env: e, Options: o, host: host, client: c, result: api.BackupFinish{
		Kind: "BackupFinish", Plan: !o.Yes, RehearsalSigns: []string{},
		Names: []api.Statement{}, History: []api.Statement{}, Certificates: []api.DoubtedCertificate{},
	}}
	if err := f.checkRestore(ctx); err != nil {
		return nil, err
	}
	defer f.unlock()
	if f.Yes {
		if err := f.lockTree(tree.OfCA(f.caDir)); err != nil {
			return nil, err
		}
	}
	if err := f.recallElsewhere(); err != nil {
		return nil, err
	}
	for _, s := range f.listSteps() {
		outcome := f.takeStep(ctx, s)
		if ctx.Err() != nil {
			return nil, fail.Advise(context.Canceled,
				"the step %s was interrupted. To continue, run the same command again", s.name)
		}
		f.result.Steps = append(f.result.Steps, outcome)
	}
	return &f.result, f.completeResult(ctx)
}

// checkRestore returns an error unless this is the directory of a restore whose cluster is open, and is no rehearsal. A
// plan only notes the signs of a rehearsal.
func (f *finisher) checkRestore(ctx context.Context) (err error) {
	now, err := f.askStatus(ctx)
	if err != nil {
		return err
	}
	switch f.restored = now.Backups.Restored; {
	case f.restored.IsZero():
		return fail.WithHint(fail.Usage("this cluster was never restored"),
			"use the context.toml that sealmq backup restore has written")
	case now.Backups.Closed:
		return fail.WithHint(fail.Usage("the restored cluster is still closed"), "first run: sealmq backup open")
	}
	if err := cmp.Or(f.findDirectory(), f.Kit.CheckCluster(now.Cluster)); err != nil {
		return err
	}
	if f.NotRehearsal {
		return nil
	}
	signs := f.Kit.ListRehearsalSigns(ctx, now)
	f.result.RehearsalSigns = append(f.result.RehearsalSigns, signs...)
	if len(signs) == 0 || !f.Yes || ctx.Err() != nil {
		return ctx.Err()
	}
	return &fail.Error{
		Exit: fail.ExitUsage, Code: "rehearsal",
		Message: "this may be a rehearsal, so nothing was changed:\n  " + strings.Join(signs, "\n  "),
		Hint: "a rehearsal must not get the real destination or replace the real kit. If the former cluster has " +
			"stopped permanently, add --not-rehearsal",
	}
}

// findDirectory sets f.caDir and f.ownIssued. It refuses a directory from before the restore.
func (f *finisher) findDirectory() (err error) {
	const hint = "run this command on the machine of the restore, with the context.toml that the restore has written"
	var dir string
	if f.caDir, dir, err = f.host.FindDirectories(); err != nil {
		return err
	}
	if !ca.HasAuthorities(f.caDir) {
		return fail.NotFound(hint, "there are no CAs beside the context")
	}
	f.Kit.CA = f.caDir
	own, err := pki.ReadCertificate(filepath.Join(dir, credentials.Certificate))
	if err != nil {
		return err
	}
	if f.ownIssued = own.Issued; f.ownIssued.Before(f.restored) {
		return fail.WithHint(fail.Usage("the certificate of %s is from before the restore", f.client.Principal()), hint)
	}
	return nil
}

// A step is one task of the command.
type step struct {
	name string
	// inspect returns the state of the task, and changes nothing.
	inspect func(context.Context) (api.FinishStep, error)
	// perform does the task. It is called if inspect finds it planned.
	perform func(context.Context) error
	// isAlwaysPerformed says that perform may find more to do than inspect can see.
	isAlwaysPerformed bool
}

// The names of the steps on which others depend.
const (
	backupsStep      = "backups"
	revocationsStep  = "revocations"
	certificatesStep = "certificates"
	dataStep         = "data"
)

func (f *finisher) listSteps() []step {
	return append([]step{
		{name: backupsStep, inspect: f.inspectBackups, perform: f.setUpBackups},
		{name: "former", inspect: f.inspectFormer, perform: f.recordFormer},
		{name: revocationsStep, inspect: f.inspectRevocations, perform: f.revokeFormer},
		{name: "names", inspect: f.inspectNames, perform: f.adoptNames, isAlwaysPerformed: true},
		f.newCertificatesStep(),
		f.newKitStep(),
		{name: dataStep, inspect: f.inspectData, perform: f.deleteData},
	}, f.listJobSteps()...)
}

// takeStep returns the state of a step, after performing it if the operator has confirmed that.
func (f *finisher) takeStep(ctx context.Context, s step) api.FinishStep {
	outcome, err := s.inspect(ctx)
	if err == nil && f.Yes && (outcome.State == api.StepPlanned || s.isAlwaysPerformed) {
		f.Say("step: %s", s.name)
		if err = s.perform(ctx); err == nil {
			outcome, err = s.inspect(ctx)
		}
	}
	if err != nil {
		p := fail.Explain(err)
		outcome = api.FinishStep{State: api.StepFailed, Detail: p.Message, Next: f.host.FitHint(p.Hint)}
	}
	outcome.Name = s.name
	return outcome
}

// describe returns a step's state with its explanation.
func describe(state, format string, args ...any) api.FinishStep {
	return api.FinishStep{State: state, Detail: fmt.Sprintf(format, args...)}
}

// describeWaiting returns the state of a step that continues after the operator has done next.
func describeWaiting(next, format string, args ...any) api.FinishStep {
	return api.FinishStep{State: api.StepWaiting, Detail: fmt.Sprintf(format, args...), Next: next}
}

// findUnsettled returns the state for a step that depends on others, if one of those holds it up.
func (f *finisher) findUnsettled(names ...string) (waiting api.FinishStep, found bool) {
	for _, s := range f.result.Steps {
		if slices.Contains(names, s.Name) && !s.IsSettled() && (f.Yes || s.State != api.StepPlanned) {
			return describe(api.StepWaiting, "needs the step %s", s.Name), true
		}
	}
	return waiting, false
}

// completeResult adds the clocks and the findings of doctor to the result.
func (f *finisher) completeResult(ctx context.Context) error {
	d := &f.result
	d.Finished = !slices.ContainsFunc(d.Steps, func(s api.FinishStep) bool { return !s.IsSettled() })
	now, err := f.askStatus(ctx)
	if err != nil {
		return err
	}
	d.Clocks = api.ClocksOf(now, time.Now())
	if !f.Yes {
		return nil
	}
	f.Say("step: doctor")
	found, err := f.host.Diagnose(ctx)
	if err == nil {
		d.Doctor = &found
	}
	return err
}
