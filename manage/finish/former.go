package finish

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	stored "github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/tree"
)

// readFormerSigner returns the signer that the restore has noted. No node has a say in it.
func (f *finisher) readFormerSigner() (stored.Signer, error) {
	path := tree.FormerSignerFile(tree.OfCA(f.caDir))
	text, err := textfile.ReadFile(path, textfile.MaxBytes)
	if err != nil {
		return stored.Signer{}, err
	}
	signer, err := stored.ParseSigner(string(text))
	if err != nil {
		return signer, fmt.Errorf("%s: %w", path, err)
	}
	return signer, nil
}

func (f *finisher) inspectFormer(ctx context.Context) (api.FinishStep, error) {
	signer, err := f.readFormerSigner()
	if errors.Is(err, fs.ErrNotExist) {
		s := describe(api.StepSkipped, "the restore has not noted the former signer")
		s.Next = "delete the former backups when sealmq doctor says so"
		return s, nil
	} else if err != nil {
		return api.FinishStep{}, err
	}
	if waiting, found := f.findUnsettled(backupsStep); found {
		return waiting, nil
	}
	switch b, err := ask(ctx, f, (*admin.Client).BackupsWithFiles); {
	case err != nil:
		return api.FinishStep{}, err
	case b.FormerKept.IsZero():
		return describe(api.StepPlanned, "let prune delete the backups of the signer %s in six days", signer), nil
	case slices.Contains(b.ToDo, schema.FormerBackupsTask):
		s := describe(api.StepSkipped, "the former backups are at another destination, which prune does not reach")
		s.Next = "delete them when sealmq doctor says so"
		return s, nil
	default:
		return describe(api.StepDone, "prune deletes the former backups at this destination from %s on",
			api.Time(b.FormerKept)), nil
	}
}

// recordFormer tells the cluster whose backups it has replaced. checkRestore has ruled out a rehearsal.
func (f *finisher) recordFormer(ctx context.Context) error {
	signer, err := f.readFormerSigner()
	if err != nil {
		return err
	}
	_, err = ask(ctx, f, func(c *admin.Client, ctx context.Context) (*admin.Backups, error) {
		return c.NoteFormerSigner(ctx, signer)
	})
	return err
}
