package renewal

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/wire"
)

// UploadAdvice says how statements that were signed offline reach the cluster.
const UploadAdvice = "the cluster needs the signed names and titles too, or sends will fail. Copy org.pem and " +
	"signed/ to a machine that reaches it, and run there: sealmq org upload --ca DIR"

// canUpload reports whether the cluster may be given the renewal of a certificate. That of an operator needs the
// survey, which shows that no node would hand it to whoever has an expired one.
func (r *Renewal) canUpload(c *ca.Certificate) bool {
	return !slices.Contains(manuallyCopiedRoles, c.Name.Role) || r.surveyed != nil
}

// setUnattended gives the renewals the mark that r.Unattended asks for.
func (r *Renewal) setUnattended(wanted []*ca.Certificate) error {
	if r.Unattended == nil {
		return nil
	}
	for _, c := range wanted {
		if !slices.Contains(manuallyCopiedRoles, c.Name.Role) {
			return newRefusal("%s: services and nodes are always unattended", c.Name.Principal())
		}
		c.Certificate = c.AsUnattended(*r.Unattended)
	}
	return nil
}

// checkUndisputed returns an error if a certificate has a [ca.Dispute] that this run does not decide. Meanwhile,
// the cluster keeps its newer certificate, on which the holder may depend.
func (r *Renewal) checkUndisputed(c *ca.Certificate, named bool) error {
	var rights, keep, drop []string
	d := r.register.FindDispute(c)
	if d.Unattended {
		rights, keep, drop = []string{"unattended"}, []string{"--unattended"}, []string{"--unattended=false"}
	}
	if d.Lifetime {
		rights = append(rights, "not temporary")
		keep = append(keep, "--lifetime 365d")
		drop = append(drop, "--lifetime TIME")
	}
	if (!d.Unattended || r.Unattended != nil) && (!d.Lifetime || named && r.Life != 0) {
		return nil
	}
	return &ca.Error{Kind: ca.Unconfirmed, Message: fmt.Sprintf("the cluster has a newer certificate for this "+
		"key, which is %s. If an operator has made it so, run: sealmq renew %s %s. Otherwise run: "+
		"sealmq renew %s %[3]s",
		strings.Join(rights, " and "), strings.Join(keep, " "), c.Name.Principal(), strings.Join(drop, " "))}
}

// checkHeld returns an error if a service or a job would start with a certificate from the old CAs. It only names
// other holders, because a person can copy a certificate later without an outage.
func (r *Renewal) checkHeld() error {
	if r.surveyed == nil {
		r.Say("warning: the cluster was not asked which services still use the old CAs")
		return nil
	}
	var programs, others []string
	for _, c := range r.register.All() {
		kept, ok := r.surveyed.kept[string(c.PublicKey())]
		if !ok || c.Blocked || c.Retired || c.Name.Role == pki.Node || time.Now().After(c.Until) {
			continue
		}
		current, _ := (&ca.Certificate{Certificate: kept.Certificate}).Current(r.CA)
		switch {
		case current && (kept.held || kept.as != wire.KeptRenewal):
		case !r.Force && (c.Name.Role == pki.Service || c.Name.Role == pki.Issuing || c.IsUnattended()):
			programs = append(programs, c.Name.Principal())
		default:
			others = append(others, c.Name.Principal())
		}
	}
	if len(programs) > 0 {
		return &ca.Error{Kind: ca.Refused,
			Message: "these still use a certificate from the old CAs: " + strings.Join(programs, ", "),
			Hint: "let each connect once. If its files are read-only, first give it its new certificate, or run " +
				"sealmq service update FILE, deploy that, and restart what uses SEALMQ_CREDENTIALS. If it is out of " +
				"use, stop its renewals: sealmq renew --retire NAME. To finish anyway, add --force"}
	}
	if len(others) > 0 {
		r.Say("warning: these have not connected with their new certificates, which are in ca/issued: %s",
			strings.Join(others, ", "))
	}
	r.warnOfOldConnections()
	return nil
}

// warnOfOldConnections names running programs that may not have followed, although another host of their identity has.
func (r *Renewal) warnOfOldConnections() {
	var names []string
	for _, c := range r.surveyed.connected {
		if current, _ := (&ca.Certificate{Certificate: c}).Current(r.CA); !current {
			names = append(names, c.Name.Principal())
		}
	}
	if len(names) > 0 {
		r.Say("warning: these still have a connection that was opened with the old CAs: %s. Before the nodes get the "+
			"new CA files, restart each program that cannot reload its credentials. To find them: sealmq connection ls",
			strings.Join(slices.Compact(names), ", "))
	}
}
