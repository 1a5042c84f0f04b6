package finish

import (
	"context"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/access"
	"github.com/sealmq/sealmq/cmd/internal/command/backup"
	"github.com/sealmq/sealmq/cmd/internal/command/cluster"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/finish"
	"github.com/sealmq/sealmq/manage/organisation"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
)

func (f *command) FindDirectories() (caDir, identityDir string, err error) {
	if caDir, err = f.CADir(""); err != nil {
		return "", "", err
	}
	identityDir, err = f.IdentityDir()
	return caDir, identityDir, err
}

func (f *command) AwaitBackup(ctx context.Context) error {
	_, err := backup.Await(ctx, f.App, f.client)
	return err
}

func (f *command) Block(ctx context.Context, principal string) error {
	return access.BlockFormer(ctx, f.App, f.client, principal)
}

func (f *command) NewRenewal(caDir string) *renewal.Renewal { return access.NewRenewal(f.App, caDir) }

func (f *command) NewOrgOperator() (*organisation.Operator, error) {
	return access.NewOrgOperator(f.App)
}

func (f *command) Diagnose(ctx context.Context) (api.Diagnosis, error) {
	return cluster.Diagnose(ctx, f.App)
}

func (f *command) ListJobs() []string { return install.Jobs }

// unit is a job of the package.
type unit struct {
	*install.Job
	app *cli.App
}

func (u unit) Install(ctx context.Context) error { return cluster.InstallJob(ctx, u.app, u.Job) }

func (f *command) Unit(job, caDir string) finish.Unit {
	return unit{&install.Job{Name: job, CA: caDir, Environment: f.variables[job]}, f.App}
}

func (f *command) RenewTree(dir string) (path string, isThere bool) {
	return install.RenewTree, install.IsRenewTree(dir)
}

func (f *command) IsMoveInterrupted() bool { return f.findMovedTree() != "" }

// findMovedTree returns what an interrupted move has left of the directory that the context was named in, or "".
func (f *command) findMovedTree() string {
	path, err := f.ContextFile()
	if err != nil {
		return ""
	}
	return install.FindMovedTree(path)
}

func (f *command) MoveTree(dir string) (moved string, err error) {
	if err := install.MoveTree(dir, f.findMovedTree()); err != nil {
		return "", err
	}
	f.ContextPath = tree.ContextFile(install.RenewTree)
	return install.RenewTree, nil
}
