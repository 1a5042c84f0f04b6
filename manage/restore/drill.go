package restore

import (
	"cmp"
	"context"
	"os"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
)

// Drill restores the backup into scratch space, calls show with the result, and reports the outcome to the cluster.
func (j *Job) Drill(ctx context.Context, show func(*Result) error) error {
	from, err := j.openBackup(ctx)
	if err != nil {
		return j.Report(ctx, nil, err)
	}
	if newer := j.DescribeNewerSigner(); newer != "" && j.HasKitSigner() && !j.Asked {
		return j.newOutdatedKitError(newer, newerSignerHint)
	} else if newer != "" {
		j.Warn("warning: " + newer)
	}
	if err := j.checkAuthorities(ctx, from.Backup); err != nil {
		return err
	}
	if err := j.probeAllKeys(); err != nil {
		return err
	}
	result, err := j.rehearse(ctx, from)
	if err == nil {
		err = show(result)
	}
	if err != nil {
		return j.Report(ctx, from.Backup.List, err)
	}
	if j.CA == "" && j.Kit == nil {
		j.Say("a restore also needs the cluster's CAs: check your copy of them with --kit or --ca")
	} else if j.Kit != nil {
		j.Say(NeverInKit)
		j.adviseOnExternalKeys(j.held.files)
		if _, err := j.chooseNodesAndWarn(j.Kit, from.Backup); err != nil {
			j.Warn("warning: a restore needs --member, because " + err.Error())
		}
	}
	if !j.DespiteLedger && len(from.Omit) == 0 {
		if err = j.Report(ctx, from.Backup.List, nil); err == nil {
			j.reportDrill(ctx, from.Backup.List)
		}
	}
	if j.Kit != nil && j.Asked && !j.isKitUnwritten {
		j.registerKit(ctx, j.Kit)
	}
	if err == nil {
		j.Say("the drill passed, and changed no data or settings. Any next steps above are for a real restore only")
	}
	return err
}

// Preview returns what a restore would bring back. It reads no message bodies, and keeps nothing.
func (j *Job) Preview(ctx context.Context) (*Result, error) {
	from, err := j.openBackup(ctx)
	if err != nil {
		return nil, err
	}
	if err := j.checkAuthorities(ctx, from.Backup); err != nil {
		return nil, err
	}
	if err := j.probeKeysForRestore(); err != nil {
		return nil, err
	}
	if newer := j.DescribeNewerSigner(); newer != "" {
		j.Warn("warning: " + newer)
	}
	from.Dry = true
	return j.rehearse(ctx, from)
}

// rehearse restores into scratch space, and deletes that again.
func (j *Job) rehearse(ctx context.Context, from noderestore.Restoration) (*Result, error) {
	stop := j.ShowProgress("reading", &from.Backup.Progress)
	restored, err := rebuild.Rehearse(ctx, cmp.Or(j.Scratch, os.TempDir()), from)
	stop()
	if err != nil {
		return nil, provision.FlagError(err, "scratch")
	}
	return j.summarise(from, restored), nil
}
