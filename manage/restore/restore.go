package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/tree"
)

// Target describes the cluster that [Job.Restore] creates, and what the operator has decided about it.
type Target struct {
	local.Options
	NodesChosen  bool // the operator has chosen the nodes, so neither the backup nor the kit does
	SignerChosen bool // the operator has named the signer, so a newer backup of another one is no error
	Confirmed    bool // the operator accepts a backup that may be outdated
	OnePass      bool // verify the objects while restoring them, and not before the first write
}

// Restore creates the tree of a cluster from the backup, or resumes an interrupted restore into the same directory.
func (j *Job) Restore(ctx context.Context, t Target) (*Result, error) {
	j.Number = cmp.Or(j.Number, rebuild.Interrupted(t.Dir))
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
	if j.NewCA && j.Kit != nil && t.Keys.External == "" && listExternalKeys(j.Kit.CA) != nil {
		j.Warn("warning: the kit's keys are in an HSM or KMS, but without --external-keys the new ones are files")
	}
	// A kit alone always needs a confirmation, so that cannot also stand for this.
	if newer := j.DescribeNewerSigner(); newer != "" && !t.SignerChosen && j.Kit != nil {
		return nil, j.newOutdatedKitError(newer, newerSignerHint+"\nto restore the older backup anyway, add --signer "+
			j.Series.Signer.String())
	}
	options := rebuild.RestoreOptions{Options: t.Options, From: from, CA: j.CA}
	if j.Kit != nil && !j.NewCA {
		options.CAFiles = j.Kit.CA
	}
	if j.Kit != nil && !t.NodesChosen {
		if options.Members, err = j.chooseNodesAndWarn(j.Kit, from.Backup); err != nil {
			return nil, err
		}
	}
	if err := j.checkDoubts(ctx, from.Backup.List, t.Confirmed); err != nil {
		return nil, err
	}
	if err := j.Omit.ConfirmEntries(j.Env, from.Omit); err != nil {
		return nil, err
	}
	return j.writeTree(ctx, options, t.OnePass)
}

// doubtedAge is the age of a backup from which a restore asks whether this machine's clock is right, unless the
// destination has a clock.
const doubtedAge = 24 * time.Hour

// checkDoubts refuses a restore that may not be what the operator wants, unless --yes is given. It names all reasons at
// once, because one --yes accepts them all.
func (j *Job) checkDoubts(ctx context.Context, l *backup.List, confirmed bool) error {
	compared, err := j.CheckClock(ctx, l.Time())
	if err != nil {
		return err
	}
	age := human.Span(api.SecondsSince(l.Time(), time.Now()))
	var doubts, hints []string
	if newer := j.DescribeNewerSigner(); newer != "" {
		doubts, hints = append(doubts, newer), append(hints, newerSignerHint)
		if confirmed {
			j.Warn("warning: " + newer)
		}
	}
	if j.IsLowerBound {
		doubts = append(doubts, fmt.Sprintf("backup %d, created at %s, is %s old; %s", l.Number, api.Time(l.Time()),
			age, j.DescribeRollback()))
		hints = append(hints, "compare that age with the backup schedule, or pass a recent head with --expect")
	}
	if !compared && time.Since(l.Time()) > doubtedAge {
		doubts = append(doubts, fmt.Sprintf("by this machine's clock the backup is %s old, and messages whose TTL "+
			"has passed by that clock will be deleted", age))
		hints = append(hints, "check that the clock is correct")
	}
	if len(doubts) == 0 || confirmed {
		return nil
	}
	return fail.WithHint(fail.Usage("%s", strings.Join(doubts, "\n  ")),
		"%s\nto restore backup %d anyway, add --yes", strings.Join(hints, "\n"), l.Number)
}

// writeTree creates the restored cluster's files with the former settings and a new operator, and says what the
// operator must do next.
func (j *Job) writeTree(ctx context.Context, o rebuild.RestoreOptions, onePass bool) (*Result, error) {
	b := o.From.Backup
	o.Shared = true
	o.Inhabit = func(c *local.Cluster) error {
		return cmp.Or(applySetup(b.Summary.Setup, c), provision.AddAdmin(c))
	}
	var removed []*org.Statement
	var waiting int
	var wasMigrated bool
	o.Finish = func(got *noderestore.Restored) (err error) {
		wasMigrated = hasEnforcement(tree.CADir(o.Dir))
		removed, waiting, err = reconcileRegisters(&o, got)
		return cmp.Or(err, writeWebKey(tree.CADir(o.Dir), j.held.webKey),
			durable.Replace(tree.FormerSignerFile(o.Dir), []byte(b.Series.Signer.String()+"\n")))
	}
	if !onePass {
		o.Check = func() error { return b.Check(ctx) }
	}
	stop := j.ShowProgress("verifying and restoring", &b.Progress)
	cluster, restored, err := rebuild.Restore(ctx, o)
	stop()
	if err != nil {
		if rebuild.Interrupted(o.Dir) > 0 && !errors.Is(err, nodeerr.ErrExists) {
			j.Say("%s is incomplete: run the same command again to resume the restore", o.Dir)
		}
		return nil, provision.FlagError(err, "out")
	}
	if j.NewCA {
		j.Say("note: the new organisation has signed no sender of the stored messages. sealmq service add --reissue " +
			"signs the keys in a service's file. To list the others, run as each receiver: sealmq trust unsigned")
	} else if !wasMigrated {
		j.Say("note: these CAs are from before signed names. When the cluster is open, run: sealmq org init")
	}
	r := j.summarise(o.From, restored)
	r.Cluster, r.Dropped, r.Unconfirmed = cluster, removed, waiting
	j.adviseOnInstalling(cluster)
	j.warnOfMovedListeners(b.Summary.Setup, cluster.Nodes[0].Options.Members)
	j.warnOfLostAddresses(r.FormerNodes, cluster, restored)
	return r, nil
}

// hasEnforcement reports whether the CAs in a directory have an organisation that enforces its names.
func hasEnforcement(caDir string) bool {
	signer, _ := ca.OpenOrganisation(caDir) // Reconciling reports a damaged file.
	return signer != nil && !signer.Enforced.IsZero()
}

// reconcileRegisters makes the register of a restored tree follow the backup. It returns the statements that it has
// removed, and the number of those that wait for confirmation.
func reconcileRegisters(o *rebuild.RestoreOptions, got *noderestore.Restored,
) (removed []*org.Statement, waiting int, err error) {
	if err := ca.OpenRegister(tree.CADir(o.Dir)).RetireRevoked(got.RevokesTLSKey); err != nil {
		return nil, 0, err
	}
	signer, err := ca.OpenOrganisation(tree.CADir(o.Dir))
	if signer == nil {
		return nil, 0, err
	}
	point := o.From.Backup.List.Time()
	if o.From.Backup.Summary.Setup == nil { // The cluster could not store statements yet, so none is missing from it.
		point = time.Time{}
	}
	hasWithdrawal := server.MatchWithdrawn(got.Withdrawals)
	cluster := ca.ClusterState{Statements: got.Statements, Certificates: got.Certificates}
	cluster.IsWithdrawn = func(s *org.Statement) bool {
		return hasWithdrawal(s) || s.Kind == org.Name && got.RevokesIdentityKey(s.Subject, s.Key)
	}
	if removed, err = signer.Reconcile(cluster, point); err != nil {
		return nil, 0, err
	}
	current, past, err := signer.Unconfirmed()
	return removed, len(current) + len(past), err
}
