package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"slices"
	"time"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/report"
	"github.com/sealmq/sealmq/web/page"
)

func (c *Console) reportRoutes() []page.Route {
	return []page.Route{
		c.get("/report", readAccounts, showReport),
		c.get("/report/whole", readAccounts, showWholeReport),
	}
}

// reportLife is the age at which opening the page makes a new report.
const reportLife = time.Minute

// report returns the newest report. It is neither saved nor recorded in the audit log.
func (v *visit) report() (scan[*report.Report], error) {
	if _, err := v.status(); err != nil {
		return scan[*report.Report]{}, err
	}
	life := reportLife
	if IsRefresh(v.Request) { // A page that was left open must not read the whole cluster again and again.
		life = scanLife
	}
	return v.console.reports[v.Role].get(v, life, func(ctx context.Context) (*report.Report, error) {
		r, err := report.Gather(ctx, env, v.Client, report.Files{})
		if err == nil {
			r.Complete(nil)
		}
		return r, err
	}), nil
}

func showReport(v *visit) error {
	s, err := v.report()
	if err != nil {
		return err
	}
	d := struct {
		*visit
		Scan   scan[*report.Report]
		Report *reportView
	}{visit: v, Scan: s}
	if s.Value != nil {
		d.Report = &reportView{report.Saved{Report: *s.Value}}
	}
	return v.show("report", "Security report", d)
}

// reportView is a report as its page shows it.
type reportView struct{ report.Saved }

// CountListed returns the number of findings of a severity, as the list shows them.
func (r *reportView) CountListed(severity string) int {
	return len(slices.DeleteFunc(merged(r.Findings), func(f api.Finding) bool { return f.Severity != severity }))
}

// DescribeReason spells out why a control has failed. A reason is the id of a finding, or already a text.
func (r *reportView) DescribeReason(reason string) string {
	if i := slices.IndexFunc(r.Findings, func(f api.Finding) bool { return f.ID == reason }); i >= 0 {
		return r.Findings[i].Summary
	}
	return reason
}

// showWholeReport answers with the page that "sealmq report create" writes.
func showWholeReport(v *visit) error {
	s, err := v.report()
	if err != nil {
		return err
	} else if s.Value == nil {
		return v.Redirect(v.Site.Link("/report"))
	}
	html, err := s.Value.Page()
	if err != nil {
		return err
	}
	// That page has its style sheet inside, ahead of all data. The policy allows this sheet and nothing else.
	_, style, _ := bytes.Cut(html, []byte("<style>"))
	style, _, _ = bytes.Cut(style, []byte("</style>"))
	sum := sha256.Sum256(style)
	v.Writer.Header().Set("Content-Security-Policy", "default-src 'none'; base-uri 'none'; form-action 'none'; "+
		"frame-ancestors 'none'; style-src 'sha256-"+base64.StdEncoding.EncodeToString(sum[:])+"'")
	return v.Send(http.StatusOK, "text/html; charset=utf-8", html)
}
