package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// Pruning is what a prune has deleted, or would delete.
type Pruning struct {
	Pruned    backup.Pruned // includes the leftovers
	Leftovers backup.Leftovers
	// FormerSigners still have mailbox secrets at the destination, and no prune will delete them. Waiting has the
	// predecessors whose backups a later prune deletes.
	FormerSigners []backup.Signer
	Waiting       []backup.Predecessor
	// Incomplete says why files remain that should have been deleted. The other fields are valid all the same.
	Incomplete error
}

// preparePrune checks this machine's clock, by which backups expire. It returns the state of the cluster's backups as
// it is after the destination was listed, or nil if the cluster has not named the signer.
func (s *Source) preparePrune(ctx context.Context) (*admin.Backups, error) {
	if _, err := s.CheckClock(ctx, time.Time{}); err != nil {
		return nil, err
	}
	if err := s.Series.ListAll(ctx); err != nil || !s.Asked {
		return nil, err
	}
	return s.AskBackups(ctx, true)
}

// verifyNewest reads the newest backup, in place of a cluster that could be asked about damage. It returns its number
// if it is intact, and otherwise the reason. Both are zero if there is no backup.
func (s *Source) verifyNewest(ctx context.Context) (intact uint64, damage error) {
	l, err := s.Series.Backup(ctx, 0, s.Expect)
	if errors.Is(err, backup.ErrNoBackup) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	v, err := s.Verify(ctx, l, false)
	if err == nil {
		err = v.Backups[0].State
	}
	if err != nil {
		return 0, fmt.Errorf("backup %d has not passed its verification, so all older backups were kept: %w", l.Number,
			err)
	}
	return l.Number, nil
}

// Prune deletes the backups that are past their retention, expired secrets, the leftovers of failed runs, and the
// backups of recorded predecessors. If the newest backup is damaged, all are kept. With dry, nothing is deleted.
func (s *Source) Prune(ctx context.Context, keep backup.Retention, dry bool) (*Pruning, error) {
	var verified uint64
	var damage error
	if !s.Asked { // This takes long, and the listing that follows must be recent.
		verified, damage = s.verifyNewest(ctx)
	}
	cluster, err := s.preparePrune(ctx)
	if err != nil {
		return nil, err
	}
	// Where lists have gone missing, all that they name would pass for unneeded.
	if _, err := s.Series.Backup(ctx, 0, s.Expect); errors.Is(err, backup.ErrOlder) {
		return nil, err
	}
	if cluster != nil {
		verified = findVerified(cluster)
	}
	if newestDamaged(cluster) {
		damage = fmt.Errorf("backup %d is %w, so all older backups were kept", cluster.Newest.Number, backup.ErrDamaged)
	}
	if damage != nil {
		keep = backup.Retention{Keep: math.MaxInt64}
	}
	var earlier predecessors
	newer, isReplaced := s.Series.NewerSigner()
	if isReplaced = isReplaced && cluster == nil; !isReplaced { // This comes first, while the verified backup exists.
		earlier = s.removePredecessors(ctx, verified, dry)
	}
	pruned, err := s.Series.Prune(ctx, keep, time.Now(), dry)
	noBackup := errors.Is(err, backup.ErrNoBackup)
	if err != nil && !noBackup && !errors.Is(err, backup.ErrDamaged) && !errors.Is(err, backup.ErrMissing) {
		return nil, err
	}
	// Leftovers go also if there is no whole backup: they may be why there is no room for one.
	idle := cluster != nil && cluster.Run.Node == "" && api.BackupHead(cluster).Backup == s.Expect.Backup
	left, leftErr := s.Series.RemoveLeftovers(ctx, idle, time.Now(), dry)
	if noBackup && left.Files+left.Refused > 0 {
		err = nil
	}
	if err := cmp.Or(err, leftErr); err != nil {
		return nil, err
	}
	pruned.Add(left.Removed)
	pruned.Add(earlier.pruned.Removed)
	pruned.Backups += earlier.pruned.Backups
	former, err := s.Series.FormerSecrets(ctx)
	if isReplaced {
		s.Warn(fmt.Sprintf("warning: signer %s has newer backups, which were not pruned. If the cluster was "+
			"restored, run this command with the new signer", newer.Signer))
	}
	former = slices.DeleteFunc(former, func(signer backup.Signer) bool {
		return isReplaced && signer == newer.Signer || slices.Contains(earlier.signers, signer)
	})
	incomplete := cmp.Or(err, notPruned(pruned.Removed), damage, earlier.failure)
	return &Pruning{pruned, left, former, earlier.waiting, incomplete}, nil
}

// predecessors is what a prune has done about the signers that "sealmq backup finish" has recorded.
type predecessors struct {
	signers []backup.Signer
	waiting []backup.Predecessor
	pruned  backup.Pruned
	failure error
}

// removePredecessors deletes the backups of the predecessors that are due. verified is as in [backup.Former].
func (s *Source) removePredecessors(ctx context.Context, verified uint64, dry bool) (result predecessors) {
	var all []backup.Predecessor
	all, result.failure = s.Series.ListPredecessors(ctx)
	for _, p := range all {
		result.signers = append(result.signers, p.Signer)
		if time.Now().Before(p.KeptUntil) {
			result.waiting = append(result.waiting, p)
			continue
		}
		pruned, err := s.Series.RemoveFormer(ctx, backup.Former{Signer: p.Signer, Verified: verified}, time.Now(), dry)
		if refusal, refused := errors.AsType[backup.FormerRefusal](err); refused {
			err = &fail.Error{Exit: fail.ExitPartial, Code: "not_pruned",
				Message: fmt.Sprintf("the backups of the former signer %s were kept: %s", p.Signer, refusal)}
		}
		result.pruned.Add(pruned.Removed)
		result.pruned.Backups += pruned.Backups
		result.failure = cmp.Or(result.failure, err)
	}
	return result
}

// findVerified returns the newest backup that a cluster knows to be verified and undamaged since, or 0.
func findVerified(cluster *admin.Backups) uint64 {
	if cluster.Damage.Objects > 0 || cluster.Damage.Backup >= cluster.Verified.Number {
		return 0
	}
	return cluster.Verified.Number
}

// RemoveFormerSigner deletes the backups and secrets of a cluster that the running one has replaced. typed is that
// cluster's signer, as the operator has given it. Its ledger is deleted only if it was a rehearsal.
func (s *Source) RemoveFormerSigner(ctx context.Context, typed string, rehearsal, dry bool) (*Pruning, error) {
	cluster, err := s.preparePrune(ctx)
	if err != nil {
		return nil, err
	}
	signer, err := backup.ParseSigner(typed)
	if err != nil {
		return nil, fail.Usage("--former-signer: %v", err)
	}
	if cluster == nil || cluster.Signer != s.Series.Signer.String() {
		return nil, fail.Usage("--former-signer must get the current signer from the running cluster: omit --signer " +
			"and --kit")
	}
	former := backup.Former{Signer: signer, Rehearsal: rehearsal, Verified: findVerified(cluster)}
	pruned, err := s.Series.RemoveFormer(ctx, former, time.Now(), dry)
	refusal, refused := errors.AsType[backup.FormerRefusal](err)
	switch {
	case refused:
		return nil, &fail.Error{Exit: fail.ExitConflict, Code: "precondition",
			Message: "nothing was deleted: " + string(refusal)}
	case errors.Is(err, backup.ErrForeign):
		return nil, fail.NotFound("sealmq backup ls --signers lists them",
			"this cluster has no signer %s at the destination", signer)
	case err != nil:
		return nil, err
	}
	return &Pruning{Pruned: pruned, Incomplete: notPruned(pruned.Removed)}, nil
}

// newestDamaged reports whether a cluster knows of damaged files, and of no backup that is free of them. They may have
// been found in an older backup, on which the newest builds. Damage to the ledger alone names no backup.
func newestDamaged(b *admin.Backups) bool {
	return b != nil && b.Damage.Objects > 0 && b.Damage.Backup != 0 && b.Damage.Whole == 0
}

// notPruned returns an error if something stays, or may stay, that no object lock explains.
func notPruned(r backup.Removed) error {
	if r.Failure == nil {
		return nil
	}
	what := "expired secrets may remain behind delete markers"
	if r.Refused > r.Locked {
		what = fmt.Sprintf("%d file(s) could not be deleted", r.Refused-r.Locked)
	}
	return &fail.Error{
		Exit: fail.ExitPartial, Code: "not_pruned", Message: fmt.Sprintf("%s: %v", what, r.Failure),
		Hint: "prune with credentials that can delete objects and list versions. Until then, erased mailboxes remain " +
			"in the backups",
	}
}
