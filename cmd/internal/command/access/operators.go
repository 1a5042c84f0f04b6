package access

import (
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/organisation"
	"github.com/sealmq/sealmq/manage/renewal"
)

// NewRenewal returns the renewal that "sealmq renew" runs without flags, for the CAs in a directory.
func NewRenewal(a *cli.App, caDir string) *renewal.Renewal {
	return withApp(&renewal.Renewal{CA: caDir}, a)
}

// NewOrgOperator returns the operator that the commands of "sealmq org" use without flags.
func NewOrgOperator(a *cli.App) (*organisation.Operator, error) {
	o := &orgCommand{App: a}
	return &o.operator, o.prepare()
}
