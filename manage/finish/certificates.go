package finish

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// certificateGaps is what the register lacks of the cluster's certificates.
type certificateGaps struct {
	unfetched int                      // the certificates that only the cluster has
	doubted   []api.DoubtedCertificate // those that need a confirmation, whether they were fetched or not
	items     [][]byte                 // the name and the key of each doubted one, for the code
}

// findCertificateGaps compares the register with the cluster. Unlike a renewal, it stores nothing.
func (f *finisher) findCertificateGaps(ctx context.Context) (gaps certificateGaps, err error) {
	reported, err := ask(ctx, f, (*admin.Client).Certificates)
	if err != nil {
		return gaps, err
	}
	register := ca.OpenRegister(f.caDir)
	all := register.All()
	for _, der := range reported {
		c, err := pki.ParseCertificateDER(der)
		if err != nil || c.Name.Role == pki.Node || c.Name.Role == pki.Person { // The register learns none of these.
			continue
		}
		if register.ForKey(c) == nil && register.Check(c) == nil {
			all = append(all, &ca.Certificate{Certificate: c, Found: true})
			gaps.unfetched++
		}
	}
	gaps.doubted = []api.DoubtedCertificate{}
	for _, c := range all {
		name, why := c.Name.Principal(), register.Doubt(c)
		_, isTemporary, _ := c.Lifetime(f.caDir)
		isFormer := slices.Contains(f.listToRevoke(), name) && c.Issued.Before(f.restored)
		if why == "" || c.Blocked || c.Retired || isTemporary || isFormer {
			continue
		}
		gaps.doubted = append(gaps.doubted,
			api.DoubtedCertificate{Name: name, Issued: api.Time(c.Issued), Why: why, File: c.Copy})
		gaps.items = append(gaps.items, slices.Concat([]byte(name+" "), c.PublicKey()))
	}
	return gaps, nil
}

// certificatesTask is the step that does "sealmq renew".
type certificatesTask struct {
	*finisher
	isRenewed bool  // a renewal has run in this invocation
	lacking   error // what that renewal needs from the operator, besides the confirmation
}

func (f *finisher) newCertificatesStep() step {
	t := &certificatesTask{finisher: f}
	return step{name: certificatesStep, inspect: t.inspect, perform: t.perform}
}

func (t *certificatesTask) inspect(ctx context.Context) (api.FinishStep, error) {
	gaps, err := t.findCertificateGaps(ctx)
	if err != nil {
		return api.FinishStep{}, err
	}
	t.result.Certificates = gaps.doubted
	t.offerCode(certificatesPart, gaps.items)
	if waiting, found := t.findUnsettled(revocationsStep); found {
		return waiting, nil
	}
	missing, err := t.listOwnersWithoutCertificate(ctx)
	switch {
	case err != nil:
		return api.FinishStep{}, err
	case t.isConfirmed(certificatesPart, gaps.items):
		return describe(api.StepPlanned, "confirm %d certificate(s), and renew what is due", len(gaps.items)), nil
	case !t.isRenewed && (t.Yes || gaps.unfetched > 0 && len(gaps.items) == 0):
		return describe(api.StepPlanned, "fetch %d certificate(s) that only the cluster has, and renew what is due",
			gaps.unfetched), nil
	case len(gaps.items) > 0:
		return describeWaiting(t.adviseOnConfirming(), "%d certificate(s) are not renewed until you confirm them",
			len(gaps.items)), nil
	case missing != nil:
		return describeWaiting(missingAdvice, "these services own mailboxes, but have no certificate here: %s",
			strings.Join(missing, ", ")), nil
	case t.lacking != nil:
		return describe(api.StepWaiting, "%s", fail.Explain(t.lacking).Message), nil
	}
	return describe(api.StepDone, "no certificate waits, and every owner of a mailbox has one here"), nil
}

const missingAdvice = `copy each one's certificate or credentials file here, and run: sealmq renew FILE
after a restore with --new-ca, repeat its sealmq service add with --reissue instead
if it is no longer used, end its access: sealmq block NAME`

// listOwnersWithoutCertificate returns the unblocked principals that have a mailbox, but no certificate here.
func (t *certificatesTask) listOwnersWithoutCertificate(ctx context.Context) ([]string, error) {
	known, err := t.askPrincipals(ctx)
	if err != nil {
		return nil, err
	}
	blocks, err := t.askBlocks(ctx)
	if err != nil {
		return nil, err
	}
	for _, block := range blocks {
		delete(known.ByName, block.Principal)
	}
	var missing []string
	register := ca.OpenRegister(t.caDir)
	for name, p := range known.ByName {
		if p.Mailboxes > 0 && len(register.Of(name)) == 0 {
			missing = append(missing, name)
		}
	}
	slices.Sort(missing)
	return missing, nil
}

// perform renews what is due, which also fetches the certificates. It then renews the doubted ones by their files, if
// the code fits.
func (t *certificatesTask) perform(ctx context.Context) error {
	if err := t.renew(ctx, nil); err != nil {
		return err
	}
	t.isRenewed = true
	gaps, err := t.findCertificateGaps(ctx)
	if err != nil || !t.isConfirmed(certificatesPart, gaps.items) {
		return err
	}
	var files []string
	for _, c := range gaps.doubted {
		if c.File != "" {
			files = append(files, c.File)
		}
	}
	return t.renew(ctx, files)
}

// renew runs one renewal. It ignores the failures that the code cures, and notes those that only the operator can cure.
func (t *certificatesTask) renew(ctx context.Context, files []string) error {
	report, err := t.host.NewRenewal(t.caDir).Run(ctx, files)
	if err != nil {
		return err
	}
	gaps, err := t.findCertificateGaps(ctx)
	if err != nil {
		return err
	}
	var failed, lacking fail.Tally
	for _, f := range report.Failed {
		isListed := slices.ContainsFunc(gaps.doubted, func(c api.DoubtedCertificate) bool { return c.Name == f.Name })
		switch e, ok := errors.AsType[*ca.Error](f.Err); {
		case ok && e.Kind == ca.Unconfirmed && isListed:
		case ok && (e.Kind == ca.Unconfirmed || e.Kind == ca.NotFound):
			lacking.Add(f.Name, f.Err)
		default:
			failed.Add(f.Name, f.Err)
		}
	}
	if t.lacking == nil {
		t.lacking = lacking.Err()
	}
	return failed.Err()
}
