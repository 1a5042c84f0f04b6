package report

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/wire"
)

// mostErasures limits the erasures that a report lists.
const mostErasures = 100

// Files is what a report takes from outside the cluster.
type Files struct {
	Previous *Saved // nil for a first report
	// Issued has the time of the newest certificate of each principal, from the register beside the CAs. It is nil
	// without a register. The cluster knows a certificate only once it has been used.
	Issued map[string]time.Time
	// SigningKeys are the keys in the CA directory. It is nil if that cannot be read.
	SigningKeys []doctor.SigningKey
}

// Gather reads a cluster. It fails only if no node responds, if the client has no role, or if ctx ends.
func Gather(ctx context.Context, e ops.Env, c *client.Client, files Files) (*Report, error) {
	previous := files.Previous
	if !fail.HasRole(c.Principal()) {
		return nil, &fail.Error{
			Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
			Message: "only an operator or a viewer can create a report",
			Hint:    advice.AsOperator,
		}
	}
	f := doctor.NewFacts()
	f.Security = &doctor.Security{SigningKeys: files.SigningKeys}
	request, cancel := context.WithTimeout(ctx, e.Timeout)
	f.AskCluster(request, c)
	cancel()
	if f.Status == nil {
		return nil, cmp.Or(f.Unreachable, errors.New("the cluster has not reported its status"))
	}
	r := newReportFromFacts(f)
	r.By = c.Principal()
	r.addIssued(files.Issued)
	if previous != nil {
		if previous.Cluster != r.Cluster {
			return nil, fail.Usage("%s is a report of another cluster: choose another directory", previous.Path)
		}
		r.Previous = &Previous{File: previous.name(), At: previous.At, Acts: map[string]int{}}
		r.Previous.HasHead = previous.Audit != nil && previous.Audit.Events > 0
		r.Previous.PageChanged, _ = previous.hasChangedPage() // The page may have been archived.
	}
	if !f.Status.HasLeaders() {
		for _, part := range []string{partPermissions, partMailboxes, partAudit, partAccess} {
			r.Unchecked[part] = "a group has no leader that serves it"
		}
		return r, ctx.Err()
	}
	if err := r.readPeople(ctx, c); err != nil {
		r.Unchecked[partPermissions] = err.Error()
	}
	recording := newRecording(previous)
	if err := r.readRetention(ctx, c, recording); err != nil {
		r.Unchecked[partMailboxes] = err.Error()
	}
	if err := r.readAudit(ctx, e, c, previous, recording); err != nil {
		r.Unchecked[partAudit] = err.Error()
	}
	if previous != nil {
		r.Previous.Unrecorded = slices.Sorted(maps.Keys(recording.stopped))
	}
	if err := r.readAccess(ctx, e, c, previous); err != nil {
		r.Unchecked[partAccess] = err.Error()
	}
	return r, ctx.Err()
}

// newReportFromFacts returns a report with the parts that a security audit has read.
func newReportFromFacts(f *doctor.Facts) *Report {
	r := &Report{
		Kind: kind, Version: version, Cluster: f.Status.Cluster, At: Time(f.Now), Program: api.BuildVersion().Version,
		Unchecked: map[string]string{}, Findings: api.FindingsOf(doctor.WithoutMailboxes(doctor.Diagnose(f))),
		Principals: []Principal{}, Grants: []Grant{}, Blocks: []Block{}, Addresses: []AddressRule{},
		People: []Person{}, Retention: []Retention{}, Health: string(f.Status.Health),
		SigningKeys: f.Security.SigningKeys,
	}
	for _, n := range f.Status.Nodes {
		r.Nodes = append(r.Nodes, nodeOf(n, f.Keys))
		unchecked := func(x api.Finding) bool { return x.ID == "security_not_checked" && x.Subject == n.Node }
		if slices.ContainsFunc(r.Findings, unchecked) {
			r.Unchecked[partNodes] = "not all nodes have reported on their hosts and keys"
		}
	}
	if b := f.Status.Backups; b == nil {
		r.Unchecked[partBackups] = "no node has reported the backup status"
	} else if b.Signer != "" {
		r.Backups = &Backups{
			b.Destination, len(b.Recipients), int64(b.Schedule.Every.Seconds()), Time(b.Newest.Time),
			Time(b.Verified.Time), b.LedgerEntries - b.LedgerShipped,
		}
	}
	if f.Security.Read && f.Failed["blocks"]+f.Unchecked["blocks"] == "" {
		r.addPermissions(f.Security, f.Blocks)
	} else {
		r.Unchecked[partPermissions] = "the cluster has not returned the grants, blocks and address rules"
	}
	return r
}

// nodeOf describes a node with its version, its keys and the first expiry of its certificates.
func nodeOf(n admin.NodeStatus, keys []admin.NodeKeys) Node {
	d := Node{Name: n.Node, State: n.State, Version: n.Version, Zone: n.Zone}
	if i := slices.IndexFunc(keys, func(k admin.NodeKeys) bool { return k.Node == n.Node }); i >= 0 {
		d.RootKey, d.DataKeysMadeAt = keys[i].Root, Time(keys[i].Rotated)
	}
	if n.Info != nil && len(n.Info.Certificates) > 0 {
		first := slices.MinFunc(n.Info.Certificates, func(a, b wire.CertificateInfo) int {
			return cmp.Compare(a.UntilMillis, b.UntilMillis)
		})
		d.CertificateUntil = Time(time.UnixMilli(first.UntilMillis))
	}
	return d
}

// addPermissions copies the principals, grants, blocks and address rules into the report. It leaves out the nodes.
func (r *Report) addPermissions(s *doctor.Security, blocks []admin.Block) {
	for _, name := range slices.Sorted(maps.Keys(s.Principals.ByName)) {
		p, issued := s.Principals.ByName[name], time.Time{}
		for _, c := range p.Certificates {
			if c.Issued.After(issued) {
				issued = c.Issued
			}
		}
		if !strings.HasPrefix(name, "node/") {
			r.Principals = append(r.Principals, Principal{name, p.Mailboxes, Time(issued)})
		}
	}
	for _, g := range s.Grants {
		r.Grants = append(r.Grants, Grant{g.Subject, g.Actions, g.Resource})
	}
	slices.SortFunc(r.Grants, func(a, b Grant) int { return strings.Compare(a.text(), b.text()) })
	for _, b := range blocks {
		r.Blocks = append(r.Blocks, Block{b.Principal, Time(b.Before), b.By})
	}
	for _, a := range s.Addresses {
		rule := AddressRule{Name: a.Subject}
		for _, p := range a.Ranges {
			rule.Ranges = append(rule.Ranges, p.String())
		}
		r.Addresses = append(r.Addresses, rule)
	}
}

// addIssued adds the certificates of the register to the principals.
func (r *Report) addIssued(issued map[string]time.Time) {
	if issued == nil {
		r.Unchecked[partRegister] = "certificates that were never used are known only to the register beside the CAs"
		return
	}
	unknown := maps.Clone(issued)
	for i, p := range r.Principals {
		if issued[p.Name].After(time.Time(p.IssuedAt)) {
			r.Principals[i].IssuedAt = Time(issued[p.Name])
		}
		delete(unknown, p.Name)
	}
	for name, at := range unknown {
		if !strings.HasPrefix(name, "node/") {
			r.Principals = append(r.Principals, Principal{Name: name, IssuedAt: Time(at)})
		}
	}
	slices.SortFunc(r.Principals, func(a, b Principal) int { return strings.Compare(a.Name, b.Name) })
}

// readPeople adds the accounts of the cluster to the report.
func (r *Report) readPeople(ctx context.Context, c *client.Client) error {
	for a, err := range admin.New(c).Accounts(ctx, admin.AccountFilter{}) {
		if err != nil {
			return err
		}
		r.People = append(r.People, Person{a.Name, string(a.Role), append([]string{}, a.Methods...), Time(a.SignedIn)})
	}
	return nil
}

// readAccess verifies the access records of all mail groups.
func (r *Report) readAccess(ctx context.Context, e ops.Env, c *client.Client, previous *Saved) error {
	groups, err := ops.OpenAccess(ctx, e, c)
	var v ops.AuditVerifier
	if err == nil {
		err = v.VerifyCluster(ctx, groups)
	}
	if err != nil && fail.Explain(err).Exit != fail.ExitIntegrity {
		return err
	} else if err != nil {
		r.Access.Broken = err.Error()
	}
	result := v.Result()
	r.Access.Head = strings.TrimPrefix(result.Head, "0,")
	for _, chain := range result.Access {
		r.Access.Records += chain.Last + 1 - chain.First
	}
	return r.compareRecords(ctx, groups, previous)
}

// readRetention sums the mailboxes up by their retention periods. The report thus stays small and names no mailbox.
func (r *Report) readRetention(ctx context.Context, c *client.Client, recording *recording) error {
	sums, recorded := map[Periods]Retention{}, []string{}
	for m, err := range c.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return err
		}
		periods := Periods{TTL: int64(m.TTL.Seconds())}
		for _, s := range m.Settings {
			switch d, _ := s.Duration(); s.Setting {
			case wire.SettingDeadKeep:
				periods.DeadKeep = int64(d.Seconds())
			case wire.SettingKeep:
				periods.Keep = int64(d.Seconds())
			}
		}
		if code := mailboxCode(admin.AuditName(m.Name)); slices.Contains(m.Settings, client.AuditSetting(true)) {
			recorded = append(recorded, code)
		} else {
			recording.noteUnrecorded(code)
		}
		sum := sums[periods]
		sum.Periods, sum.Mailboxes = periods, sum.Mailboxes+1
		sum.Messages += m.Ready + m.Leased + m.Parked + m.Behind + m.Dead + m.Retained
		if oldest := time.Time(sum.OldestAt); !m.Oldest.IsZero() && (oldest.IsZero() || m.Oldest.Before(oldest)) {
			sum.OldestAt = Time(m.Oldest)
		}
		sums[periods] = sum
	}
	slices.Sort(recorded)
	r.Access.Mailboxes, r.Access.Recorded = len(recorded), recorded
	r.Retention = slices.AppendSeq(r.Retention, maps.Values(sums))
	slices.SortFunc(r.Retention, func(a, b Retention) int {
		x, y := a.Periods, b.Periods
		return cmp.Or(cmp.Compare(y.TTL, x.TTL), cmp.Compare(y.Keep, x.Keep), cmp.Compare(y.DeadKeep, x.DeadKeep))
	})
	return nil
}

// readAudit verifies the whole audit log, and takes drills, erasures and the proof of the previous report from it.
func (r *Report) readAudit(ctx context.Context, e ops.Env, c *client.Client, previous *Saved, recording *recording,
) error {
	log, err := ops.OpenAudit(ctx, e, c)
	if err != nil {
		return err
	}
	a, chain := &Audit{Erasures: []Event{}}, &ops.AuditChain{}
	err = log.Walk(ctx, chain, func(e *admin.AuditEvent) error {
		a.addEvent(e)
		if previous != nil && r.Previous.noteEvent(e, previous) {
			recording.noteEvent(e)
		}
		return nil
	})
	if err != nil && fail.Explain(err).Exit != fail.ExitIntegrity {
		return err
	} else if err != nil {
		a.Broken = err.Error()
	}
	a.Head, r.Audit = chain.Result().Head, a
	return nil
}

// addEvent counts an audit event, and keeps it if it is a restore drill or one of the latest erasures.
func (a *Audit) addEvent(e *admin.AuditEvent) {
	a.Events++
	if a.Events == 1 {
		a.FirstAt = Time(e.Time)
	}
	switch event := (Event{e.Number, Time(e.Time), e.By, e.Detail}); e.Act {
	case audit.BackupDrill:
		a.LastDrill, a.FailedDrill = &event, nil
	case audit.BackupDrillFailed:
		a.FailedDrill = &event
	case audit.MetadataErase:
		a.Forgotten++
	case audit.MailboxErase:
		a.Erased, a.Erasures = a.Erased+1, append(a.Erasures[max(len(a.Erasures)+1-mostErasures, 0):], event)
	}
}

// noteEvent notes whether an audit event records the previous report or is its head, and counts the event if it is
// newer than that report. It reports whether it is newer.
func (p *Previous) noteEvent(e *admin.AuditEvent, saved *Saved) (isNew bool) {
	if saved.isRecordedBy(e) {
		p.Recorded = true
	}
	if p.HasHead && !p.Continues && saved.Audit.Head == fmt.Sprintf("%d:%x", e.Number, e.Hash) {
		p.Continues = true
		clear(p.Acts) // The head is more exact than the time.
	} else if p.Continues || e.Time.After(time.Time(saved.At)) {
		p.Acts[e.Act]++
		return true
	}
	return false
}
