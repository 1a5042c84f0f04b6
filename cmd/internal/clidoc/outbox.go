package clidoc

import (
	"strings"

	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
)

// OutboxInit is the result of "outbox init".
type OutboxInit struct {
	Kind     string `json:"kind"`
	Schema   string `json:"schema"`
	Created  bool   `json:"created"`
	Upgraded bool   `json:"upgraded"`
	SQL      string `json:"sql,omitempty"` // with --print
}

func (d OutboxInit) Render(p *api.Page) {
	switch {
	case d.SQL != "":
		p.Line("%s", strings.TrimSuffix(d.SQL, "\n"))
	case d.Created:
		p.Line("created the outbox and the inbox in the schema %s", d.Schema)
	case d.Upgraded:
		p.Line("upgraded the tables in the schema %s; replace the relays next, and then the libraries", d.Schema)
	default:
		p.Line("the schema %s already has the outbox and the inbox", d.Schema)
	}
}

// OutboxChange counts the rows that a command has retried, dropped or resent.
type OutboxChange struct {
	Kind     string `json:"kind"`
	Action   string `json:"action"`
	Rows     int64  `json:"rows"`
	SentRows int64  `json:"sent_rows"` // that drop has deleted too
	// Twice counts the rows that can take effect twice, because another service may have sent them already.
	Twice int64 `json:"twice,omitempty"`
	// Left has the destinations that match the pattern of a drop, and still have rows.
	Left []string `json:"left,omitempty"`
}

func (d OutboxChange) Render(p *api.Page) {
	if d.Action == "drop" {
		p.Line("rows dropped: %s unsent, %s sent", human.Count(d.Rows), human.Count(d.SentRows))
		return
	}
	p.Line("rows to %s: %s", d.Action, human.Count(d.Rows))
}

// OutboxStatus describes what waits in an outbox.
type OutboxStatus struct {
	Kind         string              `json:"kind"`
	OK           bool                `json:"ok"`
	Relay        bool                `json:"relay"`   // a relay holds the lease
	Waiting      int64               `json:"waiting"` // without the held rows
	Held         int64               `json:"held"`
	OldestS      int64               `json:"oldest_s"`
	Expired      int64               `json:"expired"` // among the kept rows
	Repair       *OutboxRepair       `json:"repair,omitempty"`
	Loss         *OutboxLoss         `json:"loss,omitempty"`
	Destinations []OutboxDestination `json:"destinations"`
	Findings     []OutboxFinding     `json:"findings"`
	Warnings     []OutboxFinding     `json:"warnings"` // These change neither OK nor the exit code.
}

// OutboxRepair is the last repair of a restore.
type OutboxRepair struct {
	At            api.Time `json:"at"`
	RecoveryPoint api.Time `json:"recovery_point"` // null if it is unknown
	Exact         bool     `json:"exact"`
	Rows          int64    `json:"rows"`
}

// OutboxLoss is the period of the rows that a backup may lack, and that the relay has not repeated.
type OutboxLoss struct {
	From  api.Time `json:"from"` // null if it has no beginning
	Until api.Time `json:"until"`
}

// OutboxDestination describes the unsent rows of a mailbox or topic.
type OutboxDestination struct {
	Destination string          `json:"destination"`
	Waiting     int64           `json:"waiting"`
	Held        int64           `json:"held"`
	OldestS     int64           `json:"oldest_s"`
	Problem     string          `json:"problem"` // the code of the first problem
	Problems    []OutboxProblem `json:"problems"`
}

// OutboxProblem says why rows are held, or why their destination waits.
type OutboxProblem struct {
	Code    string     `json:"code"`
	Detail  string     `json:"detail"`
	Held    bool       `json:"held"`
	Rows    int64      `json:"rows"`
	FirstID api.Uint64 `json:"first_id"`
}

// OutboxFinding is a reason why the status fails, or a warning.
type OutboxFinding struct {
	Code string `json:"code"`
	Text string `json:"text"`
}

func (d OutboxStatus) Render(p *api.Page) {
	rows := [][]string{{"relay", "none"}, {"waiting", human.Count(d.Waiting)}, {"held", human.Count(d.Held)}}
	if d.Relay {
		rows[0][1] = "running"
	}
	if d.Expired > 0 {
		rows = append(rows, []string{"expired", human.Count(d.Expired)})
	}
	if r := d.Repair; r != nil {
		text := r.At.String() + ", " + human.Count(r.Rows) + " rows repeated"
		if !r.Exact {
			text += "; the backup is not known to be exact"
		}
		rows = append(rows, []string{"last repair", text})
	}
	p.Table(nil, rows)
	if len(d.Destinations) > 0 {
		p.Line("")
	}
	api.Tabulate(p, d.Destinations, "DESTINATION, WAITING, HELD, OLDEST, PROBLEM", func(to OutboxDestination) []string {
		return []string{
			to.Destination, human.Count(to.Waiting), human.Count(to.Held), human.Span(to.OldestS), to.Problem,
		}
	})
	for _, to := range d.Destinations {
		for _, problem := range to.Problems {
			p.Line("\n%s, from row %s: %s", to.Destination, problem.FirstID, problem.Code)
			for line := range strings.SplitSeq(problem.Detail, "\n") {
				p.Line("  %s", line)
			}
		}
	}
	for _, f := range d.Findings {
		renderParagraph(p, f.Text)
	}
	for _, w := range d.Warnings {
		renderParagraph(p, "Warning: "+w.Text)
	}
}

// renderParagraph prints an empty line, and then the lines of a text.
func renderParagraph(p *api.Page, text string) {
	p.Line("")
	for line := range strings.SplitSeq(text, "\n") {
		p.Line("%s", line)
	}
}
