package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// Verify checks the ledger and the objects of a backup against their signatures. With all, it checks every backup.
func (s *Source) Verify(ctx context.Context, l *backup.List, all bool) (*backup.Verified, error) {
	var progress backup.Progress
	defer s.ShowProgress("verifying", &progress)()
	return s.Series.Verify(ctx, l, s.Expect, all, &progress)
}

// Report tells the cluster whether a backup was intact, and returns the error that the command should end with. outcome
// is the result of reading the backup, and l is nil if its list was not read. An error that says nothing about the
// backup is only passed on.
func (s *Source) Report(ctx context.Context, l *backup.List, outcome error) error {
	switch {
	case outcome == nil:
		return s.reportVerified(ctx, l)
	case !s.hasClusterToTell():
		return outcome
	case errors.Is(outcome, backup.ErrOlder):
		return s.reportOlder(ctx, outcome)
	case !errors.Is(outcome, backup.ErrDamaged) && !errors.Is(outcome, backup.ErrMissing):
		return outcome
	}
	if l == nil {
		l, _ = s.Series.Backup(ctx, s.Number, s.Expect) // if that fails, the outcome names the list
	}
	var number uint64
	var faults []*backup.Fault
	if l != nil { // a drill stops at the first fault, and the repair needs all
		if v, err := s.Verify(ctx, l, false); errors.Is(err, backup.ErrNoBackup) {
			return err
		} else if err == nil && len(v.Faults) == 0 && !errors.Is(outcome, backup.ErrDamaged) {
			return outcome // a prune has taken secrets that had expired, or the file is another signer's
		} else if err == nil {
			number, faults = v.NewestDamaged(), v.Faults
		}
	}
	if first, ok := errors.AsType[*backup.Fault](outcome); ok && len(faults) == 0 {
		faults = append(faults, first)
		if l != nil && !errors.Is(outcome, backup.ErrLedger) {
			number = l.Number
		}
	}
	if len(faults) == 0 && l != nil && isUnlocatedDamage(outcome) {
		return s.ReportDamage(ctx, backup.MissingBackup(l.Number), outcome) // nothing may build on it
	}
	return s.ReportDamage(ctx, s.Series.Damage(ctx, number, faults), outcome)
}

// isUnlocatedDamage reports whether an error says that a backup is damaged, but names neither a file nor the ledger.
// The files are then intact, and their contents contradict each other.
func isUnlocatedDamage(outcome error) bool {
	_, named := errors.AsType[*backup.Fault](outcome)
	return !named && errors.Is(outcome, backup.ErrDamaged) && !errors.Is(outcome, backup.ErrLedger)
}

// hasClusterToTell reports whether results should go to a running cluster. A default context does not count if the
// operator has named the backups, because they may be a copy, or those of another cluster.
func (s *Source) hasClusterToTell() bool { return s.Asked || s.NamesCluster }

var errOtherSigner = errors.New("the cluster has a different signer")

// tellCluster connects to the running cluster, and calls note if that has the signer whose backups were read. Otherwise
// it returns errOtherSigner.
func (s *Source) tellCluster(ctx context.Context,
	note func(context.Context, *client.Client, *admin.Backups) error) error {
	return s.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		b, err := admin.New(c).Backups(ctx)
		if err != nil {
			return err
		}
		if b.Signer != s.Series.Signer.String() {
			return errOtherSigner
		}
		return note(ctx, c, b)
	})
}

// reportVerified records in the cluster that a backup is intact. It returns an error only if the cluster has named the
// backups itself, and now does not answer.
func (s *Source) reportVerified(ctx context.Context, l *backup.List) error {
	if !s.hasClusterToTell() {
		return nil
	}
	err := s.tellCluster(ctx, func(ctx context.Context, c *client.Client, _ *admin.Backups) error {
		b, err := admin.New(c).NoteVerified(ctx, admin.Backup{Number: l.Number, Time: l.Time()})
		if err == nil && !b.Damage.Found.IsZero() {
			s.Say("damage was reported, and backups from before its repair do not count as verified: see sealmq " +
				"backup status")
		}
		return err
	})
	if err == nil {
		return nil
	}
	const untold = "could not record the verification in the cluster"
	if fail.Explain(err).Exit == fail.ExitDenied {
		s.Say("%s: %v", untold, err)
		s.Say("that takes an operator or a verifier")
		return nil
	}
	if !s.Asked || errors.Is(err, errOtherSigner) {
		s.Say("%s: %v", untold, err)
		return nil
	}
	return &fail.Error{
		Exit: fail.ExitUnreachable, Code: "unavailable", Again: true, Message: fmt.Sprintf("%s: %v", untold, err),
		Hint: "the backup is intact. Try again when the cluster is reachable",
	}
}

// reportDrill records a passed drill in the audit log, for security reports. The drill has passed even if that fails.
func (s *Source) reportDrill(ctx context.Context, l *backup.List) {
	if !s.hasClusterToTell() {
		return
	}
	err := s.tellCluster(ctx, func(ctx context.Context, c *client.Client, _ *admin.Backups) error {
		return admin.New(c).NoteDrill(ctx, l.Number)
	})
	if err != nil && !errors.Is(err, errOtherSigner) {
		s.Say("could not record the drill in the audit log: %v", err)
	}
}

// reportOlder tells the cluster if its own destination has lost the newest backup. It ignores any other address, which
// may be that of a copy that is behind.
func (s *Source) reportOlder(ctx context.Context, outcome error) error {
	var lost uint64
	err := s.tellCluster(ctx, func(_ context.Context, _ *client.Client, b *admin.Backups) error {
		if b.Destination == s.From {
			lost = min(api.BackupHead(b).Backup, s.Expect.Backup) // a later one may have been made since the listing
		}
		return nil
	})
	if err != nil || lost == 0 {
		return outcome
	}
	if _, err := s.Series.Backup(ctx, 0, backup.Head{Backup: lost}); !errors.Is(err, backup.ErrOlder) {
		return outcome
	}
	return s.ReportDamage(ctx, backup.MissingBackup(lost), outcome)
}

// ReportDamage tells the cluster of damaged files, so that it writes them again. It returns outcome, the error that
// has shown the damage, with advice on what follows.
func (s *Source) ReportDamage(ctx context.Context, d backup.Damage, outcome error) error {
	if !s.hasClusterToTell() || len(d.Names) == 0 {
		return outcome
	}
	err := s.tellCluster(ctx, func(ctx context.Context, c *client.Client, _ *admin.Backups) error {
		_, err := admin.New(c).NoteDamage(ctx, admin.BackupDamage{Backup: d.Backup, Whole: d.Whole, Names: d.Names})
		return err
	})
	advice := "the damage was reported, and the cluster is creating a backup that writes these files again.\nWait " +
		"for it with sealmq backup create, then verify again"
	switch {
	case err != nil:
		s.Warn(fmt.Sprintf("warning: could not report this damage to the cluster: %v", err))
		return outcome
	case d.Whole != 0:
		advice = fmt.Sprintf("only older backups are damaged: backup %d needs none of these files.\nThe older "+
			"backups cannot be repaired; they are eventually deleted by sealmq backup prune", d.Whole)
	}
	for _, name := range d.Names {
		if !backup.IsObject(name) {
			advice += ".\nIf a file in list/ or ledger/ is still damaged afterwards, move it out of the destination " +
				"manually"
			break
		}
	}
	// The outcome is left out of the chain, or its usual advice would replace this one.
	p := fail.Explain(ExplainFailure(outcome))
	return &fail.Error{Exit: p.Exit, Code: p.Code, Message: p.Message, Hint: advice}
}

// ReportFailedDrill records in the audit log that a drill has ended with an error, so that security reports stop
// relying on an earlier drill. A mistyped command says nothing about the backup, and --from may be mistyped too.
func (s *Source) ReportFailedDrill(ctx context.Context, outcome error, hasFrom bool) {
	exit := fail.Explain(ExplainFailure(outcome)).Exit
	mistyped := exit == fail.ExitUsage || s.Number != 0 && errors.Is(outcome, backup.ErrNoBackup)
	if !s.hasClusterToTell() || s.Signer == "" || mistyped || hasFrom && exit == fail.ExitUnreachable {
		return
	}
	err := s.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		if b, err := admin.New(c).Backups(ctx); err != nil || b.Signer != s.Signer {
			return err
		}
		return admin.New(c).NoteFailedDrill(ctx, s.Number)
	})
	if err != nil {
		s.Say("could not record the failed drill in the audit log: %v", err)
	}
}
