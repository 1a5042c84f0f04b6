package provision

import (
	"context"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/renewal"
)

// Renew runs a renewal and returns its document. If only some certificates fail, it returns both the document and an
// error.
func Renew(ctx context.Context, r *renewal.Renewal, args []string) (*api.CertificateList, error) {
	report, err := r.Run(ctx, args)
	if err != nil {
		return nil, err
	}
	results := fail.Tally{Done: report.Done}
	for _, f := range report.Failed {
		results.Add(f.Name, f.Err)
	}
	if len(report.Items) == 0 && report.Selected > 0 {
		return nil, results.Err()
	}
	d := &api.CertificateList{Kind: "CertificateList", Items: []api.CertificateItem{}}
	for _, i := range report.Items {
		d.Items = append(d.Items, api.CertificateItem{
			Name: i.Name, Files: i.Files, Until: api.Time(i.Until), Renewed: i.Renewed, Blocked: i.Blocked,
			Temporary: i.Temporary, Retired: i.Retired, Unconfirmed: i.Unconfirmed, Missing: i.Missing,
		})
	}
	return d, results.Err()
}
