package doctor

import (
	"context"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// lastDays is the time before an expiry in which it is a problem, unless it is meant to happen.
const lastDays = 30 * 24 * time.Hour

// escalate returns a kind of finding about an expiry, as a problem if that is in its last days.
func (k Kind) escalate(until, now time.Time) Kind {
	if until.Sub(now) < lastDays {
		k.Severity, k.rank = Problem, clientEnded.rank
	}
	return k
}

// isTemporary reports whether a certificate, if it is that of a client, is meant to expire.
func isTemporary(c wire.CertificateInfo) bool {
	return !c.Authority && pki.IsTemporary(time.Duration(c.UntilMillis-c.FromMillis)*time.Millisecond)
}

// hasTemporaryCertificate reports whether a certificate on this host is temporary.
func (f *Facts) hasTemporaryCertificate() bool {
	for _, lives := range f.Certificates {
		if slices.ContainsFunc(lives, func(l pki.Life) bool { return isTemporary(wire.CertificateInfo(l)) }) {
			return true
		}
	}
	return false
}

// escalateOwnName makes a problem of the last days of this service's name, unless the service is temporary.
func (d *diagnosis) escalateOwnName() {
	for i, f := range d.findings {
		if f.ID == statementsEnding.ID && f.Subject == ownSubject && !d.hasTemporaryCertificate() {
			d.findings[i].Kind = f.escalate(d.OwnName.Ends, d.Now)
		}
	}
}

// askOverdueStatements sets f.Overdue. That reads all mailboxes, so it waits until the nodes report such a statement.
func (f *Facts) askOverdueStatements(ctx context.Context, c *client.Client) {
	hasEndingNames := func(n admin.NodeStatus) bool { return n.Info != nil && n.Info.SenderNames().Ending.Count > 0 }
	hasEndingOwners := f.Troubled != nil && f.Troubled.Counts[wire.TroubleSignatureEnding] > 0
	if f.Status == nil || !hasEndingOwners && !slices.ContainsFunc(f.Status.Nodes, hasEndingNames) {
		return
	}
	names, err := ReadNames(ctx, c, [32]byte{})
	if f.noteFailure("expiry of signed names", err); err != nil {
		return
	}
	certificates, err := admin.New(c).Certificates(ctx)
	f.noteFailure("expiry of signed names", err)
	f.Overdue = keepLasting(names.EndSoon, certificates)
}

// keepLasting returns the statements that are not meant to expire. certificates are those that are neither blocked nor
// retired.
func keepLasting(statements []*org.Statement, certificates [][]byte) []*org.Statement {
	isLasting := map[string]bool{}
	for _, der := range certificates {
		if c, err := pki.ParseCertificateDER(der); err == nil && !pki.IsTemporary(c.Until.Sub(c.Issued)) {
			isLasting[c.Name.Principal()] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(statements), func(s *org.Statement) bool {
		return s.IsTemporary() || !s.ForMany() && !isLasting[s.Subject]
	})
}

// checkOverdueStatements reports the signed names and titles that are in their last days. That replaces the warnings
// about them.
func (d *diagnosis) checkOverdueStatements() {
	if len(d.Overdue) == 0 {
		return
	}
	first := slices.MinFunc(d.Overdue, func(a, b *org.Statement) int { return a.Until.Compare(b.Until) })
	if k := statementsEnding.escalate(first.Until, d.Now); k.Severity == Problem {
		d.findings = slices.DeleteFunc(d.findings, func(f Finding) bool { return f.ID == k.ID && f.Subject == "" })
		d.add(k, "", "%d signed name(s) or title(s) are overdue, such as %s, whose mail stops at %s", len(d.Overdue),
			first.Subject, formatTime(first.Until.UnixMilli())).advise(renewStatements)
	}
}
