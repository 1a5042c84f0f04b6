package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// Source is a destination with backups, and what they are checked against. Set the fields of the first block, complete
// them with [Source.FollowKit] or [Source.AskCluster] if necessary, and call [Source.Read].
type Source struct {
	Env
	From, Signer, Head string      // as typed
	Number             uint64      // the backup that the operator has chosen; 0 for the newest
	Kit                *backup.Kit // may be nil
	KitFile            string
	NamesCluster       bool // the operator has named a cluster's context, which then gets the results

	IsLowerBound bool // the head is no more than the kit's, which may be far behind
	Asked        bool // the cluster has named the signer

	// Read sets these.
	Expect backup.Head
	Store  destination.Store
	Series *backup.Series

	storeCA []byte // from the kit
}

// AskCluster takes the signer from the running cluster, and also the destination and the head unless they are set. If
// current is set, a quorum must confirm them.
func (s *Source) AskCluster(ctx context.Context, current bool) error {
	b, err := s.AskBackups(ctx, current)
	const hint = "to work without the cluster, pass --kit FILE, or --from DESTINATION --signer KEY"
	switch {
	case err != nil:
		return fail.Advise(err, "act as an operator; "+hint)
	case b.Signer == "":
		return fail.NotFound("configure backups with sealmq backup init; "+hint, "this cluster has no backups")
	case cmp.Or(s.From, b.Destination) == "":
		return fail.Usage("missing --from DESTINATION: the cluster reveals its destination only to operators")
	}
	s.Asked, s.Signer = true, b.Signer
	s.From, s.Head = cmp.Or(s.From, b.Destination), cmp.Or(s.Head, api.BackupHead(b).String())
	return nil
}

// Read opens the destination, finds the backups of the signer, and calls run. It closes the destination afterwards.
func (s *Source) Read(ctx context.Context, run func(context.Context, *Source) error) error {
	signer, err := backup.ParseSigner(s.Signer)
	if err != nil {
		return fail.Usage("--signer: %v", err)
	}
	if s.Expect, err = backup.ParseHead(cmp.Or(s.Head, "0")); err != nil {
		return fail.Usage("--expect %s: %v", s.Head, err)
	}
	if s.From, err = ResolveAddress(s.From); err != nil {
		return err
	}
	if s.Store, err = destination.OpenTrusting(s.From, s.storeCA); errors.Is(err, destination.ErrAddress) {
		return fail.Usage("--from: %v", err)
	} else if err != nil {
		return &backup.Fault{Name: "the destination", State: backup.ErrUnread, Cause: err}
	}
	defer s.Store.Close()
	s.Series, err = backup.Find(ctx, s.Store, signer)
	if s.Kit != nil {
		err = s.checkKitFits(err)
	}
	if err != nil {
		return err
	}
	err = run(ctx, s)
	if newer := s.DescribeNewerSigner(); newer != "" && !s.Asked &&
		(errors.Is(err, backup.ErrOlder) || errors.Is(err, backup.ErrNoBackup) && s.Number == 0) {
		p := fail.Explain(ExplainFailure(err)) // The backups of a former signer are deleted in the end.
		return &fail.Error{Exit: p.Exit, Code: p.Code, Message: p.Message + "; " + newer, Hint: newerSignerHint}
	}
	return err
}

// ResolveAddress returns the address of a destination: a URL unchanged, and a directory as an absolute path.
func ResolveAddress(text string) (string, error) {
	if strings.Contains(text, ":/") {
		return text, nil
	}
	return filepath.Abs(text)
}

const newerSignerHint = "the cluster has since been restored. Use the kit that was created after that restore, or " +
	"pass the newer signer with --signer if you know that it is yours\nif that restore was a rehearsal, pass the " +
	"newer signer with --ignore-signer"

// DescribeNewerSigner names another incarnation of the cluster that has a newer backup, or returns "" if there is none.
func (s *Source) DescribeNewerSigner() string {
	other, newer := s.Series.NewerSigner()
	if !newer {
		return ""
	}
	return fmt.Sprintf("signer %s has a newer backup, created at %s", other.Signer, api.Time(other.Time))
}

// DescribeRollback returns the warning that the head is only a lower bound, so that a rollback would go unnoticed.
func (s *Source) DescribeRollback() string {
	return fmt.Sprintf("the head %s is only a lower bound, so this command cannot rule out a rollback of the "+
		"destination", s.Expect)
}

// clockSlack is how far this machine's clock may be from that of the destination, or behind a backup.
const clockSlack = 5 * time.Minute

// CheckClock returns an error if this machine's clock differs from the destination's, or is behind the time at which a
// backup was made. It reports whether the destination has a clock.
func (s *Source) CheckClock(ctx context.Context, made time.Time) (compared bool, err error) {
	there, err := s.Store.Now(ctx)
	wrong := func(other string, at time.Time) error {
		return &fail.Error{
			Exit: fail.ExitConflict, Code: "clock_skew", Hint: "correct the clock and try again. Nothing was changed",
			Message: fmt.Sprintf("this machine's clock shows %s, but %s %s", api.Time(time.Now()), other, api.Time(at)),
		}
	}
	switch {
	case err != nil:
		return false, &backup.Fault{Name: "the destination's clock", State: backup.ErrUnread, Cause: err}
	case !there.IsZero() && time.Since(there).Abs() > clockSlack:
		return true, wrong("the destination's clock shows", there)
	case time.Until(made) > clockSlack:
		return false, wrong("the backup was created later, at", made)
	}
	return !there.IsZero(), nil
}
