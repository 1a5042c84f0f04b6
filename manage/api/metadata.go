package api

import (
	"slices"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/metadata"
)

// Metadata is the result of "metadata show".
type Metadata struct {
	Kind  string         `json:"kind"`
	Name  string         `json:"name"`
	Items []MetadataItem `json:"items"`
}

// MetadataItem describes the records of one kind.
type MetadataItem struct {
	Kind    string   `json:"kind"`
	What    string   `json:"what"`
	Count   uint64   `json:"count"`
	FirstAt Time     `json:"first_at"`
	LastAt  Time     `json:"last_at"`
	Details []string `json:"details,omitempty"` // of some of the records, if there are many
	// Why and Until are set if an erasure does not remove the kind.
	Why   string `json:"stays_because,omitempty"`
	Until string `json:"stays_until,omitempty"`
}

// MetadataOf describes what was found, in the order of the known kinds. The result is never nil.
func MetadataOf(found []admin.Metadata) []MetadataItem {
	items, kinds := []MetadataItem{}, slices.Clone(metadata.Kinds)
	for _, m := range found {
		if !slices.ContainsFunc(kinds, func(k metadata.Kind) bool { return k.Name == m.Kind }) {
			kinds = append(kinds, metadata.Kind{
				Name: m.Kind, What: "records of a newer version", Stays: "this program cannot remove them",
				Until: "you repeat the erasure with a newer sealmq",
			})
		}
	}
	for _, k := range kinds {
		if i := slices.IndexFunc(found, func(m admin.Metadata) bool { return m.Kind == k.Name }); i >= 0 {
			m := found[i]
			items = append(items, MetadataItem{
				k.Name, k.What, m.Count, Time(m.First), Time(m.Last), m.Details, k.Stays, k.Until,
			})
		}
	}
	return items
}

// detailsShown is how many records of a kind the text describes. JSON has more.
const detailsShown = 10

// render prints the kind and the count of an item, and its last few details.
func (m *MetadataItem) render(p *Page) {
	p.Line("%s (%s): %s", m.Kind, count(m.Count), m.What)
	shown := m.Details[max(len(m.Details)-detailsShown, 0):]
	for _, detail := range shown {
		p.Line("    %s", detail)
	}
	if more := m.Count - uint64(len(shown)); len(shown) > 0 && more > 0 {
		p.Line("    and %s more", count(more))
	}
}

func (d Metadata) Render(p *Page) {
	if len(d.Items) == 0 {
		p.Line("the cluster holds nothing about %s", d.Name)
	}
	for i := range d.Items {
		d.Items[i].render(p)
	}
}

// MetadataErased is the result of "metadata erase".
type MetadataErased struct {
	Kind    string         `json:"kind"`
	Name    string         `json:"name"`
	DryRun  bool           `json:"dry_run"`
	Blocked bool           `json:"blocked"` // the erasure has added a block, or would add one
	Removed []MetadataItem `json:"removed"`
	Stays   []MetadataItem `json:"stays"`
}

// MetadataErasedOf divides what was found into what an erasure removes and what stays.
func MetadataErasedOf(name string, found []admin.Metadata) MetadataErased {
	d := MetadataErased{Kind: "MetadataErased", Name: name, Removed: []MetadataItem{}, Stays: []MetadataItem{}}
	for _, item := range MetadataOf(found) {
		if item.Why == "" {
			d.Removed = append(d.Removed, item)
		} else {
			item.Details = nil
			d.Stays = append(d.Stays, item)
		}
	}
	return d
}

func (d MetadataErased) Render(p *Page) {
	blocked, removed, stays := "blocked", "removed", "stays"
	if d.DryRun {
		blocked, removed, stays = "would block", "would remove", "would stay"
	}
	if d.Blocked {
		p.Line("%s %s", blocked, d.Name)
	}
	if len(d.Removed) == 0 {
		p.Line("there is nothing to remove")
	}
	for _, item := range d.Removed {
		p.b.WriteString(removed + " ")
		item.render(p)
	}
	for _, item := range d.Stays {
		p.Line("%s: %s (%s), %s", stays, item.Kind, count(item.Count), item.What)
		p.Line("    because %s; until %s", item.Why, item.Until)
		if item.LastAt.String() != "-" {
			p.Line("    the newest is from %s", item.LastAt)
		}
	}
	p.Line("%s: copies in backups, until they are pruned; in exports, reports and logs that you keep; and in "+
		"ca/issued and ca/signed", stays)
}
