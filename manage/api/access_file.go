package api

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
)

// AccessLastLine ends an access file. A file without it may have been cut off.
const AccessLastLine = "# End of the access file. Keep this line last."

// Access is the result of "service export". Its text is an access file.
type Access struct {
	Kind              string          `json:"kind"`
	DefaultQuotaBytes uint64          `json:"default_quota_bytes"` // 0 if there is none
	Services          []ServiceAccess `json:"services"`
}

// ServiceAccess is what a service may do.
type ServiceAccess struct {
	Name       string        `json:"name"`   // may be a pattern
	Owns       []string      `json:"owns"`   // each has a manage grant and a verified title
	Sends      []string      `json:"sends"`  // each has a send grant without limits
	Titles     []string      `json:"titles"` // the other verified titles
	Grants     []AccessGrant `json:"grants"` // the other grants
	QuotaBytes uint64        `json:"quota_bytes"`
}

// AccessGrant is a grant in an access file.
type AccessGrant struct {
	Actions  []string `json:"actions"`
	Resource string   `json:"resource"`
	Rate     Rate     `json:"rate,omitzero"`
	Bytes    Rate     `json:"bytes,omitzero"`
}

func (d Access) Render(p *Page) {
	p.Line("# SealMQ access file. Apply it with: sealmq service apply FILE")
	if d.DefaultQuotaBytes > 0 {
		p.Line("\ndefault_quota = %q", ExactSize(d.DefaultQuotaBytes))
	}
	for _, s := range d.Services {
		s.render(p)
	}
	p.Line("\n%s", AccessLastLine)
}

// render writes the service's table of an access file.
func (s ServiceAccess) render(p *Page) {
	if strings.ContainsAny(s.Name, ".*>") {
		p.Line("\n[service.%q]", s.Name)
	} else {
		p.Line("\n[service.%s]", s.Name)
	}
	renderList(p, "owns", s.Owns, strconv.Quote)
	renderList(p, "sends", s.Sends, strconv.Quote)
	renderList(p, "titles", s.Titles, strconv.Quote)
	renderList(p, "grants", s.Grants, AccessGrant.formatTable)
	if s.QuotaBytes > 0 {
		p.Line("quota = %q", ExactSize(s.QuotaBytes))
	}
}

// renderList writes a TOML list. Each of several items gets its own line, so that a change of one item changes one
// line.
func renderList[T any](p *Page, key string, items []T, format func(T) string) {
	switch len(items) {
	case 0:
	case 1:
		p.Line("%s = [%s]", key, format(items[0]))
	default:
		p.Line("%s = [", key)
		for _, item := range items {
			p.Line("  %s,", format(item))
		}
		p.Line("]")
	}
}

// formatTable returns the grant as an inline TOML table.
func (g AccessGrant) formatTable() string {
	text := fmt.Sprintf("{ actions = %q, on = %q", strings.Join(g.Actions, ","), g.Resource)
	if g.Rate.Count > 0 {
		text += fmt.Sprintf(", rate = %q", g.Rate.text(""))
	}
	if g.Bytes.Count > 0 {
		text += fmt.Sprintf(", bytes = %q", g.Bytes.text(byteUnits...))
	}
	return text + " }"
}

var byteUnits = []string{"B", "KiB", "MiB", "GiB", "TiB"}

// ExactSize returns the shortest text for a size that loses no byte, or "" for 0.
func ExactSize(bytes uint64) string {
	if bytes == 0 {
		return ""
	}
	inUnits := func(step uint64, units ...string) string {
		amount := bytes
		for len(units) > 1 && amount%step == 0 {
			amount, units = amount/step, units[1:]
		}
		return fmt.Sprint(amount, units[0])
	}
	binary, decimal := inUnits(1024, byteUnits...), inUnits(1000, "B", "kB", "MB", "GB", "TB")
	if len(decimal) < len(binary) {
		return decimal
	}
	return binary
}

// DescribeLimits returns the rate limits of a grant, or "" if it has none.
func DescribeLimits(l admin.GrantLimits) string {
	var parts []string
	if l.Messages.Count > 0 {
		parts = append(parts, Rate(l.Messages).text(""))
	}
	if l.Bytes.Count > 0 {
		parts = append(parts, Rate(l.Bytes).text(byteUnits...))
	}
	return strings.Join(parts, " and ")
}

// The values of [AccessChange.Change].
const (
	AccessAdd     = "add"
	AccessUpdate  = "update"
	AccessRemove  = "remove"
	AccessUnblock = "unblock"
)

// The values of [AccessChange.State].
const (
	AccessPending = "pending"
	AccessDone    = "done"
	AccessKept    = "kept"    // it needs --prune
	AccessWaiting = "waiting" // the service is missing or blocked
)

// AccessChanges is the result of "service apply".
type AccessChanges struct {
	Kind  string         `json:"kind"`
	Items []AccessChange `json:"items"`
}

// AccessChange is one difference between an access file and a cluster.
type AccessChange struct {
	Change   string   `json:"change"`
	What     string   `json:"what"` // service, grant, title or quota
	Subject  string   `json:"subject"`
	Actions  []string `json:"actions,omitempty"`
	Resource string   `json:"resource,omitempty"`
	From     string   `json:"from,omitempty"` // the quota or the rate limits in the cluster
	To       string   `json:"to,omitempty"`   // those in the file
	State    string   `json:"state"`
	Command  string   `json:"command,omitempty"` // for a change that only another command can make
}

// Count returns how many changes have a state.
func (d AccessChanges) Count(state string) (n int) {
	for _, c := range d.Items {
		if c.State == state {
			n++
		}
	}
	return n
}

func (d AccessChanges) Render(p *Page) { d.WriteText(&p.b) }

// WriteText writes the document for people line by line, because that of a large file would fill the memory.
func (d AccessChanges) WriteText(to io.Writer) {
	if len(d.Items) == 0 {
		fmt.Fprintln(to, "the cluster matches the file")
		return
	}
	subject, change, what := len("SERVICE"), len("CHANGE"), len("WHAT")
	for _, c := range d.Items {
		subject, change, what = max(subject, len(c.Subject)), max(change, len(c.Change)), max(what, len(c.describe()))
	}
	const row = "%-*s  %-*s  %-*s  %s\n"
	fmt.Fprintf(to, row, subject, "SERVICE", change, "CHANGE", what, "WHAT", "STATE")
	for _, c := range d.Items {
		fmt.Fprintf(to, row, subject, c.Subject, change, c.Change, what, c.describe(), c.State)
	}
	heading := "\nTo let these services connect and own what the file lists, run this on the CA machine:\n"
	for _, c := range d.Items {
		if c.Command != "" {
			fmt.Fprintf(to, "%s  %s\n", heading, c.Command)
			heading = ""
		}
	}
}

// WriteJSON writes the result of [Marshal] item by item.
func (d AccessChanges) WriteJSON(to io.Writer) {
	const end = "]}\n"
	to.Write(bytes.TrimSuffix(Marshal(AccessChanges{Kind: d.Kind, Items: []AccessChange{}}), []byte(end)))
	for i, c := range d.Items {
		if i > 0 {
			io.WriteString(to, ",")
		}
		to.Write(bytes.TrimSpace(Marshal(c)))
	}
	io.WriteString(to, end)
}

// describe says in a few words which grant, title or quota changes, and how.
func (c AccessChange) describe() string {
	text := c.What
	switch c.What {
	case "grant":
		text = strings.Join(c.Actions, ",") + " on " + c.Resource
	case "title":
		text = "title for " + c.Resource
	}
	switch {
	case c.Change == AccessUpdate:
		return fmt.Sprintf("%s (from %s to %s)", text, cmp.Or(c.From, "no limit"), cmp.Or(c.To, "no limit"))
	case c.From != "" || c.To != "":
		return fmt.Sprintf("%s (%s)", text, c.From+c.To)
	}
	return text
}
