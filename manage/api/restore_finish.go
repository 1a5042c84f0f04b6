package api

import (
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
)

// The states of a [FinishStep].
const (
	StepDone    = "done"
	StepPlanned = "planned" // --yes does it
	StepWaiting = "waiting" // it needs the operator, or another step
	StepFailed  = "failed"
	StepSkipped = "skipped" // there is nothing to do on this machine
)

// BackupFinish is the result of "backup finish".
type BackupFinish struct {
	Kind     string       `json:"kind"`
	Plan     bool         `json:"plan"`     // nothing was changed
	Finished bool         `json:"finished"` // every step is done or skipped
	Steps    []FinishStep `json:"steps"`

	// These wait for the operator's confirmation with Code.
	Names        []Statement          `json:"unconfirmed_names"`
	History      []Statement          `json:"unconfirmed_history"`
	Certificates []DoubtedCertificate `json:"unconfirmed_certificates"`
	Code         string               `json:"code,omitempty"`

	RehearsalSigns []string   `json:"rehearsal_signs"`
	Clocks         Clocks     `json:"clocks"`
	Doctor         *Diagnosis `json:"doctor,omitempty"` // absent from a plan
	Next           string     `json:"next,omitempty"`   // the command that continues, without the code
}

// FinishStep is one of the tasks that remain after a restored cluster was opened.
type FinishStep struct {
	Name   string `json:"name"`
	State  string `json:"state"`
	Detail string `json:"detail"`
	Next   string `json:"next,omitempty"`
}

// IsSettled reports whether nothing remains of the step.
func (s FinishStep) IsSettled() bool { return s.State == StepDone || s.State == StepSkipped }

// DoubtedCertificate is a certificate that only the cluster has, and that is renewed only after a confirmation.
type DoubtedCertificate struct {
	Name   string `json:"name"`
	Issued Time   `json:"issued_at"`
	Why    string `json:"why"`
	File   string `json:"file,omitempty"` // absent until the certificate was fetched
}

// Clocks has the times of a cluster's nodes and of this machine.
type Clocks struct {
	TimeState
	Here  Time        `json:"here"`
	Nodes []NodeClock `json:"nodes"`
}

// NodeClock is the time of a node. A node reports only a large difference from the other nodes.
type NodeClock struct {
	Node string `json:"node"`
	Time Time   `json:"time"` // null if it is unknown
}

// ClocksOf returns the times in a status, when this machine's clock shows now.
func ClocksOf(s *admin.Status, now time.Time) Clocks {
	d := Clocks{TimeState: TimeStateOf(s), Here: Time(now.Round(time.Second)), Nodes: []NodeClock{}}
	for _, n := range s.Nodes {
		clock := NodeClock{Node: n.Node}
		if n.Info != nil && s.TimeAhead == 0 { // A time that is ahead says nothing about the clocks.
			ahead := time.Duration(n.Info.AheadMillis)*time.Millisecond - s.ClockAhead
			clock.Time = Time(now.Add(ahead).Round(time.Second))
		}
		d.Nodes = append(d.Nodes, clock)
	}
	return d
}

func (d Clocks) Render(p *Page) {
	rows := [][]string{{"this machine", d.Here.String()}}
	for _, n := range d.Nodes {
		rows = append(rows, []string{n.Node, n.Time.String()})
	}
	p.Table([]string{"CLOCK", "TIME"}, rows)
	if d.renderWarning(p); d.TimeState == (TimeState{}) {
		p.Line("there is no clock hold")
	}
}

func (d BackupFinish) Render(p *Page) {
	var rows [][]string
	for _, s := range d.Steps {
		text := s.Detail
		if s.Next != "" {
			text += "\nnext: " + s.Next
		}
		name, state := s.Name, s.State
		for line := range strings.SplitSeq(text, "\n") {
			rows, name, state = append(rows, []string{name, state, line}), "", ""
		}
	}
	p.Table([]string{"STEP", "STATE", ""}, rows)
	d.renderUnconfirmed(p)
	p.Line("")
	d.Clocks.Render(p)
	if d.Doctor != nil {
		p.Line("\nsealmq doctor reports:")
		d.Doctor.Render(p)
	}
	if len(d.RehearsalSigns) > 0 {
		p.Line("\nThis may be a rehearsal, which must not be finished:\n  %s", strings.Join(d.RehearsalSigns, "\n  "))
		p.Line("If the former cluster has stopped permanently, add --not-rehearsal.")
	}
	switch {
	case d.Finished:
		p.Line("\nthe restore is finished")
	case d.Plan:
		p.Line("\nnothing was changed\nnext:  %s", d.Next)
	default:
		p.Line("\nthe restore is not finished yet\nnext:  %s", d.Next)
	}
	if d.Code != "" {
		p.Line("if you have checked the names and certificates above, add: --confirm %s", d.Code)
	}
}

// renderUnconfirmed prints the names, titles and certificates that wait for the operator.
func (d BackupFinish) renderUnconfirmed(p *Page) {
	if len(d.Names) > 0 {
		p.Line("\nOnly a node vouches for these names and titles. Remove each wrong one with sealmq org withdraw:")
		StatementList{Items: d.Names}.Render(p)
	}
	if len(d.History) > 0 {
		p.Line("\nOnly a node vouches for these former keys, which count only for stored messages:")
		StatementList{Items: d.History}.Render(p)
	}
	if len(d.Certificates) > 0 {
		p.Line("\nOnly the cluster has these certificates. To let one expire, continue without --confirm, and then " +
			"run: sealmq renew --retire FILE")
		Tabulate(p, d.Certificates, "NAME, ISSUED, REASON FOR DOUBT, FILE", func(c DoubtedCertificate) []string {
			return []string{c.Name, c.Issued.String(), c.Why, c.File}
		})
	}
}
