package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
)

// Control is a topic of the standards, with what the report can show of it.
type Control struct {
	Topic string `json:"topic"`
	HIPAA string `json:"hipaa"` // sections of 45 CFR
	GDPR  string `json:"gdpr"`  // articles
	SOC2  string `json:"soc2"`  // Trust Services Criteria

	Status   string   `json:"status"`   // shown, failed, not_checked or yours
	Evidence string   `json:"evidence"` // the section of the report; empty if the status is yours
	Reasons  []string `json:"reasons"`  // why the status is failed or not_checked
	Yours    string   `json:"yours"`    // what remains the operator's task in any case
}

// The statuses of a control.
const (
	statusShown      = "shown"       // the report has evidence for SealMQ's share, and nothing speaks against it
	statusFailed     = "failed"      // something speaks against it
	statusNotChecked = "not_checked" // nothing speaks against it, but evidence is missing
	statusYours      = "yours"       // SealMQ has no share in it
)

// drillWithin is how long a restore drill counts.
const drillWithin = 365 * 24 * time.Hour

// A rule decides the status of a control.
type rule struct {
	Control
	needs    string               // the parts that the evidence comes from
	findings string               // the ids of the findings that speak against the control
	fault    func(*Report) string // anything else that speaks against it
}

var rules = []rule{
	{Control: Control{
		Topic: "Identification and authentication", HIPAA: "164.312(a)(2)(i), (d)", GDPR: "32(1)(b)",
		SOC2: "CC6.1, CC6.2", Evidence: "access",
		Yours: "Give each person and service an identity of its own, and protect its key. An operator's " +
			"certificate is one factor, so let people sign in at sealmq-web. Its passkeys and passwords have two " +
			"factors. If you use a provider, demand the second one in web.toml, and check that file with " +
			"sealmq doctor --web-config.",
	}, needs: "nodes permissions", findings: "ca_on_node issuer_on_node certificate_ended authority_ended"},
	{Control: Control{
		Topic: "Least privilege, and removal of access", HIPAA: "164.308(a)(3), (a)(4); 164.312(a)(1)",
		GDPR: "5(1)(f)", SOC2: "CC6.2, CC6.3", Evidence: "access",
		Yours: "Review the grants, and block the names of people who leave.",
	}, needs: "permissions nodes register", fault: (*Report).findGrantFault,
		findings: "grant_wide scraper_is_operator verify_job_is_operator account_unused"},
	{Control: Control{
		Topic: "Encryption of stored data", HIPAA: "164.312(a)(2)(iv)", GDPR: "25(1), 32(1)(a)", SOC2: "CC6.1",
		Evidence: "encryption", Yours: "Protect the root keys, the backup keys and the services' identities.",
	}, needs: "nodes", findings: "root_key_beside_data data_keys_old key_rotation_stuck"},
	{Control: Control{
		Topic: "Encryption and integrity in transit", HIPAA: "164.312(c)(1), (e)(1)", GDPR: "25(1), 32(1)(a)",
		SOC2: "CC6.7", Evidence: "encryption",
		Yours: "Protect the plaintext inside your services, and between a service and its sidecar.",
	}, needs: "nodes", findings: "ca_on_node classical_key_exchange"},
	{Control: Control{
		Topic: "Signed names of senders and recipients", HIPAA: "164.312(d)", GDPR: "32(1)(b)", SOC2: "CC6.1",
		Evidence: "findings", Yours: "Protect the organisation's key, and sign only keys that you have confirmed.",
	}, needs: "nodes permissions", findings: "names_unsigned org_key_replaced"},
	{Control: Control{
		Topic: "Hardened servers and boundaries", HIPAA: "164.308(a)(1)(ii)(B)", GDPR: "32(1)(b)",
		SOC2: "CC6.6, CC7.1", Evidence: "findings",
		Yours: "Maintain the firewalls and the operating systems, which a node cannot inspect.",
	}, needs: "nodes", findings: "any_proxy runs_as_root unconfined build_old versions_differ"},
	{Control: Control{
		Topic: "Record of administrative activity", HIPAA: "164.308(a)(1)(ii)(D), (a)(5)(ii)(C); 164.312(b)",
		SOC2: "CC7.2", Evidence: "audit",
		Yours: "Review the log, and keep its heads outside the cluster. It counts failed sign-ins, and the log of " +
			"sealmq-web has their addresses and accounts.",
	}, needs: "audit", fault: (*Report).findAuditFault},
	{Control: Control{
		Topic: "Who has read which messages", HIPAA: "164.312(b)", SOC2: "CC7.2", Evidence: "records",
		Yours: "Set audit=access on the mailboxes that need it. The records name services, so your services must " +
			"record which person has seen a message.",
	}, needs: "mailboxes access_records audit audited", fault: (*Report).findRecordsFault},
	{Control: Control{
		Topic: "Limited retention", GDPR: "5(1)(e), 25(2)", Evidence: "retention",
		Yours: "Decide whether these periods suit your purposes, and prune the backups.",
	}, needs: "mailboxes backups", findings: "time_held old_secrets"},
	{Control: Control{
		Topic: "Erasure", GDPR: "17", SOC2: "C1.2, P4.3", Evidence: "erasures",
		Yours: "Find the mailboxes that a request concerns, keep each erasure certificate, and destroy old disks.",
	}, needs: "audit backups", findings: "ledger_unshipped ledger_unapplied old_secrets disk_not_destroyed"},
	{Control: Control{
		Topic: "Backups", HIPAA: "164.308(a)(7)(ii)(A)", GDPR: "32(1)(c)", SOC2: "A1.2", Evidence: "backups",
		Yours: "Keep the destination at another site, under separate credentials.",
	}, needs: "backups", findings: "no_backups no_schedule backup_failing backup_damaged backup_was_damaged " +
		"backup_incomplete backup_unverified destination_unusable"},
	{Control: Control{
		Topic: "Tested recovery", HIPAA: "164.308(a)(7)(ii)(B), (D)", GDPR: "32(1)(c)", SOC2: "A1.3, CC7.5",
		Evidence: "backups", Yours: "Write the recovery plan, and rehearse it with your services.",
	}, needs: "audit backups", findings: "no_backups no_kit kit_outdated", fault: (*Report).findDrillFault},
	{Control: Control{
		Topic: "Availability and capacity", GDPR: "32(1)(b)", SOC2: "A1.1, A1.2", Evidence: "encryption",
		Yours: "Monitor the cluster. This report shows only one moment.",
	}, needs: "nodes", fault: (*Report).findRedundancyFault,
		findings: "no_quorum no_leader node_down voters_lost no_node_to_spare zone_holds_quorum " +
			"disk_full disk_filling"},
	{Control: Control{
		Topic: "Regular evaluation", HIPAA: "164.308(a)(8)", GDPR: "32(1)(d)", SOC2: "CC7.1", Evidence: "changes",
		Yours: "Read each report, and act on its findings.",
	}, needs: "audit previous", fault: (*Report).findPreviousFault},

	{Control: Control{
		Topic: "Risk analysis, responsibility and training", HIPAA: "164.308(a)(1)(ii)(A), (a)(2), (a)(5)(i)",
		Yours: "SealMQ's threat model can be one input.",
	}},
	{Control: Control{
		Topic: "Incident response", HIPAA: "164.308(a)(6)", SOC2: "CC7.3, CC7.4",
		Yours: "SealMQ can block a name and rotate keys. The procedure and the notifications are yours.",
	}},
	{Control: Control{
		Topic: "Emergency access and automatic logoff", HIPAA: "164.312(a)(2)(ii), (iii)",
		Yours: "Nobody can read a mailbox without its owner's identity, so keep a copy of that. sealmq-web signs " +
			"idle people out, but the connections of services and of operators' certificates have no logoff.",
	}},
	{Control: Control{
		Topic: "Physical access and malicious software", HIPAA: "164.308(a)(5)(ii)(B); 164.310", SOC2: "CC6.4, CC6.8",
		Yours: "These concern your hosts and sites.",
	}},
	{Control: Control{
		Topic: "Data minimization and right of access", GDPR: "5(1)(c), 15, 25(2)",
		Yours: "Only your services can read the messages. Nodes see the names of mailboxes, so keep personal data " +
			"out of those. \"sealmq metadata show\" lists what the cluster holds about a service or an account.",
	}},
	{Control: Control{
		Topic: "Documentation for six years", HIPAA: "164.316(b)(2)(i)",
		Yours: "The cluster keeps audit events for 400 days and access records for 90. Archive these reports, and " +
			"the output of \"sealmq audit export --access --follow\".",
	}},
}

// evaluateControls returns the controls with their statuses.
func (r *Report) evaluateControls() (controls []Control) {
	for _, rule := range rules {
		c := rule.Control
		against, missing := r.listViolations(&rule), r.listMissingEvidence(&rule)
		c.Status, c.Reasons = statusShown, []string{}
		switch {
		case c.Evidence == "":
			c.Status = statusYours
		case len(against) > 0:
			c.Status, c.Reasons = statusFailed, against
		case len(missing) > 0:
			c.Status, c.Reasons = statusNotChecked, missing
		}
		controls = append(controls, c)
	}
	return controls
}

// listViolations returns the findings and the fault that speak against a control.
func (r *Report) listViolations(rule *rule) (reasons []string) {
	for id := range strings.FieldsSeq(rule.findings) {
		if slices.ContainsFunc(r.Findings, func(f api.Finding) bool { return f.ID == id }) {
			reasons = append(reasons, id)
		}
	}
	if rule.fault != nil && rule.fault(r) != "" {
		reasons = append(reasons, rule.fault(r))
	}
	return reasons
}

// listMissingEvidence says which of the evidence that a control needs the report lacks, and why.
func (r *Report) listMissingEvidence(rule *rule) (reasons []string) {
	for part := range strings.FieldsSeq(rule.needs) {
		if part == "previous" && r.Previous == nil {
			reasons = append(reasons, "there is no earlier report")
		} else if part == "audited" && r.Access.Mailboxes == 0 && r.Unchecked[partMailboxes] == "" {
			reasons = append(reasons, "no mailbox has audit=access")
		} else if why := r.Unchecked[part]; why != "" {
			reasons = append(reasons, why)
		}
	}
	return reasons
}

// findAuditFault says why the audit log is broken or does not continue from the previous report, or returns "".
func (r *Report) findAuditFault() string {
	switch {
	case r.Audit == nil:
		return ""
	case r.Audit.Broken != "":
		return r.Audit.Broken
	case r.Previous != nil && r.Previous.HasHead && !r.Previous.Continues:
		return "the log lacks the head of the previous report"
	}
	return ""
}

// findGrantFault names a grant that restricts nobody. It need not be a finding, because it may only allow sending.
func (r *Report) findGrantFault() string {
	for _, g := range r.Grants {
		if strings.Trim(g.Subject+g.Resource, "*>.") == "" {
			return g.text()
		}
	}
	return ""
}

// findRecordsFault says why the access records are broken or have gaps since the previous report, or returns "".
func (r *Report) findRecordsFault() string {
	switch p := r.Previous; {
	case r.Access.Broken != "" || p == nil:
		return r.Access.Broken
	case p.RecordsLost != "":
		return "records were lost since the previous report: " + p.RecordsLost
	case len(p.Unrecorded) > 0:
		return fmt.Sprintf("the records were turned off for %d mailbox(es) since the previous report, such as %s",
			len(p.Unrecorded), p.Unrecorded[0])
	}
	return ""
}

// findDrillFault says that the newest restore drill has failed or that none is recent, or returns "".
func (r *Report) findDrillFault() string {
	a := r.Audit
	if a != nil && a.FailedDrill != nil {
		return "the newest restore drill has failed, at " + a.FailedDrill.At.String()
	}
	if a != nil && (a.LastDrill == nil || time.Time(r.At).Sub(time.Time(a.LastDrill.At)) > drillWithin) {
		return "no restore drill was recorded within a year"
	}
	return ""
}

// findRedundancyFault says that the cluster has fewer than three nodes or is unhealthy, or returns "".
func (r *Report) findRedundancyFault() string {
	if len(r.Nodes) < 3 {
		return "the cluster has fewer than three nodes"
	}
	if r.Health != string(admin.HealthOK) {
		return "the health of the cluster is " + r.Health
	}
	return ""
}

// findPreviousFault says that the audit log lacks the previous report or that its page was changed, or returns "".
func (r *Report) findPreviousFault() string {
	if r.Audit != nil && r.Previous != nil && !r.Previous.Recorded {
		return "the audit log lacks the hash of the previous report"
	}
	if r.Previous != nil && r.Previous.PageChanged {
		return pagePath(r.Previous.File) + " was changed"
	}
	return ""
}
