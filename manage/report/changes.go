package report

import (
	"fmt"
	"strings"
)

// An area is a list that two reports can differ in. It depends on a part.
type area struct {
	name, part string
	lines      func(*Report) []string
}

const areaRecorded = "recorded mailbox"

var areas = []area{
	{"finding", "", func(r *Report) (lines []string) {
		for _, f := range r.Findings {
			lines = append(lines, strings.TrimSpace(f.ID+" "+f.Subject))
		}
		return lines
	}},
	{"node", "", func(r *Report) []string { return formatItems(r.Nodes) }},
	{"principal", partPermissions, func(r *Report) []string { return formatItems(r.Principals) }},
	{"grant", partPermissions, func(r *Report) []string { return formatItems(r.Grants) }},
	{"block", partPermissions, func(r *Report) []string { return formatItems(r.Blocks) }},
	{"address rule", partPermissions, func(r *Report) []string { return formatItems(r.Addresses) }},
	{"account", partPermissions, func(r *Report) []string { return formatItems(r.People) }},
	{"retention", partMailboxes, func(r *Report) []string { return formatItems(r.Retention) }},
	{areaRecorded, partMailboxes, func(r *Report) []string { return r.Access.Recorded }},
}

// formatItems returns one line of text for each item, by which two reports are compared.
func formatItems[T interface{ text() string }](items []T) (lines []string) {
	for _, item := range items {
		lines = append(lines, item.text())
	}
	return lines
}

func (n Node) text() string        { return n.Name + " " + n.Version }
func (p Principal) text() string   { return p.Name }
func (b Block) text() string       { return fmt.Sprintf("%s, certificates before %s", b.Name, b.Before) }
func (a AddressRule) text() string { return a.Name + " from " + strings.Join(a.Ranges, ", ") }

func (p Person) text() string {
	return strings.Join(append([]string{p.Name, p.Role}, p.Methods...), ", ")
}

func (g Grant) text() string {
	return fmt.Sprintf("%s may %s on %s", g.Subject, strings.Join(g.Actions, ", "), g.Resource)
}

func (r Retention) text() string {
	p := r.Periods
	return fmt.Sprintf("TTL %s, dead letters %s, acknowledged %s",
		formatPeriod(p.TTL), formatPeriod(p.DeadKeep), formatPeriod(p.Keep))
}

// listChangesSince lists what only one of two reports has. It skips the areas that one of them could not read, because
// their items would seem to be new or gone.
func (r *Report) listChangesSince(previous *Report) {
	p := r.Previous
	p.Changes, p.Skipped = []Change{}, []string{}
	for _, a := range areas {
		if !a.isComparable(r, previous) {
			p.Skipped = append(p.Skipped, a.name)
			continue
		}
		now, then := a.lines(r), a.lines(previous)
		p.addMissing(a.name, true, now, then)
		if a.name == "finding" && r.mayHideFindings() { // A finding may only be hidden, and not resolved.
			p.Skipped = append(p.Skipped, "resolved finding")
			continue
		}
		p.addMissing(a.name, false, then, now)
	}
}

// isComparable reports whether both reports have the area from the same sources.
func (a area) isComparable(r, previous *Report) bool {
	switch {
	case a.name == areaRecorded && previous.Access.Recorded == nil:
		return false
	case a.name == "principal" && r.Unchecked[partRegister] != previous.Unchecked[partRegister]:
		return false
	}
	return r.Unchecked[a.part]+previous.Unchecked[a.part] == ""
}

// mayHideFindings reports whether any part other than the register could not be read.
func (r *Report) mayHideFindings() bool {
	for part := range r.Unchecked {
		if part != partRegister {
			return true
		}
	}
	return false
}

// addMissing adds a change for each line that others lacks.
func (p *Previous) addMissing(area string, added bool, lines, others []string) {
	known := map[string]bool{}
	for _, line := range others {
		known[line] = true
	}
	for _, line := range lines {
		if !known[line] {
			p.Changes, known[line] = append(p.Changes, Change{area, added, line}), true
		}
	}
}
