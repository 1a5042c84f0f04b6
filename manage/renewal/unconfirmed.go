package renewal

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/ca"
)

// CheckConfirmed says so if statements wait for an operator in the directory dir, or if its register lacks some that
// the cluster has. Once one of them is due for renewal, it returns an error instead. signer may be nil.
func CheckConfirmed(signer *ca.Organisation, dir string, lacking []*org.Statement,
	say func(format string, args ...any)) error {
	if !signer.CanSign() {
		return nil
	}
	if signer.IsFromKit() {
		return &ca.Error{Kind: ca.Unconfirmed, Message: ca.ErrUnconfirmed.Error()}
	}
	waiting, _, err := signer.Unconfirmed()
	all := append(waiting, signer.WithoutWaiting(lacking)...)
	if err != nil || len(all) == 0 {
		return err
	}
	first := slices.MinFunc(all, func(a, b *org.Statement) int { return a.Until.Compare(b.Until) })
	message := fmt.Sprintf("the register lacks %d name(s) or title(s) from the cluster or its backup, and one about "+
		"%s is valid only until %s. They are signed again only after you have confirmed them. %s", len(all),
		first.Subject, first.Until.UTC().Format(time.DateOnly), AdviseAdopting(dir))
	if slices.ContainsFunc(all, func(s *org.Statement) bool { return s.Due(time.Now()) }) {
		return &ca.Error{Kind: ca.Unconfirmed, Message: message}
	}
	say("%s", message)
	return nil
}

// AdviseAdopting returns the sentence with the command that lists what the register in a directory lacks.
func AdviseAdopting(dir string) string {
	return "To list them, run: sealmq org adopt --ca " + shell.Quote(dir)
}

// checkRegister records a failure if the register leaves a statement to expire that is due, and otherwise only warns. A
// run for named certificates does not ask the cluster, and never fails for this.
func (r *Renewal) checkRegister(ctx context.Context, named bool) {
	if !named && !r.signer.CanSign() {
		if err := r.checkEnding(ctx); err != nil {
			r.report.addOutcome("signed names and titles", err)
		}
		return
	}
	var lacking []*org.Statement
	var err error
	if !named {
		lacking, err = r.fetchLacking(ctx)
	}
	if err != nil {
		r.report.addOutcome("the cluster's signed names and titles", err)
	}
	if err := CheckConfirmed(r.signer, r.CA, lacking, r.Say); err != nil && !named {
		r.report.addOutcome("signed names and titles", err)
	}
}

// FindLacking returns the statements that [Renewal.Run] would report as lacking in the register of signer.
func (r *Renewal) FindLacking(ctx context.Context, signer *ca.Organisation) (_ []*org.Statement, err error) {
	r.register, r.signer = ca.OpenRegister(r.CA), signer
	if r.cluster, err = r.reachCluster(); err != nil {
		return nil, err
	}
	defer r.cluster.close()
	if !r.cluster.isReachable(ctx) {
		return nil, &ca.Error{Kind: ca.Unreachable, Err: errUnreachable, Message: errUnreachable.Error(),
			Hint: "run this command again when the cluster is up"}
	}
	if r.surveyed, err = r.surveyCluster(ctx); err != nil {
		return nil, err
	}
	return r.fetchLacking(ctx)
}

// fetchLacking compares the register with the statements of the surveyed cluster. It finds nothing without the
// organisation's key, or offline.
func (r *Renewal) fetchLacking(ctx context.Context) ([]*org.Statement, error) {
	if !r.signer.CanSign() || r.surveyed == nil {
		return nil, nil
	}
	reported, err := r.cluster.listStatements(ctx, r.Timeout)
	if err != nil {
		return nil, err
	}
	return r.signer.FindLacking(reported, r.register, r.surveyed.blocks)
}
