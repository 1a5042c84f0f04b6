package report

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
)

var now = time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)

// sound returns a report in which every control with evidence is shown. text is the value of all its texts.
func sound(text string) *Report {
	event := Event{1, Time(now), text, text}
	return &Report{
		Kind: kind, Version: version, Cluster: text, At: Time(now), By: text, Program: text,
		Health:     string(admin.HealthOK),
		Unchecked:  map[string]string{},
		Findings:   []api.Finding{{ID: text, Severity: text, Summary: text, Subject: text, Evidence: text, Next: text}},
		Nodes:      slices.Repeat([]Node{{Name: text, State: text, Version: text, Zone: text, RootKey: text}}, 3),
		Principals: []Principal{{Name: text}}, Grants: []Grant{{text, []string{text}, text}},
		Blocks: []Block{{Name: text, By: text}}, Addresses: []AddressRule{{text, []string{text}}},
		Retention: []Retention{{Periods: Periods{TTL: 3600}}}, Backups: &Backups{Destination: text},
		Audit:  &Audit{Head: text, LastDrill: &event, Erasures: []Event{event}},
		People: []Person{{Name: text, Role: text, Methods: []string{text}}}, Access: Access{1, 1, text, "", nil},
		Previous: &Previous{
			File: text, Recorded: true, HasHead: true, Continues: true, Acts: map[string]int{text: 1},
			Changes: []Change{{text, true, text}},
		},
	}
}

// notShown returns the first words of the controls that are failed or not checked.
func notShown(r *Report) string {
	var all []string
	for _, c := range r.evaluateControls() {
		if c.Status != statusShown && c.Status != statusYours {
			all = append(all, strings.Fields(c.Topic)[0]+":"+c.Status)
		}
	}
	return strings.Join(all, " ")
}

func TestControls(t *testing.T) {
	var r *Report
	for i, test := range []struct {
		want   string
		change func()
	}{
		{"", func() {}},
		{"Least:failed", func() { r.Findings[0].ID = "grant_wide" }},
		{"Record:failed", func() { r.Audit.Broken = "why" }},
		{"Record:failed", func() { r.Previous.Continues = false }},
		{"", func() { r.Previous.Continues, r.Previous.HasHead = false, false }},
		{"Tested:failed", func() { r.Audit.LastDrill = nil }},
		{"Tested:failed", func() { r.At = Time(now.Add(drillWithin + time.Hour)) }},
		{"Availability:failed", func() { r.Nodes = r.Nodes[:2] }},
		{"Availability:failed", func() { r.Health = string(admin.HealthDegraded) }},
		{"Regular:failed", func() { r.Previous.Recorded = false }},
		{"Regular:not_checked", func() { r.Previous = nil }},
		{"Who:failed", func() { r.Access.Broken = "why" }},
		{"Who:not_checked", func() { r.Access.Mailboxes = 0 }},
		{"Who:not_checked", func() { r.Unchecked[partAccess] = "why" }},
		{"Who:not_checked Limited:not_checked", func() { r.Unchecked[partMailboxes] = "why" }},
		{"Who:not_checked Limited:failed", func() {
			r.Unchecked[partMailboxes], r.Findings[0].ID = "why", "time_held"
		}},
	} {
		r = sound("a")
		if test.change(); notShown(r) != test.want {
			t.Errorf("%d: %s, want %s", i, notShown(r), test.want)
		}
	}
}

func TestNothingIsShownWithoutEvidence(t *testing.T) {
	r := &Report{Nodes: make([]Node, 3), Unchecked: map[string]string{
		partNodes: "why", partPermissions: "why", partMailboxes: "why", partBackups: "why", partAudit: "why",
	}}
	for _, c := range r.evaluateControls() {
		if c.Status == statusShown {
			t.Errorf("%s is shown", c.Topic)
		}
	}
}

// A mistyped id or part would make a control that cannot fail.
func TestRulesNameWhatExists(t *testing.T) {
	parts := []string{
		partNodes, partPermissions, partMailboxes, partBackups, partAudit, partAccess, partRegister,
		"previous", "audited",
	}
	for _, rule := range rules {
		for id := range strings.FieldsSeq(rule.findings) {
			if !slices.ContainsFunc(doctor.Kinds(), func(k doctor.Kind) bool { return k.ID == id }) {
				t.Errorf("%s: there is no finding %s", rule.Topic, id)
			}
		}
		for part := range strings.FieldsSeq(rule.needs) {
			if !slices.Contains(parts, part) {
				t.Errorf("%s: there is no part %s", rule.Topic, part)
			}
		}
		if rule.Evidence != "" && !strings.Contains(pageTemplate, `id="`+rule.Evidence+`"`) {
			t.Errorf("%s: there is no section %s", rule.Topic, rule.Evidence)
		}
	}
}

func TestEveryControlIsBrokenForReal(t *testing.T) {
	script, err := os.ReadFile("../../cmd/sealmq/testdata/script/report_controls.txtar")
	for _, rule := range rules {
		if rule.Evidence != "" && !strings.Contains(string(script), "\nstdout '^"+rule.Topic+": failed") {
			t.Errorf("report_controls.txtar does not break %q (%v)", rule.Topic, err)
		}
	}
}

func TestNewestDrillDecides(t *testing.T) {
	r := sound("a")
	for _, act := range []string{audit.BackupDrillFailed, audit.BackupDrill} {
		r.Audit.addEvent(&admin.AuditEvent{Act: act, Time: now})
		if (notShown(r) == "") != (act == audit.BackupDrill) {
			t.Errorf("after %s: %q", act, notShown(r))
		}
	}
}

func TestOnlyItsAuthorRecordsAReport(t *testing.T) {
	s := &Saved{Report: *sound("viewer/a")}
	records := func(by string, after time.Duration) bool {
		detail := fmt.Sprintf("sha256=%x", s.Hash)
		return s.isRecordedBy(&admin.AuditEvent{Act: audit.Report, Detail: detail, By: by, Time: now.Add(after)})
	}
	if !records("viewer/a", time.Hour) || records("viewer/b", time.Hour) || records("viewer/a", 2*recordWithin) {
		t.Error("the wrong events count as the record of a report")
	}
}

func TestChanges(t *testing.T) {
	then, r := sound("a"), sound("a")
	r.Grants, r.Findings = append(r.Grants, Grant{"eve", []string{"send"}, ">"}), nil
	r.listChangesSince(then)
	if got := fmt.Sprint(r.Previous.Changes); got != "[{finding false a a} {grant true eve may send on >}]" {
		t.Errorf("the changes are %s", got)
	}
	r.Grants, r.Unchecked[partPermissions] = nil, "why"
	if r.listChangesSince(then); len(r.Previous.Changes) > 0 || !slices.Contains(r.Previous.Skipped, "grant") {
		t.Errorf("what was not read counts as gone: %+v", r.Previous)
	}
}

func TestOnlyTheNewestErasuresAreListed(t *testing.T) {
	var a Audit
	for n := range uint64(mostErasures + 5) {
		a.addEvent(&admin.AuditEvent{Number: n + 1, Act: audit.MailboxErase})
	}
	if a.Erased != mostErasures+5 || len(a.Erasures) != mostErasures || a.Erasures[0].Number != 6 {
		t.Errorf("%d of %d are listed, from %d", len(a.Erasures), a.Erased, a.Erasures[0].Number)
	}
}

func TestTextStaysText(t *testing.T) {
	r := sound(`"><script>alert(1)</script>`)
	r.Controls = r.evaluateControls()
	saved, err := Directory(t.TempDir()).Save(r)
	if err != nil {
		t.Fatal(err)
	}
	content, _ := os.ReadFile(saved.HTMLPath())
	page := strings.ToLower(string(content))
	if strings.Contains(page, "<script") || strings.Count(page, "&lt;script&gt;") < 30 {
		t.Errorf("the page is:\n%s", page)
	}
	if strings.Contains(page, "complian") {
		t.Error("the page speaks of compliance")
	}
	if loaded, err := Load(saved.Path); err != nil || loaded.Hash != saved.Hash || loaded.By != r.By {
		t.Errorf("the report comes back as %+v, %v", loaded, err)
	}
}
