package finish

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
)

// formerIdentities are the principals whose keys were on the lost CA machine. The verify job was an operator up to
// version 0.4.0.
var formerIdentities = []string{"operator/admin", "operator/verify", "viewer/verify", "viewer/report"}

// listToRevoke returns the former identities, except those of the jobs that run elsewhere.
func (f *finisher) listToRevoke() []string {
	return slices.DeleteFunc(slices.Clone(formerIdentities), func(principal string) bool {
		_, job, _ := strings.Cut(principal, "/")
		return slices.Contains(f.Elsewhere, job)
	})
}

// revocations sorts the principals that are not blocked since the restore.
type revocations struct {
	due   []string // a block revokes only certificates from before the restore
	mixed []string // it has a former certificate, but a block would also revoke or miss one from after the restore
}

// findRevocations compares the cluster's blocks with the certificates that the cluster and the register know.
func (f *finisher) findRevocations(ctx context.Context) (r revocations, err error) {
	blocks, err := f.askBlocks(ctx)
	if err != nil {
		return r, err
	}
	blockedBefore := map[string]time.Time{}
	for _, b := range blocks {
		blockedBefore[b.Principal] = b.Before
	}
	known, err := f.askPrincipals(ctx)
	if err != nil {
		return r, err
	}
	register := ca.OpenRegister(f.caDir)
	for _, name := range f.listToRevoke() {
		switch hasFormer, hasNew := f.classifyCertificates(name, blockedBefore[name], register, known); {
		case !blockedBefore[name].Before(f.restored):
		case !hasNew:
			r.due = append(r.due, name)
		case hasFormer:
			r.mixed = append(r.mixed, name)
		}
	}
	return r, nil
}

// classifyCertificates reports whether a principal has an unblocked certificate of the former cluster, and whether it
// has one from after the restore besides that of this invocation.
func (f *finisher) classifyCertificates(name string, blockedBefore time.Time, register *ca.Register,
	known *admin.Principals) (hasFormer, hasNew bool) {
	note := func(issued time.Time, isKeyHere bool) {
		isOwn := name == f.client.Principal() && issued.Equal(f.ownIssued) && isKeyHere
		switch {
		case issued.Before(blockedBefore), isOwn:
		case issued.Before(f.restored):
			hasFormer = true
		default: // A key that is not here may be a former one that "sealmq renew" has renewed.
			hasFormer, hasNew = hasFormer || !isKeyHere, true
		}
	}
	for _, c := range register.Of(name) {
		note(c.Issued, len(c.Files) > 0)
	}
	if p := known.ByName[name]; p != nil {
		for _, c := range p.Certificates {
			note(c.Issued, true)
		}
	}
	return hasFormer, hasNew
}

func (f *finisher) inspectRevocations(ctx context.Context) (api.FinishStep, error) {
	r, err := f.findRevocations(ctx)
	switch {
	case err != nil:
		return api.FinishStep{}, err
	case r.due != nil:
		return describe(api.StepPlanned, "revoke the former certificates of %s", strings.Join(r.due, ", ")), nil
	case r.mixed != nil:
		return describeWaiting(f.adviseOnMixed(r.mixed[0]),
			"%s has a former key, but also a certificate from after the restore, which a block cannot tell apart",
			r.mixed[0]), nil
	}
	return describe(api.StepDone, "the former certificates of %s are revoked",
		strings.Join(f.listToRevoke(), ", ")), nil
}

// adviseOnMixed returns the commands that revoke all present certificates of a principal, and renew the one whose key
// is on this machine.
func (f *finisher) adviseOnMixed(name string) string {
	block := "end the access of all of them: sealmq block " + name
	for _, c := range ca.OpenRegister(f.caDir).Of(name) {
		switch {
		case len(c.Files) == 0:
		case name == f.client.Principal(): // The block spares the caller's own certificate, and all newer ones.
			return fmt.Sprintf("make yours the newest: sealmq renew %s\nthen end the access of the others: sealmq "+
				"block %s", shell.Quote(c.Files[0]), name)
		default:
			_, job, _ := strings.Cut(name, "/")
			return fmt.Sprintf("%s\nthen give the job a new identity: delete %s, and add --job %s", block,
				shell.Quote(filepath.Dir(c.Files[0])), job)
		}
	}
	return block + "\nif its job still runs on another machine, add --elsewhere instead"
}

// revokeFormer does "sealmq block" for each principal that is due.
func (f *finisher) revokeFormer(ctx context.Context) error {
	r, err := f.findRevocations(ctx)
	if err != nil {
		return err
	}
	for _, name := range r.due {
		ctx, cancel := f.RequestContext(ctx)
		err := f.host.Block(ctx, name)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
